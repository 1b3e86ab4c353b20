//! Escapes the characters that a terminal may interpret, in logs and in machine-readable output.
//!
//! JSON and YAML serializers escape only what their grammar requires. They pass DEL, C1 controls,
//! line separators and bidirectional controls through, with which a client could forge or hide
//! text on an operator's screen. Unlike the replacement character in tables, an escape keeps the
//! value.

use std::borrow::Cow;
use std::fmt::{self, Write};

use crate::plan::is_unprintable;

const DEL: u8 = 0x7f;

/// Escapes the unprintable characters that a serializer has left in JSON, or in the double-quoted
/// strings of YAML. Parsers read the result as the same value.
///
/// C0 controls stay: the serializer has escaped those in strings, and the others are layout.
pub fn serialized(document: &[u8]) -> Cow<'_, [u8]> {
    // Nearly every log line ends here. No short circuit, so that this vectorizes.
    if document.iter().fold(0, |highest, byte| highest.max(*byte)) < DEL {
        return Cow::Borrowed(document);
    }
    let mut escaped = String::with_capacity(document.len());
    for c in String::from_utf8_lossy(document).chars() {
        if c >= ' ' && is_unprintable(c) {
            // All of them are in the Basic Multilingual Plane, so none needs a surrogate pair.
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    Cow::Owned(escaped.into_bytes())
}

/// Writes plain text as one line, with unprintable characters as `\n` or `\u{9b}`.
#[derive(Debug)]
pub struct OneLine<W>(pub W);

impl<W: Write> Write for OneLine<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if text.bytes().all(|byte| (b' '..DEL).contains(&byte)) {
            return self.0.write_str(text);
        }
        text.chars().try_for_each(|c| match is_unprintable(c) {
            true => write!(self.0, "{}", c.escape_default()),
            false => self.0.write_char(c),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_keeps_layout_and_letters() {
        let document = "{\"a\":\"é\\\\\u{7f}\u{85}\u{9b}\u{202e}\u{2028}\u{2066}😀\"}\n";
        let expected = "{\"a\":\"é\\\\\\u007f\\u0085\\u009b\\u202e\\u2028\\u2066😀\"}\n";
        assert_eq!(serialized(document.as_bytes()), expected.as_bytes());
        assert_eq!(serialized(b"\"\x7f\""), &b"\"\\u007f\""[..]);
        assert!(matches!(serialized(b"{\"a\":\"b\"}\n"), Cow::Borrowed(_)));
    }

    #[test]
    fn no_unprintable_character_survives() {
        let all: String = ('\0'..=char::MAX).filter(|c| is_unprintable(*c)).collect();
        let mut line = OneLine(String::new());
        line.write_str(&all).unwrap();
        assert!(line.0.bytes().all(|byte| byte.is_ascii_graphic()), "{:?}", line.0);
        let beyond_c0 = all.trim_start_matches(|c| c < ' ');
        let escaped = serialized(beyond_c0.as_bytes());
        assert_eq!(escaped.len(), beyond_c0.chars().count() * "\\u0000".len());
    }
}
