//! The admin API's error type and its conversions.

use http::StatusCode;
use tollgate_service::decide::DecideError;
use tollgate_service::decision_api::DecisionApiError;
use tollgate_service::error::CallError;
use tollgate_service::respond::{self, FullResponse};
use tonic::Code;

/// An error response of the admin API.
#[derive(Debug)]
pub(crate) struct ApiError {
    pub(super) status: StatusCode,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl ApiError {
    pub(super) fn bad_request(message: String) -> Self {
        // Error: A parameter or the body is invalid.
        Self { status: StatusCode::BAD_REQUEST, reason: "bad_request", message }
    }

    pub(super) fn unavailable(reason: &'static str, message: String) -> Self {
        Self { status: StatusCode::SERVICE_UNAVAILABLE, reason, message }
    }

    // Error `no_cluster`: The node is a single node, not a cluster member.
    // Error `unknown_reservation`: No open reservation has this ID.
    // Error `no_revocation`: No revocation has this ID. See `tollgate revocations list`.
    // Error `no_rollout`: The configuration has no rollout with this name.
    pub(super) fn not_found(reason: &'static str, message: String) -> Self {
        Self { status: StatusCode::NOT_FOUND, reason, message }
    }

    pub(super) fn conflict(message: String) -> Self {
        // Error: The current state does not allow the change, as when resuming a revoked API key.
        // The message has the cause.
        Self { status: StatusCode::CONFLICT, reason: "conflict", message }
    }

    pub(super) fn forbidden(message: String) -> Self {
        Self { status: StatusCode::FORBIDDEN, reason: "permission_denied", message }
    }

    pub(super) fn to_response(&self) -> FullResponse {
        respond::error(self.status, self.reason, &self.message)
    }

    /// Prefixes the message with the offending field.
    pub(super) fn at(self, field: &str) -> Self {
        Self { message: format!("{field}: {}", self.message), ..self }
    }

    /// Combines errors, if any, quoting at most `max` messages.
    pub(super) fn combine(errors: Vec<Self>, max: usize) -> Option<Self> {
        let (count, mut all) = (errors.len(), errors.into_iter());
        let first = all.next()?;
        let rest = all.take(max.saturating_sub(1)).map(|other| other.message);
        let mut messages: Vec<_> = std::iter::once(first.message).chain(rest).collect();
        if count > max {
            messages.push(format!("and {} more", count - max));
        }
        Some(Self { message: messages.join("; "), ..first })
    }

    pub(super) fn internal(message: String) -> Self {
        // Error: The node failed, for example to write a file. The message has the cause.
        Self { status: StatusCode::INTERNAL_SERVER_ERROR, reason: "internal", message }
    }
}

/// The same over gRPC.
impl From<ApiError> for DecisionApiError {
    fn from(ApiError { status, reason, message }: ApiError) -> Self {
        let code = match status {
            StatusCode::BAD_REQUEST => Code::InvalidArgument,
            StatusCode::FORBIDDEN => Code::PermissionDenied,
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT => Code::FailedPrecondition,
            StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
            _ => Code::Internal,
        };
        Self::Admin { reason, code, message }
    }
}

impl From<DecideError> for ApiError {
    fn from(error: DecideError) -> Self {
        let status = CallError::Unavailable(error).http_status();
        Self { status, reason: error.reason(), message: error.to_string() }
    }
}
