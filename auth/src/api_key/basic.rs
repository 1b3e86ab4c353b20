//! Reads an API key from Basic credentials (RFC 7617).

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use crate::minted::MintedToken;

/// Some clients omit the padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The password, or the user name if the password is empty. Clients that cannot send an empty
/// password put a placeholder there, so a minted key also counts as the user name.
pub(crate) fn key(credentials: &str) -> Option<String> {
    let decoded = BASE64.decode(credentials).ok()?;
    let (user, password) = decoded.split_at(decoded.iter().position(|byte| *byte == b':')?);
    // `echo KEY | base64` adds a line break. The user name may have any encoding.
    let password = str::from_utf8(password.get(1..)?).ok()?.trim_ascii_end();
    let is_minted = |text: &str| MintedToken::parse(text).is_some();
    let user = str::from_utf8(user).ok();
    let user = user.filter(|user| password.is_empty() || is_minted(user) && !is_minted(password));
    Some(user.unwrap_or(password).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_password_or_lone_user() {
        let minted = crate::minted::mint("tg").unwrap();
        for (sent, expected) in [
            (&b"ann:k:ey"[..], Some("k:ey")),
            (b"key:", Some("key")),
            (b":key\n", Some("key")),
            (b"j\xf6rg:key", Some("key")),
            (format!("{minted}:X").as_bytes(), Some(&*minted)),
            (b"key", None),
        ] {
            let encoded = BASE64.encode(sent);
            assert_eq!(key(&encoded).as_deref(), expected, "{sent:?}");
            assert_eq!(key(encoded.trim_end_matches('=')).as_deref(), expected, "{sent:?}");
        }
    }
}
