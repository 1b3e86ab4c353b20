//! One spelling for all forms of a value that some upstream reads as the same.
//!
//! Merging two values only makes them share a counter, whereas telling two spellings of one value
//! apart gives their sender a second quota. So every doubt is resolved by merging.

use std::borrow::Cow;
use std::fmt::Write as _;

use aws_lc_rs::digest::{SHA256, digest};
use percent_encoding::percent_decode_str;
use tollgate_core::lenient_name::fold_case;
use tollgate_core::plan::is_unprintable;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// Longer values are hashed, so that a label has room for several.
const VALUE_BYTES_MAX: usize = 64;

/// Starts a hashed value.
const HASHED: &str = "sha256:";

/// Layers of percent-encoding that are removed: the client's, a proxy's and a framework's.
const DECODINGS_MAX: usize = 3;

/// Beyond this, a floating-point number no longer tells neighbouring integers apart.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

/// The value without percent-encoding, letter case, accents, spaces, invisible characters and
/// surrounding quotes, and with a whole number in its shortest form.
pub(super) fn canonical(value: Cow<'_, str>) -> Cow<'_, str> {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'@');
    let value = if value.bytes().all(is_plain) { value } else { fold(&value).into() };
    number(&value).map_or(value, Cow::Owned)
}

fn fold(value: &str) -> String {
    let mut decoded = value.to_owned();
    for _ in 0..DECODINGS_MAX {
        if decoded.contains('%') {
            decoded = percent_decode_str(&decoded).decode_utf8_lossy().into_owned();
        }
    }
    let is_invisible = |letter: char| {
        letter.is_whitespace()
            || is_unprintable(letter)
            || matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}')
    };
    // Django compares user names in NFKC, and MySQL's default collation ignores accents.
    let letters: String = decoded.nfkd().filter(|letter| !is_combining_mark(*letter)).collect();
    let letters = fold_case(&letters).flat_map(char::to_lowercase);
    let folded: String = letters.filter(|letter| !is_invisible(*letter)).collect();
    folded.trim_matches('"').to_owned()
}

/// The shortest form of a whole number such as `007`, `+7` or `7.0`, unless it has that form.
fn number(value: &str) -> Option<String> {
    let digits = value.strip_prefix('+').unwrap_or(value);
    if !digits.starts_with(|first: char| first.is_ascii_digit() || first == '-' || first == '.') {
        return None;
    }
    if digits.bytes().all(|byte| byte.is_ascii_digit()) {
        let shortest = &digits[digits.find(|digit| digit != '0').unwrap_or(digits.len() - 1)..];
        return (shortest != value).then(|| shortest.to_owned());
    }
    let number = value.parse::<f64>().ok()?;
    (number.fract() == 0.0 && number.abs() < EXACT_MAX).then(|| (number as i64).to_string())
}

/// The value as a counter's label has it: its digest if it is secret, long or unprintable.
pub(super) fn label(value: Cow<'_, str>, is_secret: bool) -> Cow<'_, str> {
    // Or a client could name the counter of a value that it does not know.
    let is_taken = value.starts_with(HASHED);
    let has_control = value.bytes().any(|byte| byte.is_ascii_control());
    if !is_secret && !is_taken && !has_control && value.len() <= VALUE_BYTES_MAX {
        return value;
    }
    let mut hashed = HASHED.to_owned();
    for byte in digest(&SHA256, value.as_bytes()).as_ref().iter().take(16) {
        // Writing to memory does not fail.
        let _ = write!(hashed, "{byte:02x}");
    }
    hashed.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn spellings_of_one_value_merge() {
        let names =
            ["ANN", " ann\t", "%61nn", "%2561nn", "\"ann\"", "ánn", "ａｎｎ", "a\u{200b}nn"];
        for spelling in names.into_iter().chain(["ann\0x", "ann%00", "ann%20", "a nn", "\u{a0}ann"])
        {
            assert_eq!(canonical(spelling.into()), "ann", "{spelling:?}");
        }
        for spelling in ["7", "007", "+7", "7.0", "7.", "0.7e1", "7E0", " 07 ", "%37", "７"] {
            assert_eq!(canonical(spelling.into()), "7", "{spelling:?}");
        }
        assert_eq!(["000", "-0", "-07"].map(|it| canonical(it.into())), ["0", "0", "-7"]);
    }

    #[test]
    fn different_values_stay_apart() {
        let long = "123456789012345678901234567890";
        for value in ["a-b", "7.5", "1.2.3", "12e45678", "-", "+", "100%", "иван", "李", long]
        {
            assert_eq!(canonical(value.into()), value);
        }
    }

    #[test]
    fn secrets_and_long_values_are_hashed() {
        assert_eq!(label("abc".into(), false), "abc");
        let hashed = label("abc".into(), true);
        assert_eq!(hashed, "sha256:ba7816bf8f01cfea414140de5dae2223");
        assert_ne!(label(hashed.clone(), false), hashed);
        assert!(label("a".repeat(65).into(), false).starts_with(HASHED));
    }

    proptest! {
        #[test]
        fn case_padding_and_encoding_change_nothing(value in "[a-zA-Z0-9äßİ@._ -]{0,12}") {
            let encoded: String = value.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let expected = canonical(value.as_str().into());
            for other in [value.to_uppercase(), format!("  {value}\t"), encoded] {
                prop_assert_eq!(&canonical(other.into()), &expected);
            }
        }
    }
}
