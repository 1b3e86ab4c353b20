//! Reads the names and values of a `Cookie` header (RFC 6265 §4.2.1).
//!
//! Quotes are part of a value, and hide no separator.

use crate::query::Syntax;

/// The text between two separators.
#[derive(Clone, Copy, Debug)]
pub struct Cookie<'a> {
    /// The text as it was sent, with its spaces. It may be empty.
    pub text: &'a [u8],
    /// Whether the separator after it is a comma.
    pub precedes_comma: bool,
}

impl<'a> Cookie<'a> {
    /// The name and the value; `None` without an `=`.
    #[inline]
    pub fn pair(self) -> Option<(&'a [u8], &'a [u8])> {
        let mut parts = self.text.trim_ascii().splitn(2, |byte| *byte == b'=');
        parts.next().zip(parts.next())
    }
}

/// The cookies of one header line.
#[inline]
pub fn cookies(line: &[u8], syntax: Syntax) -> impl Iterator<Item = Cookie<'_>> {
    let is_separator = move |byte: &u8| *byte == b';' || syntax == Syntax::Lenient && *byte == b',';
    line.split_inclusive(is_separator).map(move |text| match text {
        [text @ .., last] if is_separator(last) => Cookie { text, precedes_comma: *last == b',' },
        text => Cookie { text, precedes_comma: false },
    })
}

/// The value of the first cookie of exactly this name.
pub fn first<'a>(line: &'a str, name: &str, syntax: Syntax) -> Option<&'a str> {
    let mut texts = cookies(line.as_bytes(), syntax).filter_map(|it| str::from_utf8(it.text).ok());
    texts.find_map(|text| text.trim().strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lenient_syntax_splits_commas() {
        for (line, strict, lenient) in [
            ("a=1; sid=x=; sid=y", Some("x="), Some("x=")),
            ("a=1,sid=x", None, Some("x")),
            ("sid=x,y,", Some("x,y,"), Some("x")),
            ("a=\"; sid=\"x\" ", Some("\"x\""), Some("\"x\"")),
            ("sid; sids=1; SID=2; sid =3;;", None, None),
        ] {
            assert_eq!(first(line, "sid", Syntax::Strict), strict, "{line}");
            assert_eq!(first(line, "sid", Syntax::Lenient), lenient, "{line}");
        }
    }
}
