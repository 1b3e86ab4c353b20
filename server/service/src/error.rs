//! Call errors, and their mapping to gRPC and HTTP.

use tollgate_core::error_code::ErrorCode;
use tollgate_listen::budget::BudgetError;
use tollgate_proto::ratelimit::RequestError;
use tollgate_telemetry::metrics::DecisionMetrics;
use tollgate_telemetry::statistics::Statistics;
use tonic::Status;

use crate::codes;
use crate::decide::DecideError;

/// Why a call gets no decision.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The message cannot be read as a request.
    #[error("{0}")]
    Malformed(String),
    /// The message is refused.
    #[error(transparent)]
    Refused(#[from] RequestError),
    /// Calls in flight have exhausted `bounds.max_in_flight_size`.
    #[error(transparent)]
    OverBudget(#[from] BudgetError),
    /// No decision can be made now.
    #[error(transparent)]
    Unavailable(#[from] DecideError),
}

impl CallError {
    /// The code for metrics and JSON bodies.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Malformed(_) | Self::Refused(_) => codes::RLS_BAD_REQUEST,
            Self::OverBudget(_) => codes::RLS_NO_ROOM,
            Self::Unavailable(unavailable) => unavailable.error_code(),
        }
    }

    /// Whether Envoy gets `OVER_LIMIT` instead of this error, for which it would forward the request.
    /// Only an outage is left to its failure mode.
    pub(crate) fn is_denial(&self) -> bool {
        match self {
            // No request makes Envoy send these, and other callers know the reference's errors.
            Self::Malformed(_) => false,
            Self::Refused(error) => !error.is_reference_error(),
            Self::OverBudget(_) => true,
            Self::Unavailable(error) => !error.is_outage(),
        }
    }

    /// Counts the error under its reason in the metrics of one API.
    pub(crate) fn count_by_reason(&self, decisions: &DecisionMetrics) {
        // The budget counts its own refusals: most such calls never reach an adapter.
        if !matches!(self, Self::OverBudget(_)) {
            decisions.count_failure(self.error_code().name());
        }
    }

    /// Counts the error as envoyproxy/ratelimit does: against the service or against its store.
    pub(crate) fn count_by_origin(&self, statistics: &Statistics) {
        match self {
            Self::Malformed(_)
            | Self::Refused(_)
            | Self::OverBudget(_)
            | Self::Unavailable(
                DecideError::NotLoaded | DecideError::NeedsReservation | DecideError::Access(_),
            ) => {
                statistics.count_service_error();
            }
            Self::Unavailable(_) => statistics.count_store_error(),
        }
    }
}

impl From<CallError> for Status {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error {
            // UNKNOWN with exactly these texts is what clients of the reference service see.
            CallError::Refused(error) if error.is_reference_error() => Self::unknown(text),
            CallError::Malformed(_) | CallError::Refused(_) => Self::invalid_argument(text),
            CallError::OverBudget(error) => error.into(),
            CallError::Unavailable(error) => Self::new(error.grpc_code(), text),
        }
    }
}
