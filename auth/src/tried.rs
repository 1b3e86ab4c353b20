//! What came of asking one provider.

use std::sync::Arc;

use crate::unavailable::Unavailable;
use crate::{Identity, jwt};

/// What a provider says of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Tried {
    /// It knows who this is.
    Known(Arc<Identity>),
    /// Nothing was shown that is for this provider.
    Missing,
    /// Something was shown, and it does not count.
    Invalid(Invalid),
    /// It cannot say now.
    Unavailable(Unavailable),
}

/// Why what was shown does not count. The text is for logs and metrics: a word, never what the client
/// sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// It makes no sense, or there are several: the client must not send it again (400).
    #[error("{0}")]
    Malformed(&'static str),
    /// It is unknown, wrong, over or taken back: the client must get another one (401).
    #[error("{0}")]
    Refused(&'static str),
    /// It is an API key that is unknown, wrong or over (401): somebody may be guessing.
    #[error("{0}")]
    Key(&'static str),
    /// It is a signed token that does not count: the client must get another one (401).
    #[error("{0}")]
    Token(jwt::Refused),
    /// It is right, and its owner is suspended (403).
    #[error("{0}")]
    Suspended(&'static str),
}

/// Whatever is wrong with a token, its owner needs another one: `invalid_token` is for malformed ones
/// too (RFC 6750 §3.1).
impl From<jwt::Refused> for Invalid {
    fn from(refused: jwt::Refused) -> Self {
        Self::Token(refused)
    }
}
