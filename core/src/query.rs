//! Reads the names and values of a query.

use std::borrow::Cow;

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
    let mut whole = query.split('&');
    let mut parts = None;
    let texts = std::iter::from_fn(move || {
        parts.as_mut().and_then(Iterator::next).or_else(|| {
            let text = whole.next()?;
            parts = (syntax == Syntax::Lenient && text.contains(';')).then(|| text.split(';'));
            Some(text)
        })
    });
    texts.filter(|text| !text.is_empty()).map(|text| {
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        Parameter { text, name, value }
    })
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
    if !text.contains(['%', '+']) {
        return Cow::Borrowed(text);
    }
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let [first, others @ ..] = rest {
        let hex = |at: usize| char::from(*others.get(at)?).to_digit(16);
        rest = others;
        match (*first, hex(0).zip(hex(1))) {
            (b'%', Some((high, low))) => {
                bytes.push((high << 4 | low) as u8);
                rest = others.get(2..).unwrap_or_default();
            }
            (b'+', _) => bytes.push(b' '),
            (byte, _) => bytes.push(byte),
        }
    }
    Cow::Owned(String::from_utf8_lossy_owned(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("é+%C3", "é \u{FFFD}"),
            ("%", "%"),
            ("%4", "%4"),
            ("%+1%zz", "% 1%zz"),
        ] {
            assert_eq!(decode(text), expected, "{text}");
        }
    }
}
