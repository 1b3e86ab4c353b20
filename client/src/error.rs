//! Errors: calls that got no decision. A denial is not an error.

use std::time::Duration;

/// The error of a call that got no decision.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A node rejected the call or could not decide it.
    #[error("{}: {message}", reason.word())]
    Refused {
        /// The node's reason.
        reason: Reason,
        /// A human-readable message.
        message: String,
        /// Whether the call may have been counted.
        executed: Executed,
        /// The delay before a retry, if the node sent one.
        retry_after: Option<Duration>,
    },
    /// No node was reachable, or the connection broke before the response.
    #[error("no response from {endpoint}: {message}")]
    Unavailable {
        /// The last endpoint tried.
        endpoint: String,
        /// The connection error.
        message: String,
        /// Whether the call may have been counted.
        executed: Executed,
    },
    /// The call timed out.
    #[error("the request timed out after {timeout:?}")]
    DeadlineExceeded {
        /// The call's timeout, including retries.
        timeout: Duration,
        /// Whether the call may have been counted.
        executed: Executed,
    },
    /// The in-flight limit is reached; nothing was sent.
    #[error("too many concurrent requests: the client's `in_flight_max` is {in_flight_max}")]
    Overloaded {
        /// The limit.
        in_flight_max: usize,
    },
    /// The response has a missing or unknown verdict, or does not match the request. It never
    /// counts as allowed.
    #[error("invalid response: {what}")]
    BadAnswer {
        /// The defect in the response.
        what: &'static str,
    },
    /// The client dropped the report of a request's end, because too many wait for a node. Only
    /// [`on_error`](crate::Builder::on_error) receives this error.
    #[error("a request may be charged wrongly: {reports_max} reports already wait for a node")]
    BacklogFull {
        /// The bound.
        reports_max: usize,
    },
    /// A handler reported a cost after its request was settled. Only
    /// [`on_error`](crate::Builder::on_error) receives this error.
    #[error(
        "usage on route `{route}` is not charged, because the request has ended; call \
         `Admission::keep` before the response ends"
    )]
    LateReport {
        /// The route's ID.
        route: String,
    },
    /// A client setting is invalid: an address, a token or a number.
    #[error("invalid client setting `{what}`: {why}")]
    Misconfigured {
        /// The setting.
        what: String,
        /// The reason that the setting is invalid.
        why: String,
    },
}

impl Error {
    /// The error code, as in the gRPC and JSON APIs.
    pub fn word(&self) -> &str {
        match self {
            Self::Refused { reason, .. } => reason.word(),
            Self::Unavailable { .. } => "unavailable",
            Self::DeadlineExceeded { .. } => "deadline_exceeded",
            Self::Overloaded { .. } => "overloaded",
            Self::BadAnswer { .. } => "bad_answer",
            Self::BacklogFull { .. } => "backlog_full",
            Self::LateReport { .. } => "late_report",
            Self::Misconfigured { .. } => "misconfigured",
        }
    }

    /// Whether any attempt of the call may have been counted.
    pub fn executed(&self) -> Executed {
        match self {
            Self::Refused { executed, .. }
            | Self::Unavailable { executed, .. }
            | Self::DeadlineExceeded { executed, .. } => *executed,
            Self::Overloaded { .. }
            | Self::BacklogFull { .. }
            | Self::LateReport { .. }
            | Self::Misconfigured { .. } => Executed::No,
            Self::BadAnswer { .. } => Executed::Maybe,
        }
    }

