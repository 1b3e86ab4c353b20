//! Validates API keys and their metadata before they are stored.

use std::time::Duration;

use tollgate_auth::Labels;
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

/// Whether a text can be a key.
///
/// # Errors
/// The reason, never the text. The flag admits texts that look like placeholders.
pub fn validate_key_text(text: &str, allow_placeholders: bool) -> Result<(), String> {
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
