//! Credentials that Tollgate issues: `PREFIX_ID_SECRETCHECK`.
//!
//! The ID (10 digits) is public and names the credential; the secret is 256 random bits (43
//! digits); the check (6 digits) is the CRC-32 of all before it, so that a typing error and a
//! truncated paste are detected without a lookup, and secret scanners can match reliably. Digits
//! are those of base 62. The caller decides how to store the secret.

/// Digits of an ID.
pub const ID_DIGITS: usize = 10;

/// Bytes of a prefix, at most.
pub const PREFIX_BYTES_MAX: usize = 32;

const SECRET_DIGITS: usize = 43;
const CHECKSUM_DIGITS: usize = 6;
const SECRET_BYTES: usize = 32;

/// Bytes behind a prefix and its `_`.
pub const REST_BYTES: usize = ID_DIGITS + 1 + SECRET_DIGITS + CHECKSUM_DIGITS;

const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// A well-formed credential; not necessarily one that was issued.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MintedToken<'a> {
    /// Identifies the credential type to people and scanners.
    pub prefix: &'a str,
    /// The token's public ID.
    pub id: &'a str,
    /// The secret part, which only the token's owner has.
    pub secret: &'a str,
}

impl<'a> MintedToken<'a> {
    /// Splits a credential; `None` if the format or checksum is invalid.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (before, checksum) = text.split_at_checked(text.len().checked_sub(CHECKSUM_DIGITS)?)?;
        let (named, secret) = before.split_at_checked(before.len().checked_sub(SECRET_DIGITS)?)?;
        let (prefix, id) = named.strip_suffix('_')?.rsplit_once('_')?;
        let is_valid = is_prefix(prefix)
            && is_id(id)
            && is_base62(secret)
            && checksum.as_bytes() == self::checksum(before.as_bytes());
        is_valid.then_some(Self { prefix, id, secret })
    }
}

/// Without the secret.
impl std::fmt::Debug for MintedToken<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}_{} (secret redacted)", self.prefix, self.id)
    }
}

/// Generates a random credential.
///
/// # Errors
/// If the system has no random bytes.
pub fn mint(prefix: &str) -> Result<String, getrandom::Error> {
    mint_with_id(prefix, &new_id()?)
}

/// Generates a new credential for an existing ID.
///
/// # Errors
/// If the system has no random bytes.
pub fn mint_with_id(prefix: &str, id: &str) -> Result<String, getrandom::Error> {
    let mut bytes = [0; SECRET_BYTES];
    getrandom::fill(&mut bytes)?;
    Ok(format(prefix, id, bytes))
}

/// Writes a credential whose secret is these unguessable bytes.
pub fn format(prefix: &str, id: &str, mut bytes: [u8; SECRET_BYTES]) -> String {
    let secret: [u8; SECRET_DIGITS] = base62(&mut bytes);
    let mut text = format!("{prefix}_{id}_");
    text.extend(secret.map(char::from));
    let checksum = checksum(text.as_bytes());
    text.extend(checksum.map(char::from));
    text
}

/// An ID of random bits.
///
/// # Errors
/// If the system has no random bytes.
pub fn new_id() -> Result<String, getrandom::Error> {
    let mut bytes = [0; SECRET_BYTES];
    getrandom::fill(&mut bytes)?;
    Ok(id_from(bytes))
}

/// The ID of these unguessable bytes.
pub(crate) fn id_from(mut bytes: [u8; SECRET_BYTES]) -> String {
    let id: [u8; ID_DIGITS] = base62(&mut bytes);
    id.into_iter().map(char::from).collect()
}

/// Whether this could be the public part of a credential.
pub fn is_id(text: &str) -> bool {
    text.len() == ID_DIGITS && is_base62(text)
}

/// Without branches: random digits would defeat their prediction.
fn is_base62(text: &str) -> bool {
    let is_digit =
        |byte: u8| (byte.wrapping_sub(b'0') < 10) | ((byte | 0x20).wrapping_sub(b'a') < 26);
    text.bytes().fold(true, |all, byte| all & is_digit(byte))
}

