//! Escapes text for header values.
//!
//! A proxy ends a request whose header would have a line feed in it, so an attribute of a user
//! could lock that user out, or worse. What a header can carry stays as it is; the rest is
//! percent-encoded, and `%` with it, so that percent-decoding gives back exactly what was there.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The ASCII characters to encode. All non-ASCII characters are encoded too.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

/// In lists, the separator is encoded too.
const ENCODED_IN_LIST: &AsciiSet = &ENCODED.add(b',');

/// A text as a header's value.
pub(super) fn sanitize(text: &str) -> Cow<'_, str> {
    if is_plain(text) {
        return text.into();
    }
    encode_outer_spaces(utf8_percent_encode(text, ENCODED).into())
}

/// Whether nothing has to be encoded, as in most texts. No short circuit, so that this vectorizes.
fn is_plain(text: &str) -> bool {
    text.bytes().fold(true, |all, byte| all & byte.is_ascii_graphic() & (byte != b'%'))
}

/// Texts as one value with commas between them.
pub(super) fn join<'a>(texts: impl IntoIterator<Item = Cow<'a, str>>) -> Cow<'a, str> {
    let mut all = String::new();
    for (index, text) in texts.into_iter().enumerate() {
        if index > 0 {
            all.push(',');
        }
        all.push_str(&encode_outer_spaces(utf8_percent_encode(&text, ENCODED_IN_LIST).into()));
    }
    all.into()
}

/// Encodes a space at either end, which header parsers trim (RFC 9110 §5.5).
fn encode_outer_spaces(text: Cow<'_, str>) -> Cow<'_, str> {
    let (begins, ends) = (text.starts_with(' '), text.len() > 1 && text.ends_with(' '));
    if !begins && !ends {
        return text;
    }
    let inner = &text[usize::from(begins)..text.len() - usize::from(ends)];
    let edge = |is_space| if is_space { "%20" } else { "" };
    format!("{}{inner}{}", edge(begins), edge(ends)).into()
}
