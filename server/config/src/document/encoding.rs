//! From a file's bytes to its text: UTF-8, or UTF-16 where a byte order mark says so.
//!
//! These are the encodings that envoyproxy/ratelimit reads (`readerc.go` of go-yaml). No other one
//! is guessed: the same bytes could be another text.

use super::Position;
use crate::report::Issue;

const HELP: &str = "save the file as UTF-8";

/// Decodes `bytes`, which came from `source`.
///
/// # Errors
/// The position of the first invalid byte.
pub(super) fn decode(source: &str, bytes: Vec<u8>) -> Result<String, Issue> {
    let (encoding, decoded) = match *bytes {
        // The mark of UTF-16 and a NUL, which no YAML file begins with.
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            let message = "the file is encoded as UTF-32, which is not supported";
            return Err(Issue::with_file(source, message).with_help(HELP));
        }
        [0xff, 0xfe, ref rest @ ..] => ("UTF-16", utf16(rest, u16::from_le_bytes)),
        [0xfe, 0xff, ref rest @ ..] => ("UTF-16", utf16(rest, u16::from_be_bytes)),
        _ => ("UTF-8", utf8(bytes)),
    };
    decoded.map_err(|valid| {
        let Position { line, column, .. } = Position::after(&valid);
        let message = format!("the file contains invalid {encoding}");
        Issue { line, column, ..Issue::with_file(source, message).with_help(HELP) }
    })
}

/// The text, or as much of it as is valid.
fn utf8(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes).map_err(|error| {
        let end = error.utf8_error().valid_up_to();
        let mut valid = error.into_bytes();
        valid.truncate(end);
        // Nothing is lost: what is left is valid.
        String::from_utf8_lossy(&valid).into_owned()
    })
}

/// As [`utf8`].
fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(bytes.len());
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        match character {
            Ok(character) => text.push(character),
            Err(_) => return Err(text),
        }
    }
    if odd.is_empty() { Ok(text) } else { Err(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "domain: ä\r\nb: 𝄞";

    fn with_bom(mark: [u8; 2], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        mark.into_iter().chain(TEXT.encode_utf16().flat_map(unit)).collect()
    }

    fn position_and_encoding(bytes: &[u8]) -> String {
        let issue = decode("a.yaml", bytes.to_vec()).unwrap_err();
        assert_eq!(issue.help.as_deref(), Some(HELP));
        let encoding = issue.message.split([' ', ',']).find(|word| word.starts_with("UTF-"));
        format!("{}:{} {}", issue.line, issue.column, encoding.unwrap())
    }

    #[test]
    fn bom_selects_the_encoding() {
        for bytes in [
            TEXT.as_bytes().to_vec(),
            with_bom([0xff, 0xfe], u16::to_le_bytes),
            with_bom([0xfe, 0xff], u16::to_be_bytes),
        ] {
            assert_eq!(decode("a.yaml", bytes).unwrap(), TEXT);
        }
    }

    #[test]
    fn invalid_byte_position_is_reported() {
        assert_eq!(position_and_encoding(b"a: b\n\xc3\xa4\xff"), "2:2 UTF-8");
        let mut half = with_bom([0xff, 0xfe], u16::to_le_bytes);
        half.truncate(half.len() - 2);
        assert_eq!(position_and_encoding(&half), "2:4 UTF-16");
        half.truncate(half.len() - 1);
        assert_eq!(position_and_encoding(&half), "2:4 UTF-16");
    }

    #[test]
    fn other_encodings_are_rejected() {
        assert_eq!(position_and_encoding(b"\xff\xfe\0\0a\0\0\0"), "0:0 UTF-32");
        assert_eq!(position_and_encoding(b"domain: caf\xe9"), "1:12 UTF-8");
    }
}
