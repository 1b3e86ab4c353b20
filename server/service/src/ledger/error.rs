//! Why a decision could not be made, on either kind of ledger.

use tollgate_core::command::CommandError;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::store::StoreFullError;
use tollgate_registry::access::{AccessError, AuthnError};
use tonic::Code;

use super::LedgerError;
use crate::codes;

/// A decision could not be made; the caller's failure mode applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecideError {
    /// The ledger is full and cannot evict a counter.
    #[error(
        "the counter store is full; raise `counter_store.max_counters`, `counter_store.max_size` or \
         `counter_store.max_durable_counters`"
    )]
    LedgerFull,
    /// A single node cannot write its journal. The call may have been executed.
    #[error("the node cannot write to its data directory; repair the disk")]
    DiskFault,
    /// The node has not loaded a valid configuration yet.
    // The message is that of envoyproxy/ratelimit.
    #[error("no rate limit configuration loaded")]
    NotLoaded,
    /// The queue of calls to the cluster is full, or the call timed out in it.
    #[error("too many requests are queued for the cluster; retry later")]
    Overloaded,
    /// The cluster has no reachable leader.
    #[error("the cluster has no reachable leader")]
    NoLeader,
    /// A report needs the Raft group with this ID.
    #[error(
        "the result could be incomplete or outdated, because this node cannot reach the leader or a \
         current replica of Raft group {0}; retry, use another member, or see `tollgate cluster status`"
    )]
    Unreadable(u8),
    /// The day or window of a hit depends on which member's clock is wrong. Nothing was executed.
    #[error(
        "the cluster's clocks disagree on the day or window of this hit; see `tollgate status`"
    )]
    UnknownDate,
    /// The agent reaches no node that serves it.
    #[error("the agent cannot connect to any node")]
    NoNode,
    /// The nodes run, but do not admit the agent. That is no outage, so nothing fails open.
    #[error(
        "the nodes refuse the agent; set `agent.token` to a token with the permission `agent`, or \
         give the agent their `cluster.secret`"
    )]
    AgentRefused,
    /// The deadline passed before the call was sent to the cluster.
    #[error("the deadline expired before the request was sent to the cluster")]
    NotSent,
    /// The node was removed from its cluster and decides nothing, regardless of `on_unavailable`.
    /// Call another node.
    #[error("this node was removed from its cluster or is fenced; see `tollgate status`")]
    Removed,
    /// The cluster did not respond in time. The call may have been executed.
    #[error("the request to the cluster timed out")]
    TimedOut,
    /// The idempotency key was used for another request. Nothing was executed.
    #[error("the idempotency key was used for a different request in the last 10 seconds")]
    Conflict,
    /// No more idempotency keys can be remembered. Nothing was executed.
    #[error("the idempotency key cache is full; retry later")]
    IdempotencyFull,
    /// The limit on open reservations is reached. Nothing was executed.
    #[error(
        "too many open reservations; commit or cancel some, or raise \
         `counter_store.max_reservations`"
    )]
    ReservationsFull,
    /// A check or a refund matched a concurrency limit. Nothing was executed.
    #[error(
        "a concurrency limit cannot be checked or refunded, because nothing would free the slot; \
         use Reserve and Cancel, or list the limit on a route"
    )]
    NeedsReservation,
    /// The node lacks a limit of an agent's route. Nothing was executed.
    #[error("the node lacks a limit of this route; give agents and nodes the same limits")]
    RouteMismatch,
    /// The request has negative hits or an override that its caller may not send.
    #[error("cannot apply negative hits or a `limit` override to a named limit: {0}")]
    Access(#[from] AccessError),
    /// The cluster could not decode the call, or its response did not match. Report a bug.
    #[error("internal error")]
    Internal,
}

/// Why the counters' clock was not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClockError {
    /// The time depends on which member's clock is wrong. Nothing was changed.
    #[error(
        "no majority of the members' clocks agrees on the time; correct the clocks, and start the \
         missing members"
    )]
    NoMajority,
    /// A part of the change may have been made.
    #[error("the repair of the clock did not finish, so repeat it: {0}")]
    Unfinished(#[from] DecideError),
}

impl DecideError {
    /// Whether the replicated ledger is unavailable, so that `on_unavailable` applies.
    pub(crate) fn is_unavailable(self) -> bool {
        matches!(
            self,
            Self::Overloaded
                | Self::NoLeader
                | Self::Unreadable(_)
                | Self::UnknownDate
                | Self::NoNode
                | Self::NotSent
                | Self::TimedOut
        )
    }

