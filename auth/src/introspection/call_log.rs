//! Counts a provider's calls, and logs why they fail.

use std::sync::Arc;

use metrics::counter;
use parking_lot::Mutex;
use tollgate_http::FetchError;
use tollgate_runtime::log_throttle::LogThrottle;

use crate::events::{self, log};
use crate::jwks::DiscoveryError;

const CALLS: &str = "tollgate_auth_introspections_total";

/// The calls of one provider.
pub(super) struct CallLog {
    provider: Arc<str>,
    /// Counts the failures since the last success.
    failures: Mutex<LogThrottle>,
}

/// Why a call has no result. No variant holds text from the response, which may repeat the token.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error("{}", .0.describe("introspection"))]
    Fetch(#[from] FetchError),
    #[error("the call timed out")]
    Timeout,
    #[error("the issuer refuses `client.id` and `client.secret` with status {0}")]
    Client(u16),
    #[error("{0}")]
    Response(&'static str),
    #[error("the issuer's metadata does not exist; correct `issuer`, or set `url`")]
    NoMetadata,
    #[error("{0}; correct `issuer`, or set `url`")]
    Discovery(DiscoveryError),
}

impl CallLog {
    pub(super) fn new(provider: &Arc<str>) -> Self {
        Self { provider: Arc::clone(provider), failures: Mutex::default() }
    }

    pub(super) fn report_answer(&self, is_active: bool) {
        self.count(if is_active { "active" } else { "inactive" });
        if is_active {
            *self.failures.lock() = LogThrottle::default();
        }
    }

    pub(super) fn report_failure(&self, error: &CallError) {
        self.count(error.name());
        if let Some(failures) = self.failures.lock().count() {
            log!(
                events::INTROSPECTION_FAILED, provider = %self.provider, %error, failures,
                "a provider's call has failed; requests without a cached result get 503"
            );
        }
    }

    pub(super) fn count(&self, result: &'static str) {
        counter!(CALLS, "provider" => Arc::clone(&self.provider), "result" => result).increment(1);
    }
}

impl CallError {
    /// The metric label.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Fetch(error) => error.name(),
            Self::Timeout => "late",
            Self::Client(_) => "client",
            Self::Response(_) => "response",
            Self::NoMetadata | Self::Discovery(_) => "discovery",
        }
    }
}
