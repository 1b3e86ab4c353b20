//! The admin API's error type and its conversions.

use tollgate_admin_api::endpoint::InvalidRequestError;
use tollgate_core::error_code::ErrorCode;
use tollgate_raft::node::WriteError;
use tollgate_registry::{BlockError, KeyError};
use tollgate_service::decide::DecideError;
use tollgate_service::decision_api::DecisionApiError;
use tollgate_service::respond::{self, FullResponse};

use crate::codes;

pub(crate) type ApiResult<T> = Result<T, ApiError>;

/// An error response of the admin API.
#[derive(Debug)]
pub(crate) struct ApiError {
    code: ErrorCode,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(codes::BAD_REQUEST, message)
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(codes::CONFLICT, message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(codes::PERMISSION_DENIED, message)
    }

    pub(crate) fn to_response(&self) -> FullResponse {
        respond::error(self.code, &self.message)
    }

    /// Prefixes the message with the offending field.
    pub(crate) fn at(self, field: &str) -> Self {
        Self { message: format!("{field}: {}", self.message), ..self }
    }

    /// Combines errors, if any, quoting at most `max` messages.
    pub(crate) fn combine(errors: Vec<Self>, max: usize) -> Option<Self> {
        let (count, mut all) = (errors.len(), errors.into_iter());
        let first = all.next()?;
        let rest = all.take(max.saturating_sub(1)).map(|other| other.message);
        let mut messages: Vec<_> = std::iter::once(first.message).chain(rest).collect();
        if count > max {
            messages.push(format!("and {} more", count - max));
        }
        Some(Self { message: messages.join("; "), ..first })
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(codes::INTERNAL, message)
    }
}

/// gRPC reports admin errors as it does those of the decision API.
impl From<ApiError> for DecisionApiError {
    fn from(ApiError { code, message }: ApiError) -> Self {
        Self::Admin { code, message }
    }
}

impl From<InvalidRequestError> for ApiError {
    fn from(InvalidRequestError(message): InvalidRequestError) -> Self {
        Self::bad_request(message)
    }
}

impl From<DecideError> for ApiError {
    fn from(error: DecideError) -> Self {
        Self::new(error.error_code(), error.to_string())
    }
}

impl From<KeyError> for ApiError {
    fn from(error: KeyError) -> Self {
        let message = error.to_string();
        match error {
            KeyError::Unknown(_) => Self::new(codes::NO_KEY, message),
            KeyError::Revoked(_)
            | KeyError::Rotating(..)
            | KeyError::Busy
            | KeyError::NoPepper
            | KeyError::PepperRemoved { .. }
            | KeyError::Sha256BeforeUpgrade => Self::conflict(message),
            KeyError::Labels(_) => Self::bad_request(message),
            KeyError::OtherRequest => Self::new(codes::IDEMPOTENCY_CONFLICT, message),
            KeyError::IssuedAndGone(_) | KeyError::SecretUnavailable(_) => {
                Self::new(codes::ALREADY_ISSUED, message)
            }
            KeyError::NotWritten(error) => error.into(),
            KeyError::Random(_) => Self::internal(message),
        }
    }
}

impl From<BlockError> for ApiError {
    fn from(error: BlockError) -> Self {
        match error {
            BlockError::Full => Self::new(codes::RECORDS_FULL, error.to_string()),
            BlockError::NotWritten(error) => error.into(),
        }
    }
}

impl From<WriteError> for ApiError {
    fn from(error: WriteError) -> Self {
        let message = error.to_string();
        match error {
            WriteError::TooLong => Self::bad_request(message),
            WriteError::Conflict { .. } => Self::conflict(message),
            WriteError::Full => Self::new(codes::RECORDS_FULL, message),
            WriteError::DiskFault => Self::new(codes::DISK_FAULT, message),
            WriteError::Removed => Self::new(codes::REMOVED, message),
            WriteError::NoResponse | WriteError::WaitingForDisk => {
                Self::new(codes::NOT_CONFIRMED, message)
            }
        }
    }
}