/// Whether this is a valid prefix: 1 to [`PREFIX_BYTES_MAX`] letters and digits, and `_` between
/// them.
pub fn is_prefix(text: &str) -> bool {
    (1..=PREFIX_BYTES_MAX).contains(&text.len())
        && text
            .split('_')
            .all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

fn checksum(text: &[u8]) -> [u8; CHECKSUM_DIGITS] {
    let mut rest = crc32fast::hash(text) as usize;
    let mut digits = [0; CHECKSUM_DIGITS];
    for digit in digits.iter_mut().rev() {
        *digit = DIGITS[rest % DIGITS.len()];
        rest /= DIGITS.len();
    }
    digits
}

/// The low digits of a big-endian number. Leaves the quotient in `number`.
fn base62<const COUNT: usize>(number: &mut [u8]) -> [u8; COUNT] {
    let base = DIGITS.len();
    let mut digits = [0; COUNT];
    for digit in digits.iter_mut().rev() {
        let mut rest = 0;
        for byte in number.iter_mut() {
            let part = rest * 256 + usize::from(*byte);
            // Below 256, because the rest is below the base.
            *byte = (part / base) as u8;
            rest = part % base;
        }
        *digit = DIGITS[rest];
    }
    digits
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn token_round_trips_and_redacts_secret() {
        for prefix in ["tollgate", "acme_live", "a"] {
            let text = mint(prefix).unwrap();
            assert_eq!(text.len(), prefix.len() + 1 + REST_BYTES);
            let minted = MintedToken::parse(&text).unwrap();
            assert_eq!(minted.prefix, prefix);
            assert!(is_id(minted.id) && !format!("{minted:?}").contains(minted.secret));
            let again = mint_with_id(prefix, minted.id).unwrap();
            let again = MintedToken::parse(&again).unwrap();
            assert!(again.id == minted.id && again.secret != minted.secret);
        }
    }

    #[test]
    fn single_character_change_is_refused() {
        let text = mint("tollgate").unwrap();
        for at in 0..text.len() {
            for other in (0..=u8::MAX).filter(u8::is_ascii) {
                let mut changed = text.clone().into_bytes();
                if changed[at] != other {
                    changed[at] = other;
                    let changed = String::from_utf8(changed).unwrap();
                    assert_eq!(MintedToken::parse(&changed), None, "{other} at {at}");
                }
            }
        }
    }

    #[test]
    fn transpositions_and_length_typos_are_refused() {
        let text = mint("tollgate").unwrap();
        for at in 1..text.len() {
            let mut swapped = text.clone().into_bytes();
            swapped.swap(at - 1, at);
            let swapped = String::from_utf8(swapped).unwrap();
            assert!(swapped == text || MintedToken::parse(&swapped).is_none(), "swapped at {at}");
            let (before, after) = text.split_at(at);
            assert_eq!(MintedToken::parse(&format!("{before}{}", &after[1..])), None);
            assert_eq!(MintedToken::parse(&format!("{before}{}{after}", &after[..1])), None);
        }
    }

    #[test]
    fn prefix_must_be_alphanumeric_words() {
        for (prefix, is_valid) in [
            ("a", true),
            ("acme_live", true),
            ("", false),
            ("_a", false),
            ("a_", false),
            ("a__b", false),
            ("a-b", false),
            (&"a".repeat(PREFIX_BYTES_MAX + 1), false),
        ] {
            assert_eq!(is_prefix(prefix), is_valid, "{prefix}");
        }
    }

    #[test]
    fn numbers_are_written_in_base_62() {
        for (number, expected) in [(0_u32, "000000"), (61, "00000z"), (62, "000010")] {
            assert_eq!(base62::<6>(&mut number.to_be_bytes()), expected.as_bytes());
        }
        assert_eq!(&base62::<6>(&mut u32::MAX.to_be_bytes()), b"4gfFC3");
        // 256 bits fit into 43 digits: nothing of the number is left.
        let mut max = [u8::MAX; SECRET_BYTES];
        base62::<SECRET_DIGITS>(&mut max);
        assert_eq!(max, [0; SECRET_BYTES]);
    }

    proptest! {
        #[test]
        fn arbitrary_text_does_not_parse(text in "[0-9A-Za-z_é]{0,100}") {
            prop_assert_eq!(MintedToken::parse(&text), None);
        }

        #[test]
        fn near_valid_text_never_panics(
            text in "tollgate_[0-9A-Za-z_é]{0,11}_[0-9A-Za-zé]{40,50}"
        ) {
            prop_assert_eq!(MintedToken::parse(&text), None);
        }
    }
}
