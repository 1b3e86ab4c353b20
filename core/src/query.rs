//! Reads the names and values of a query.

use std::borrow::Cow;

use memchr::{memchr, memchr2};

use crate::lenient_name::is_read_as;

/// The separators of a query or of a `Cookie` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// The standard ones: `&` between parameters, and `;` between cookies.
    Strict,
    /// Also those of some servers and proxies: `;` between parameters, and `,` between cookies.
    Lenient,
}

/// A parameter as it was sent, without decoding.
#[derive(Clone, Copy, Debug)]
pub struct Parameter<'a> {
    /// The whole parameter.
    pub text: &'a str,
    /// The text before the first `=`.
    pub name: &'a str,
    /// The text after it; empty if there is none.
    pub value: &'a str,
}

/// The non-empty parameters. With [`Syntax::Lenient`], one that has a `;` is followed by its parts.
#[inline]
pub fn parameters(query: &str, syntax: Syntax) -> impl Iterator<Item = Parameter<'_>> {
    let mut rest = query;
    let mut parts = "";
    std::iter::from_fn(move || {
        let mut text = "";
        while text.is_empty() {
            if !parts.is_empty() {
                text = take_until(&mut parts, b';');
            } else if !rest.is_empty() {
                text = take_until(&mut rest, b'&');
                if syntax == Syntax::Lenient && memchr(b';', text.as_bytes()).is_some() {
                    parts = text;
                }
            } else {
                return None;
            }
        }
        let mut value = text;
        let name = take_until(&mut value, b'=');
        Some(Parameter { text, name, value })
    })
}

/// Removes and returns the text before an ASCII separator, or all of it.
#[inline]
fn take_until<'a>(rest: &mut &'a str, separator: u8) -> &'a str {
    let Some(at) = memchr(separator, rest.as_bytes()) else {
        return std::mem::take(rest);
    };
    let taken = &rest[..at];
    *rest = &rest[at + 1..];
    taken
}

/// The undecoded values of the parameters whose decoded name is exactly `name`.
pub fn values<'a>(query: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    parameters(query, Syntax::Strict).filter(move |it| decode(it.name) == name).map(|it| it.value)
}

/// The values that some server finds for a parameter, whether or not it also splits at `;`.
pub fn values_read_as<'a>(query: &'a str, name: &str) -> impl Iterator<Item = Cow<'a, str>> {
    let all = parameters(query, Syntax::Lenient);
    all.filter(move |it| is_read_as(&decode(it.name), name)).map(|it| decode(it.value))
}

/// Decodes a query name or value; `+` is a space, as in forms. Invalid escapes are left as they
/// are, and invalid UTF-8 becomes U+FFFD. Not for paths, where `+` is literal.
pub fn decode(text: &str) -> Cow<'_, str> {
    if !has_escapes(text) {
        return Cow::Borrowed(text);
    }
    let mut decoded = String::with_capacity(text.len());
    decode_into(text, &mut decoded);
    Cow::Owned(decoded)
}

/// Appends what [`decode`] returns.
#[inline]
pub(crate) fn decode_into(text: &str, out: &mut String) {
    if !has_escapes(text) {
        return out.push_str(text);
    }
    let mut bytes = decoded_bytes(text);
    while let Some(byte) = bytes.next() {
        if !byte.is_ascii() {
            let mut rest = vec![byte];
            rest.extend(bytes);
            return out.push_str(&String::from_utf8_lossy(&rest));
        }
        out.push(char::from(byte));
    }
}

#[inline]
fn has_escapes(text: &str) -> bool {
    memchr2(b'%', b'+', text.as_bytes()).is_some()
}

#[inline]
fn decoded_bytes(text: &str) -> impl Iterator<Item = u8> {
    let mut rest = text.as_bytes();
    std::iter::from_fn(move || {
        let byte = *rest.split_off_first()?;
        if byte == b'%'
            && let [high, low, others @ ..] = rest
            && let Some(high) = char::from(*high).to_digit(16)
            && let Some(low) = char::from(*low).to_digit(16)
        {
            rest = others;
            return Some((high << 4 | low) as u8);
        }
        Some(if byte == b'+' { b' ' } else { byte })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn parameters_are_the_pieces_between_separators(query in "[aé=;&]{0,12}") {
            let mut expected = Vec::new();
            for whole in query.split('&') {
                expected.push(whole);
                if whole.contains(';') {
                    expected.extend(whole.split(';'));
                }
            }
            expected.retain(|text| !text.is_empty());
            let found = Vec::from_iter(parameters(&query, Syntax::Lenient));
            prop_assert_eq!(Vec::from_iter(found.iter().map(|it| it.text)), expected);
            for it in found {
                prop_assert_eq!((it.name, it.value), it.text.split_once('=').unwrap_or((it.text, "")));
            }
        }
    }

    #[test]
    fn only_lenient_syntax_splits_semicolons() {
        let read = |syntax| {
            Vec::from_iter(parameters("&a=1;;b==&&c", syntax).map(|it| (it.name, it.value)))
        };
        assert_eq!(read(Syntax::Strict), [("a", "1;;b=="), ("c", "")]);
        assert_eq!(read(Syntax::Lenient), [("a", "1;;b=="), ("a", "1"), ("b", "="), ("c", "")]);
    }

    #[test]
    fn decodes_once_with_plus_as_space() {
        for (text, expected) in [
            ("", ""),
            ("a_b", "a_b"),
            ("a%5Fb", "a_b"),
            ("a+b%2Bc%2bd", "a b+c+d"),
            ("%2541", "%41"),
            ("%C3%A9", "é"),
            ("a%C3%A9+%41", "aé A"),
            ("é+%C3", "é \u{FFFD}"),
            ("%", "%"),
            ("%4", "%4"),
            ("%+1%zz", "% 1%zz"),
        ] {
            assert_eq!(decode(text), expected, "{text}");
        }
    }
}
