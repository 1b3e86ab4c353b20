//! Rules for admin tokens that both a node and the command line apply.

use std::time::Duration;

/// Bytes of a token's name.
pub const NAME_BYTES_MAX: usize = 64;

/// The longest time for which a token is made that ends at all.
pub const LIFE_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Whether a token may be called so. Names stand in logs and tables as they are.
pub fn is_name(text: &str) -> bool {
    let is_right = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@/:".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_right)
}

/// A name that [`is_name`] refuses.
#[derive(Debug, thiserror::Error)]
#[error("`name` must be 1 to {NAME_BYTES_MAX} letters, digits and any of . _ - @ / :")]
pub struct InvalidName;
