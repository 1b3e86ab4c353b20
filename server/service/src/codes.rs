//! The error codes of the ledger, the decision API, RLS and the HTTP listener.

use http::StatusCode;
use tollgate_core::declare_errors;
use tollgate_core::error_code::ErrorCode;
use tonic::Code;

declare_errors! {
    /// Failures of the counter store, which every API passes on.
    pub list LEDGER {
        /// A check or a refund named a concurrency limit. Take a slot with a reservation instead.
        NEEDS_RESERVATION = 400 "needs_reservation",
        /// The cluster could not decode the call, or its response did not match. Report a bug.
        BAD_REPLY = 500 "internal",
        /// The deadline passed before the call was sent to the cluster.
        NOT_SENT = 503 "deadline_exceeded",
        /// The node cannot write a durable counter to its data directory, and has counted nothing or
        /// all. Repair the disk; no restart is needed.
        DISK_FAULT = 503 "disk_fault",
        /// The counter store is full and cannot evict a counter. Raise `counter_store.max_counters`
        /// or `counter_store.max_size`; for calendar, credit and metered limits,
        /// `counter_store.max_durable_counters`.
        LEDGER_FULL = 503 "ledger_full",
        /// The agent cannot connect to any node. Check `agent.nodes`.
        NO_NODE = 503 "no_leader",
        /// The cluster has no reachable leader. Check `tollgate cluster status`.
        NO_LEADER = 503 "no_leader",
        /// The node has not loaded a valid configuration yet. Check `tollgate status`.
        NOT_LOADED = 503 "not_loaded",
        /// The queue of calls to the cluster is full, or the call timed out in it.
        OVERLOADED = 503 "overloaded",
        /// The node was removed from its cluster or is fenced, and makes no decisions, regardless of
        /// `on_unavailable`. Call another node; `tollgate status` has the reason.
        REMOVED = 503 "removed",
        /// Open reservations, and requests that hold slots or estimates, have reached
        /// `counter_store.max_reservations`.
        RESERVATIONS_FULL = 503 "reservations_full",
        /// The cluster did not respond in time. The call may have been executed.
        TIMED_OUT = 503 "timed_out",
        /// After an outage, the cluster's clocks disagree on the day or window of a hit. Check
        /// `tollgate status`.
        UNKNOWN_DATE = 503 "unknown_date",
    }
}

declare_errors! {
    /// The decision API's own errors.
    pub(crate) list DECISION_API {
        /// The request is malformed or exceeds a size limit. A batch needs 1 to 1,000 checks.
        BAD_REQUEST = 400 "bad_request",
        /// A required credential is missing, or the credential is invalid.
        UNAUTHENTICATED = 401 "unauthenticated",
        /// The caller lacks the permission for this call.
        PERMISSION_DENIED = 403 "permission_denied",
        /// The counter does not exist. Only the gRPC admin API returns this code.
        NO_COUNTER = 404 "no_counter",
        /// The configuration has no limit with this name.
        UNKNOWN_LIMIT = 404 "unknown_limit",
        /// The reservation never existed, or was committed, cancelled or released by an operator.
        /// An expired one cannot be extended, but takes its commit for a day, or for seven days on a
        /// limit with durable counters.
        UNKNOWN_RESERVATION = 404 "unknown_reservation",
        /// The idempotency key was used for another request in the last 10 seconds.
        IDEMPOTENCY_CONFLICT = 409 "idempotency_conflict",
        /// Callers without credentials at this address have too many open reservations.
        ADDRESS_FULL = 429 "address_full",
        /// A handler panicked or the node has another bug.
        INTERNAL = 500 "internal",
        /// The idempotency key cache is full. The error includes the retry delay.
        IDEMPOTENCY_FULL = 503 "idempotency_full",
        /// Calls in flight have exhausted `bounds.max_in_flight_size`.
        NO_ROOM = 503 "no_room",
        /// The node is out of contact with its cluster and cannot check whether the admin token was
        /// revoked. Call another node.
        STALE_TOKENS = 503 "stale_tokens",
        /// The node ended a gRPC stream because it is draining or the stream was idle. Open a new
        /// stream.
        STREAM_ENDED = 503 "stream_ended",
        /// The caller's deadline passed before the decision.
        DEADLINE_EXCEEDED = 504 "deadline_exceeded",
    }
}

declare_errors! {
    /// The own errors of Envoy's rate-limit API and `/json`.
    pub(crate) list RLS {
        /// The request is malformed, exceeds a size limit, or has no domain or no descriptors.
        RLS_BAD_REQUEST = 400 "bad_request",
        /// A rate-limit call was denied, because a late cost may follow it, and its limit lacks
        /// `overdraft`. Only the log has
        /// this code.
        NEEDS_OVERDRAFT = 429 "needs_overdraft",
        /// Calls in flight have exhausted `bounds.max_in_flight_size`.
        RLS_NO_ROOM = 503 "no_room",
    }
}

declare_errors! {
    /// Errors of the HTTP listener and the admin listener alike.
    pub list LISTENERS {
        /// The listener does not serve this path.
        NOT_FOUND = 404 "not_found",
        /// The path does not support this method. `Allow` lists the methods.
        METHOD_NOT_ALLOWED = 405 "method_not_allowed",
        /// A handler panicked. Report a bug.
        PANIC = 500 "internal",
    }
}

declare_errors! {
    /// Errors of the forward-auth paths.
    pub(crate) list FORWARD_AUTH {
        /// The caller of a forward-auth path is not in `listeners.http.forward_auth.proxies`, or an
        /// agent's `agent.http.forward_auth.proxies`.
        NOT_A_PROXY = 403 "not_a_proxy",
    }
}

/// Whether a call that failed with this code may have changed a counter.
pub fn may_be_executed(code: ErrorCode) -> bool {
    [TIMED_OUT, DISK_FAULT, BAD_REPLY, INTERNAL].contains(&code)
}

/// The code's HTTP status.
pub(crate) fn http_status(code: ErrorCode) -> StatusCode {
    StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// The code's gRPC status in the decision API and the admin API.
pub fn grpc_code(code: ErrorCode) -> Code {
    match (code, code.status()) {
        (IDEMPOTENCY_CONFLICT, _) => Code::AlreadyExists,
        (IDEMPOTENCY_FULL | RESERVATIONS_FULL | NO_ROOM, _) | (_, 429) => Code::ResourceExhausted,
        (_, 400) => Code::InvalidArgument,
        (_, 401) => Code::Unauthenticated,
        (_, 403) => Code::PermissionDenied,
        (_, 404) => Code::NotFound,
        (_, 409) => Code::FailedPrecondition,
        (_, 503) => Code::Unavailable,
        (_, 504) => Code::DeadlineExceeded,
        _ => Code::Internal,
    }
}