    /// Whether the error comes from an outage of this node or its cluster, which no request causes.
    pub(crate) fn is_outage(self) -> bool {
        self.is_unavailable()
            || matches!(
                self,
                Self::NotLoaded
                    | Self::Removed
                    | Self::DiskFault
                    | Self::Access(AccessError::Unauthenticated(AuthnError::Stale))
            )
    }

    /// Whether the same call can succeed later, when an outage has ended or an operator has acted.
    pub(crate) fn is_retryable(self) -> bool {
        self.is_outage() || matches!(self, Self::AgentRefused | Self::LedgerFull)
    }

    /// Whether something may have been executed, as far as the error alone can tell.
    pub fn may_be_executed(self) -> bool {
        codes::may_be_executed(self.error_code())
    }

    /// The status of a failed call to Envoy's rate limit service.
    pub(crate) fn grpc_code(self) -> Code {
        match self {
            // This is what clients of the reference service see.
            Self::NotLoaded => Code::Unknown,
            other => codes::grpc_code(other.error_code()),
        }
    }

    /// A reason code for metrics and JSON bodies; part of the API.
    pub fn reason(self) -> &'static str {
        self.error_code().name()
    }

    /// The declared code.
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::LedgerFull => codes::LEDGER_FULL,
            Self::DiskFault => codes::DISK_FAULT,
            Self::UnknownDate => codes::UNKNOWN_DATE,
            Self::NotLoaded => codes::NOT_LOADED,
            Self::Overloaded => codes::OVERLOADED,
            Self::NoLeader | Self::Unreadable(_) => codes::NO_LEADER,
            // Clients know that its name, `no_leader`, is an outage.
            Self::NoNode => codes::NO_NODE,
            Self::AgentRefused => tollgate_auth::reasons::PROXY_REFUSED,
            Self::NotSent => codes::NOT_SENT,
            Self::Removed => codes::REMOVED,
            Self::TimedOut => codes::TIMED_OUT,
            Self::Conflict => codes::IDEMPOTENCY_CONFLICT,
            Self::IdempotencyFull => codes::IDEMPOTENCY_FULL,
            Self::Access(AccessError::Unauthenticated(AuthnError::Stale)) => codes::STALE_TOKENS,
            Self::Access(AccessError::Unauthenticated(_)) => codes::UNAUTHENTICATED,
            Self::Access(AccessError::Forbidden(_)) => codes::PERMISSION_DENIED,
            Self::ReservationsFull => codes::RESERVATIONS_FULL,
            Self::RouteMismatch => tollgate_auth::reasons::ROUTE_MISMATCH,
            Self::NeedsReservation => codes::NEEDS_RESERVATION,
            Self::Internal => codes::BAD_REPLY,
        }
    }
}

impl From<StoreFullError> for DecideError {
    fn from(_: StoreFullError) -> Self {
        Self::LedgerFull
    }
}

impl From<LedgerError> for DecideError {
    fn from(error: LedgerError) -> Self {
        match error {
            LedgerError::Overloaded => Self::Overloaded,
            LedgerError::NoLeader => Self::NoLeader,
            LedgerError::Unreadable(group) => Self::Unreadable(group),
            LedgerError::NotSent => Self::NotSent,
            LedgerError::Removed => Self::Removed,
            LedgerError::TimedOut => Self::TimedOut,
            LedgerError::DiskFault => Self::DiskFault,
            LedgerError::UnknownDate => Self::UnknownDate,
            LedgerError::Rejected(rejection) => rejection.into(),
        }
    }
}

impl From<CommandError> for DecideError {
    fn from(rejection: CommandError) -> Self {
        match rejection {
            CommandError::Full => Self::LedgerFull,
            CommandError::Conflict => Self::Conflict,
            CommandError::IdempotencyFull => Self::IdempotencyFull,
            // The group was just created; retrying is safe.
            CommandError::NotReady => Self::NoLeader,
            CommandError::ReplyExpired => Self::TimedOut,
            // A retry gets the capacity of another batch.
            CommandError::RepliesFull => Self::Overloaded,
            CommandError::ReservationsFull => Self::ReservationsFull,
            CommandError::UnknownReservation | CommandError::Malformed => Self::Internal,
        }
    }
}
