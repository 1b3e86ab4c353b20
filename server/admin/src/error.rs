//! The admin API's error type and its conversions.

use tollgate_core::error_code::ErrorCode;
use tollgate_service::decide::DecideError;
use tollgate_service::decision_api::DecisionApiError;
use tollgate_service::respond::{self, FullResponse};

use crate::codes;

/// An error response of the admin API.
#[derive(Debug)]
pub(crate) struct ApiError {
    code: ErrorCode,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) const fn new(code: ErrorCode, message: String) -> Self {
        Self { code, message }
    }

    pub(crate) fn bad_request(message: String) -> Self {
        Self::new(codes::BAD_REQUEST, message)
    }

    pub(crate) fn conflict(message: String) -> Self {
        Self::new(codes::CONFLICT, message)
    }

    pub(crate) fn forbidden(message: String) -> Self {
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

    pub(crate) fn internal(message: String) -> Self {
        Self::new(codes::INTERNAL, message)
    }
}

/// The same over gRPC.
impl From<ApiError> for DecisionApiError {
    fn from(ApiError { code, message }: ApiError) -> Self {
        Self::Admin { code, message }
    }
}

impl From<DecideError> for ApiError {
    fn from(error: DecideError) -> Self {
        Self::new(error.error_code(), error.to_string())
    }
}
