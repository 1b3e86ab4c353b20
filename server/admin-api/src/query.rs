//! Values in the paths and queries of the admin API.

use tollgate_core::hex;
use tollgate_core::key::Key;

/// The default page size.
pub const ROWS_DEFAULT: usize = 100;

/// The default length of a top list.
pub const TOP_ROWS_DEFAULT: usize = 20;

/// Rows of one page or top list.
pub const ROWS_MAX: usize = 1_000;

/// The most rows in a page of counters or reservations. Nothing keeps those in order, so each page
/// scans all of them. At this size, a scan of a million costs less than the page's rows.
pub const SCANNED_ROWS_MAX: usize = 20_000;

/// A query's value, encoded so that a node reads it back.
pub fn encode(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~') {
            text.push(char::from(byte));
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
    text
}

/// Decodes a query's name or value; `None` if an escape or its UTF-8 is invalid.
pub(crate) fn decode(text: &str) -> Option<String> {
    let text = text.replace('+', " ");
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

/// A key as 32 hexadecimal digits.
pub fn format_key(key: Key) -> String {
    format!("{:016x}{:016x}", key.high(), key.low())
}

/// Parses 32 hexadecimal digits as a key.
pub fn parse_key(text: &str) -> Option<Key> {
    let key = u128::from_be_bytes(hex::decode(text)?);
    Some(Key::from_halves((key >> 64) as u64, key as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_round_trips_through_hex() {
        let key = Key::from_halves(0x1f, u64::MAX);
        assert_eq!(format_key(key), "000000000000001fffffffffffffffff");
        assert_eq!(parse_key(&format_key(key)), Some(key));
        for text in ["", "1f", "+00000000000001fffffffffffffffff", &"g".repeat(32)] {
            assert_eq!(parse_key(text), None, "{text}");
        }
    }
}
