//! Why a call is not answered with a decision, and the one mapping of that to each wire.

use http::StatusCode;
use tollgate_listen::budget::NoRoom;
use tollgate_proto::ratelimit::Refusal;
use tollgate_telemetry::metrics::Decisions;
use tollgate_telemetry::statistics::Statistics;
use tonic::Status;

use crate::decide::Unavailable;

/// Why a call is not answered with a decision.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The message cannot be read as a request.
    #[error("{0}")]
    Unreadable(String),
    /// The message is refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Calls in flight hold as much as they may.
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    /// No decision can be made now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl CallError {
    /// A word for metrics and JSON bodies; part of the API.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Unreadable(_) | Self::Refused(_) => "bad_request",
            Self::NoRoom(_) => "no_room",
            Self::Unavailable(unavailable) => unavailable.word(),
        }
    }

    /// Counts the error under its reason in the metrics of one API.
    pub(crate) fn count_by_reason(&self, decisions: &Decisions) {
        // The budget counts its own refusals: most such calls never reach an adapter.
        if !matches!(self, Self::NoRoom(_)) {
            decisions.count_failure(self.reason());
        }
    }

    /// Counts the error as envoyproxy/ratelimit does: against the service or against its store.
    pub(crate) fn count_by_origin(&self, statistics: &Statistics) {
        match self {
            Self::Unreadable(_)
            | Self::Refused(_)
            | Self::NoRoom(_)
            | Self::Unavailable(Unavailable::NotLoaded) => statistics.count_service_error(),
            Self::Unavailable(_) => statistics.count_store_error(),
        }
    }

    /// The HTTP status.
    pub fn http_status(&self) -> StatusCode {
        match self {
            Self::Unreadable(_) | Self::Refused(_) => StatusCode::BAD_REQUEST,
            Self::Unavailable(Unavailable::Senseless) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NoRoom(_) | Self::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl From<CallError> for Status {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error {
            // UNKNOWN with exactly these texts is what clients of the reference service see.
            CallError::Refused(Refusal::EmptyDomain | Refusal::NoDescriptors)
            | CallError::Unavailable(Unavailable::NotLoaded) => Self::unknown(text),
            CallError::Unreadable(_) | CallError::Refused(_) => Self::invalid_argument(text),
            CallError::NoRoom(no_room) => no_room.into(),
            CallError::Unavailable(Unavailable::Senseless) => Self::internal(text),
            CallError::Unavailable(_) => Self::unavailable(text),
        }
    }
}
