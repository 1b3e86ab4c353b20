//! Texts of keys and of what is known of them, before they are kept.

use std::time::Duration;

use tollgate_core::plan::is_unprintable;

use crate::placeholder::Placeholder;

/// Keys that come with one call.
pub const IMPORTED_MAX: usize = 1_000;

/// How long the secret before may count beside a new one.
pub const ROTATION_OVERLAP_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Bytes of such a key.
const BYTES: std::ops::RangeInclusive<usize> = 8..=tollgate_auth::TEXT_BYTES_MAX;

/// Bytes of a name, a client, a tier, a role or a scope: they stand in headers and labels.
const FIELD_BYTES_MAX: usize = 256;

/// Roles, scopes and numbers of one key.
const LISTED_MAX: usize = 32;

/// Whether a name, a client, a tier, a role or a scope can be kept.
///
/// # Errors
/// Why not.
pub fn judge_field(field: &str, text: &str) -> Result<(), String> {
    if text.len() > FIELD_BYTES_MAX || text.contains(is_unprintable) {
        return Err(format!("`{field}` has at most {FIELD_BYTES_MAX} printable bytes"));
    }
    Ok(())
}

/// Whether a key can have so many roles, scopes or numbers.
///
/// # Errors
/// Why not.
pub fn judge_count(field: &str, count: usize) -> Result<(), String> {
    if count > LISTED_MAX {
        return Err(format!("`{field}` has at most {LISTED_MAX} of them"));
    }
    Ok(())
}

/// Whether a text can be a key.
///
/// # Errors
/// Why not, without the text; `takes_placeholders` admits those that look as if somebody was to replace them.
pub fn judge_text(text: &str, takes_placeholders: bool) -> Result<(), String> {
    let is_short = text.len() <= *BYTES.end();
    let placeholder =
        Some(text).filter(|_| is_short && !takes_placeholders).and_then(Placeholder::of_secret);
    if let Some(placeholder) = placeholder {
        return Err(format!("`key` {placeholder}"));
    }
    let is_printable = text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',');
    if BYTES.contains(&text.len()) && is_printable {
        return Ok(());
    }
    let (least, most) = BYTES.into_inner();
    Err(format!("`key` has {least} to {most} printable characters, and no space or comma"))
}
