//! The client's bearer token, which no output shows.

use std::fmt;

use tonic::metadata::AsciiMetadataValue;

use crate::Error;

/// The longest token: far beyond any that a node makes.
const TOKEN_BYTES_MAX: usize = 1024;

#[derive(Clone)]
pub(super) struct Token(pub(super) String);

impl Token {
    pub(super) fn bearer(&self) -> Result<AsciiMetadataValue, Error> {
        let Self(token) = self;
        let invalid = || Error::Misconfigured {
            what: "token".to_owned(),
            why: "must be 1 to 1024 printable ASCII characters without spaces".to_owned(),
        };
        let is_token = (1..=TOKEN_BYTES_MAX).contains(&token.len())
            && token.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_token {
            return Err(invalid());
        }
        let mut value: AsciiMetadataValue =
            format!("Bearer {token}").parse().map_err(|_| invalid())?;
        value.set_sensitive(true);
        Ok(value)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Token")
    }
}