    /// The delay before a retry, if the node sent one.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } => *retry_after,
            _ => None,
        }
    }

    /// Whether the error is transient, so that the same call may get a decision later.
    /// [`OnUnavailable::Deny`](crate::OnUnavailable::Deny) turns these errors into denials.
    ///
    /// Use [`Error::is_outage`], not this method, to fail open. This method includes
    /// [`Error::Overloaded`] and [`Reason::AddressFull`], which callers can cause with a flood.
    pub fn is_unavailable(&self) -> bool {
        match self {
            Self::Refused { reason, .. } => reason.is_unavailable(),
            Self::Unavailable { .. } | Self::DeadlineExceeded { .. } | Self::Overloaded { .. } => {
                true
            }
            Self::BadAnswer { .. }
            | Self::BacklogFull { .. }
            | Self::LateReport { .. }
            | Self::Misconfigured { .. } => false,
        }
    }

    /// Whether no node could decide: none responded in time, or the node was full, had no leader or
    /// had a fault. [`OnUnavailable::Allow`](crate::OnUnavailable::Allow) and
    /// [`OnError::Pass`](crate::layer::OnError::Pass) allow a request only after these errors.
    ///
    /// These are the errors of [`Error::is_unavailable`] except [`Error::Overloaded`] and
    /// [`Reason::AddressFull`], so a flood that causes those two cannot bypass a limit.
    ///
    /// ```
    /// use tollgate_client::Error;
    ///
    /// let flood = Error::Overloaded { in_flight_max: 1024 };
    /// assert!(flood.is_unavailable() && !flood.is_outage());
    /// ```
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Refused { reason, .. } => {
                reason.is_unavailable() && *reason != Reason::AddressFull
            }
            Self::Unavailable { .. } | Self::DeadlineExceeded { .. } => true,
            Self::Overloaded { .. }
            | Self::BadAnswer { .. }
            | Self::BacklogFull { .. }
            | Self::LateReport { .. }
            | Self::Misconfigured { .. } => false,
        }
    }

    /// Whether a node has rejected the call itself, so that no retry can help. A proxy's errors
    /// never have [`Executed::No`].
    pub(crate) fn is_callers_mistake(&self) -> bool {
        match self {
            Self::Refused { reason: Reason::BadRequest, .. } => true,
            Self::Refused { reason: Reason::Other(_), .. } => false,
            Self::Refused { reason, executed: Executed::No, .. } => !reason.is_unavailable(),
            _ => false,
        }
    }

    /// Records that another attempt of the call may have been counted.
    pub(crate) fn in_doubt(mut self) -> Self {
        if let Self::Refused { executed, .. }
        | Self::Unavailable { executed, .. }
        | Self::DeadlineExceeded { executed, .. } = &mut self
        {
            *executed = Executed::Maybe;
        }
        self
    }

    pub(crate) fn refused(reason: Reason, message: impl Into<String>) -> Self {
        let (message, executed) = (message.into(), Executed::No);
        Self::Refused { reason, message, executed, retry_after: None }
    }
}

/// Whether a failed call may have been counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Executed {
    /// The call was not counted and is safe to retry.
    No,
    /// The call may have been counted.
    Maybe,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $word:literal, $upper:literal;)*) => {
        /// A node's reason for returning no decision.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            /// A code that this version of the client does not know.
            Other(String),
        }

        impl Reason {
            /// The error code, such as `unknown_limit`.
            pub fn word(&self) -> &str {
                match self {
                    $(Self::$name => $word,)*
                    Self::Other(word) => word,
                }
            }

            /// Parses an error code in either spelling: `UNKNOWN_LIMIT` or `unknown_limit`.
            pub fn of_word(word: &str) -> Self {
                match word {
                    $($word | $upper => Self::$name,)*
                    other => Self::Other(other.to_ascii_lowercase()),
                }
            }
        }
    };
}

