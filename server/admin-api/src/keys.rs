//! Validates API keys and their metadata before they are stored.

use std::time::Duration;

use tollgate_auth::Labels;
pub use tollgate_auth::{ExternalSecret, KeyDigest};
use tollgate_core::plan::is_unprintable;

use crate::placeholder::Placeholder;

/// The most keys per call.
pub const IMPORTED_MAX: usize = 1_000;

/// How long the previous secret may stay valid after a rotation.
pub const ROTATION_OVERLAP_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Allowed length of an imported key.
const KEY_BYTES: std::ops::RangeInclusive<usize> = 8..=tollgate_auth::TEXT_BYTES_MAX;

/// Bytes of a name, a client, a tier, a role or a scope: they stand in headers and labels.
pub const FIELD_BYTES_MAX: usize = 256;

/// Roles, scopes and numbers of one key.
const LIST_LEN_MAX: usize = 32;

/// Bytes of the names and values of one key's labels, which share a record of 4 KiB with the rest.
const LABELS_BYTES_MAX: usize = 1_024;

/// The longest time for which a list can ask that keys were unused: ten years.
pub const UNUSED_MAX: Duration = Duration::from_secs(3_650 * 24 * 60 * 60);

/// Whether a name, a client, a tier, a role or a scope can be stored.
///
/// # Errors
/// Why not.
pub fn validate_field(field: &str, text: &str) -> Result<(), String> {
    let length = text.len();
    if length > FIELD_BYTES_MAX {
        return Err(format!("`{field}` must be at most {FIELD_BYTES_MAX} bytes, found {length}"));
    }
    if text.contains(is_unprintable) {
        return Err(format!("`{field}` contains a control character"));
    }
    Ok(())
}

/// Whether a key can have so many roles, scopes or numbers.
///
/// # Errors
/// Why not.
pub fn validate_count(field: &str, count: usize) -> Result<(), String> {
    if count > LIST_LEN_MAX {
        return Err(format!("`{field}` must have at most {LIST_LEN_MAX} entries, found {count}"));
    }
    Ok(())
}

/// Whether a key can have all these labels.
///
/// # Errors
/// Why not.
pub fn validate_labels(labels: &Labels) -> Result<(), String> {
    validate_count("labels", labels.len())?;
    let bytes: usize = labels.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > LABELS_BYTES_MAX {
        return Err(format!(
            "`labels` must have at most {LABELS_BYTES_MAX} bytes together, found {bytes}"
        ));
    }
    Ok(())
}

/// The secret of an import's entry that has a key, its SHA-256, or both.
///
/// # Errors
/// The reason, never a value.
pub fn parse_secret(key: &str, sha256: &str) -> Result<ExternalSecret, String> {
    if sha256.is_empty() {
        if key.is_empty() {
            return Err("`key` must not be empty, unless `sha256` has the key's hash".to_owned());
        }
        return Ok(ExternalSecret::Text(key.to_owned()));
    }
    let Some(digest) = KeyDigest::parse(sha256) else {
        return Err(format!(
            "the hash of {} characters is no SHA-256, which has 64 hexadecimal digits, or 43 to 44 \
             characters of base64; keys with another hash, such as bcrypt, cannot be imported",
            sha256.chars().count()
        ));
    };
    if key.is_empty() {
        return Ok(ExternalSecret::Sha256(digest));
    }
    // Many tables keep the first characters of a key for display. Those must not become a key.
    if KeyDigest::of(key) != digest {
        return Err("the hash is not the SHA-256 of `key`; remove `key` if it is only a part of \
                    the key, and otherwise remove the hash"
            .to_owned());
    }
    Ok(ExternalSecret::Text(key.to_owned()))
}

/// Whether a secret can be imported.
///
/// # Errors
/// The reason, never the secret. The flag admits texts that look like placeholders.
pub fn validate_secret(secret: &ExternalSecret, allow_placeholders: bool) -> Result<(), String> {
    match secret {
        ExternalSecret::Text(text) => validate_key_text(text, allow_placeholders),
        ExternalSecret::Sha256(digest) if *digest == KeyDigest::of("") => {
            Err("the hash is the SHA-256 of an empty key; remove the entry".to_owned())
        }
        ExternalSecret::Sha256(_) => Ok(()),
    }
}

fn validate_key_text(text: &str, allow_placeholders: bool) -> Result<(), String> {
    let is_short = text.len() <= *KEY_BYTES.end();
    let placeholder =
        (is_short && !allow_placeholders).then_some(text).and_then(Placeholder::in_key);
    if let Some(placeholder) = placeholder {
        return Err(format!("`key` {placeholder}"));
    }
    let is_printable = text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',');
    if !is_printable {
        return Err("`key` must be printable ASCII without spaces or commas".to_owned());
    }
    if KEY_BYTES.contains(&text.len()) {
        return Ok(());
    }
    let (min, max) = KEY_BYTES.into_inner();
    Err(format!("`key` must be {min} to {max} characters long, found {}", text.len()))
}
