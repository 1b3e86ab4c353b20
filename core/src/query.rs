//! Reads the names and values of a query.

use std::borrow::Cow;

use crate::lenient_name::is_read_as;

/// The values that some server finds for a parameter, whether or not it also splits at `;`.
pub fn values_read_as<'a>(query: &'a str, name: &str) -> impl Iterator<Item = Cow<'a, str>> {
    let pairs = query.split('&').flat_map(|pair| {
        let parts = pair.contains(';').then(|| pair.split(';'));
        std::iter::once(pair).chain(parts.into_iter().flatten())
    });
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |(sent, _)| is_read_as(&decode(sent), name)).map(|(_, value)| decode(value))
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
    Cow::Owned(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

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