reasons! {
    /// The request is malformed or exceeds a bound of the node.
    BadRequest = "bad_request", "BAD_REQUEST";
    /// A check or a refund matched a concurrency limit. Use [`Slots`](crate::Slots) instead.
    NeedsReservation = "needs_reservation", "NEEDS_RESERVATION";
    /// The cluster's feature level is too low for the call. This is not an outage, because it lasts
    /// until an operator upgrades the cluster.
    FeatureLevel = "feature_level", "FEATURE_LEVEL";
    /// No limit has this name.
    UnknownLimit = "unknown_limit", "UNKNOWN_LIMIT";
    /// The reservation never existed, has expired, or was already committed or cancelled.
    UnknownReservation = "unknown_reservation", "UNKNOWN_RESERVATION";
    /// The credential is missing or invalid.
    Unauthenticated = "unauthenticated", "UNAUTHENTICATED";
    /// The caller is authenticated but lacks the permission.
    PermissionDenied = "permission_denied", "PERMISSION_DENIED";
    /// The idempotency key was used for another request in the last 10 seconds.
    IdempotencyConflict = "idempotency_conflict", "IDEMPOTENCY_CONFLICT";
    /// The deadline passed before the node decided.
    DeadlineExceeded = "deadline_exceeded", "DEADLINE_EXCEEDED";
    /// The node stores its maximum number of idempotency keys.
    IdempotencyFull = "idempotency_full", "IDEMPOTENCY_FULL";
    /// The node holds its maximum number of reservations.
    ReservationsFull = "reservations_full", "RESERVATIONS_FULL";
    /// Unauthenticated callers at this address hold their maximum number of reservations.
    AddressFull = "address_full", "ADDRESS_FULL";
    /// Calls in flight have reached the node's memory bound.
    NoRoom = "no_room", "NO_ROOM";
    /// The node's ledger is full.
    LedgerFull = "ledger_full", "LEDGER_FULL";
    /// The maximum number of calls is waiting for the node's cluster.
    Overloaded = "overloaded", "OVERLOADED";
    /// The node cannot reach a leader of its cluster.
    NoLeader = "no_leader", "NO_LEADER";
    /// The node was removed from its cluster.
    Removed = "removed", "REMOVED";
    /// The node has lost contact with its cluster and cannot check whether the token was revoked.
    StaleTokens = "stale_tokens", "STALE_TOKENS";
    /// The node's cluster did not respond in time.
    TimedOut = "timed_out", "TIMED_OUT";
    /// The node has no valid configuration yet.
    NotLoaded = "not_loaded", "NOT_LOADED";
    /// The node had an internal error.
    Internal = "internal", "INTERNAL";
    /// The node is draining, or the stream was idle for too long. The check was not executed.
    StreamEnded = "stream_ended", "STREAM_ENDED";
    /// The cluster's clocks disagree on the day or window of the hit.
    UnknownDate = "unknown_date", "UNKNOWN_DATE";
}

impl Reason {
    fn is_unavailable(&self) -> bool {
        matches!(
            self,
            Self::DeadlineExceeded
                | Self::IdempotencyFull
                | Self::ReservationsFull
                | Self::AddressFull
                | Self::NoRoom
                | Self::LedgerFull
                | Self::Overloaded
                | Self::NoLeader
                | Self::Removed
                | Self::StaleTokens
                | Self::TimedOut
                | Self::NotLoaded
                | Self::Internal
                | Self::StreamEnded
                | Self::UnknownDate
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_parses_in_either_case() {
        assert_eq!(Reason::of_word("UNKNOWN_LIMIT"), Reason::UnknownLimit);
        assert_eq!(Reason::of_word("unknown_limit"), Reason::UnknownLimit);
        assert_eq!(Reason::of_word("FROM_THE_FUTURE").word(), "from_the_future");
    }

    #[test]
    fn only_transient_errors_are_unavailable() {
        for reason in [Reason::BadRequest, Reason::UnknownLimit, Reason::Other("x".into())] {
            assert!(!Error::refused(reason, "").is_unavailable());
        }
        assert!(Error::refused(Reason::NotLoaded, "").is_unavailable());
        assert!(!Error::BadAnswer { what: "" }.is_unavailable());
        assert!(Error::Overloaded { in_flight_max: 1 }.is_unavailable());
    }

    #[test]
    fn caller_errors_are_not_outages() {
        for reason in [
            Reason::AddressFull,
            Reason::BadRequest,
            Reason::PermissionDenied,
            Reason::NeedsReservation,
            Reason::FeatureLevel,
        ] {
            assert!(!Error::refused(reason, "").is_outage());
        }
        assert!(!Error::Overloaded { in_flight_max: 1 }.is_outage());
        assert!(!Error::BadAnswer { what: "" }.is_outage());
        for reason in [Reason::NoLeader, Reason::Overloaded, Reason::StreamEnded] {
            assert!(Error::refused(reason, "").is_outage());
        }
        let executed = Executed::Maybe;
        assert!(Error::DeadlineExceeded { timeout: Duration::ZERO, executed }.is_outage());
    }
}
