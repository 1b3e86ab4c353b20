//! The options of one call, besides its request.

use tollgate_core::command::Idempotency;
use tollgate_core::time::Monotonic;

use super::{CallSource, Credential};

/// Per-call options.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// When to stop waiting for a replicated ledger; without it that applies its own timeout.
    pub deadline: Option<Monotonic>,
    /// The replicated ledger executes the call only once per key.
    pub idempotency_key: Option<Idempotency>,
    /// The call's source; `None` for a part of another decision, which is reported instead.
    pub source: Option<CallSource>,
    /// The limits are those of a route, so `ratelimit.quota_mode` does not apply.
    pub is_route: bool,
    /// The caller's credential, for a request with negative hits or overrides.
    pub credential: Option<Box<Credential>>,
}
