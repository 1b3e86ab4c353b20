//! The result of authenticating with one provider.

use std::sync::Arc;

use tollgate_core::error_code::ErrorCode;

use crate::unavailable::Unavailable;
use crate::{CustomResponse, Denial, Identity, jwt, reasons};

/// A provider's result for a request.
#[derive(Clone, Debug, PartialEq)]
pub enum AuthnResult {
    /// The credential is valid.
    Verified(Arc<Identity>),
    /// No credential for this provider was presented.
    Missing,
    /// The credential is invalid.
    Invalid(CredentialError),
    /// The provider cannot decide now.
    Unavailable(Unavailable),
}

/// Why a credential is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// Malformed or duplicated: the client must not resend it (400).
    #[error("{0}")]
    Malformed(ErrorCode),
    /// The credential is unknown, wrong, expired or revoked: the client must get another one (401).
    #[error("{0}")]
    Refused(ErrorCode),
    /// An unknown, wrong or expired API key (401); possibly a guess.
    #[error("{0}")]
    Key(ErrorCode),
    /// An invalid JWT: the client must get another one (401).
    #[error("{0}")]
    Token(jwt::JwtError),
    /// Valid, but suspended, without a required scope, or not for this client address (403).
    #[error("{0}")]
    Suspended(ErrorCode),
    /// A service has refused it with this response for the client.
    #[error("{0}")]
    Relayed(ErrorCode, Arc<CustomResponse>),
}

impl CredentialError {
    /// Whether the issuer or the service itself refuses, and not one of our checks of its answer.
    pub(crate) fn is_inactive(&self) -> bool {
        let theirs = [reasons::INACTIVE_TOKEN, reasons::NO_SESSION, reasons::SERVICE_FORBIDDEN];
        match self {
            Self::Refused(reason) => theirs.contains(reason),
            other => matches!(other, Self::Relayed(..)),
        }
    }

    /// Whether the response is for one request only.
    pub(crate) fn sets_cookie(&self) -> bool {
        matches!(self, Self::Relayed(_, response) if response.has_header("set-cookie"))
    }
}

impl From<CredentialError> for Denial {
    fn from(invalid: CredentialError) -> Self {
        match invalid {
            CredentialError::Malformed(reason)
            | CredentialError::Refused(reason)
            | CredentialError::Suspended(reason) => Self::new(reason),
            CredentialError::Key(reason) => Self { is_wrong_key: true, ..Self::new(reason) },
            CredentialError::Relayed(reason, response) => {
                Self { response: Some(response), ..Self::new(reason) }
            }
            CredentialError::Token(refused) => {
                let denied = Self::new(refused.error_code());
                Self { token: Some(refused), ..denied }
            }
        }
    }
}

/// Whatever is wrong with a token, its owner needs another one: `invalid_token` is for malformed
/// ones too (RFC 6750 §3.1).
impl From<jwt::JwtError> for CredentialError {
    fn from(error: jwt::JwtError) -> Self {
        Self::Token(error)
    }
}
