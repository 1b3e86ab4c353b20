//! Values in the paths and queries of the admin API.

use tollgate_core::key::Key;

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

/// A key as 32 hexadecimal digits.
pub fn format_key(key: Key) -> String {
    format!("{:016x}{:016x}", key.high(), key.low())
}

/// Parses 32 hexadecimal digits as a key.
pub fn parse_key(text: &str) -> Option<Key> {
    if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let (high, low) = text.split_at(16);
    let half = |text| u64::from_str_radix(text, 16).ok();
    Some(Key::from_halves(half(high)?, half(low)?))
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
