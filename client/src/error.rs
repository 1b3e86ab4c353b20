//! Errors: calls that got no decision. A denial is not an error.

use std::time::Duration;

/// Why there is no decision.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A node answered that it will not or cannot decide.
    #[error("{}: {message}", reason.word())]
    Refused {
        /// Its reason.
        reason: Reason,
        /// A human-readable message.
        message: String,
        /// Whether it may have counted something.
        executed: Executed,
        /// When to come back, where that is known.
        retry_after: Option<Duration>,
    },
    /// No node was reachable, or the connection broke before the response.
    #[error("no answer from {endpoint}: {message}")]
    Unavailable {
        /// The last endpoint tried.
        endpoint: String,
        /// The connection error.
        message: String,
        /// Whether it may have counted something.
        executed: Executed,
    },
    /// The call timed out.
    #[error("no answer within {timeout:?}")]
    DeadlineExceeded {
        /// The time that all attempts had together.
        timeout: Duration,
        /// Whether it may have counted something.
        executed: Executed,
    },
    /// The in-flight limit is reached; nothing was sent.
    #[error("{in_flight_max} calls are in flight, which is the maximum")]
    Overloaded {
        /// The limit.
        in_flight_max: usize,
    },
    /// An invalid response: its verdict is missing or unknown, or it does not match the request.
    /// Never read as allowed.
    #[error("invalid response: {what}")]
    BadAnswer {
        /// What is wrong with it.
        what: &'static str,
    },
    /// A client setting is invalid: an address, a token or a number.
    #[error("{what}: {why}")]
    Misconfigured {
        /// The setting.
        what: String,
        /// Why it is invalid.
        why: String,
    },
}

impl Error {
    /// The reason as one word, as the protocol and the JSON API have it.
    pub fn word(&self) -> &str {
        match self {
            Self::Refused { reason, .. } => reason.word(),
            Self::Unavailable { .. } => "unavailable",
            Self::DeadlineExceeded { .. } => "deadline_exceeded",
            Self::Overloaded { .. } => "overloaded",
            Self::BadAnswer { .. } => "bad_answer",
            Self::Misconfigured { .. } => "misconfigured",
        }
    }

    /// Whether the call may have counted something.
    pub fn executed(&self) -> Executed {
        match self {
            Self::Refused { executed, .. }
            | Self::Unavailable { executed, .. }
            | Self::DeadlineExceeded { executed, .. } => *executed,
            Self::Overloaded { .. } | Self::Misconfigured { .. } => Executed::No,
            Self::BadAnswer { .. } => Executed::Maybe,
        }
    }

    /// When to come back, where that is known.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } => *retry_after,
            _ => None,
        }
    }

    /// Whether the same call may get a decision later, as opposed to one that is wrong or not
    /// permitted. [`OnUnavailable::Deny`](crate::OnUnavailable::Deny) answers these.
    ///
    /// It is no reason to let a request pass: [`Error::Overloaded`] and [`Reason::AddressFull`]
    /// count as unavailable too, and callers cause both by sending enough. See
    /// [`Error::is_outage`].
    pub fn is_unavailable(&self) -> bool {
        match self {
            Self::Refused { reason, .. } => reason.is_unavailable(),
            Self::Unavailable { .. } | Self::DeadlineExceeded { .. } | Self::Overloaded { .. } => {
                true
            }
            Self::BadAnswer { .. } | Self::Misconfigured { .. } => false,
        }
    }

    /// Whether no node could decide: none was reached in time, or the state of the node or of its
    /// cluster did not allow it. [`OnUnavailable::Allow`](crate::OnUnavailable::Allow) and
    /// [`OnError::Pass`](crate::layer::OnError::Pass) let a request pass after these errors, and
    /// after no others.
    ///
    /// Each of them is unavailable as well ([`Error::is_unavailable`]), but not the other way
    /// round: of [`Error::Overloaded`], the client's own bound, and of [`Reason::AddressFull`] the
    /// callers are the cause. If these opened a limit, a flood would be the way past it.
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
            Self::Overloaded { .. } | Self::BadAnswer { .. } | Self::Misconfigured { .. } => false,
        }
    }

    pub(crate) fn refused(reason: Reason, message: impl Into<String>) -> Self {
        let (message, executed) = (message.into(), Executed::No);
        Self::Refused { reason, message, executed, retry_after: None }
    }
}

/// Whether a call that has no answer may have counted something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Executed {
    /// Surely not: it may be sent again.
    No,
    /// It may have.
    Maybe,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $word:literal, $upper:literal;)*) => {
        /// A node's reason for having no decision.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            /// One that this version of the client does not know.
            Other(String),
        }

        impl Reason {
            /// The reason as one word: `unknown_limit`.
            pub fn word(&self) -> &str {
                match self {
                    $(Self::$name => $word,)*
                    Self::Other(word) => word,
                }
            }

            /// The reason of a word in either spelling: `UNKNOWN_LIMIT`, `unknown_limit`.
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
    /// Malformed, or beyond a bound of the node.
    BadRequest = "bad_request", "BAD_REQUEST";
    /// There is no named limit of this name.
    UnknownLimit = "unknown_limit", "UNKNOWN_LIMIT";
    /// Never made, ended, committed or cancelled.
    UnknownReservation = "unknown_reservation", "UNKNOWN_RESERVATION";
    /// Credentials are needed, or those given are wrong.
    Unauthenticated = "unauthenticated", "UNAUTHENTICATED";
    /// The caller is known and may not do this.
    PermissionDenied = "permission_denied", "PERMISSION_DENIED";
    /// The key was used for another request in the last 10 seconds.
    IdempotencyConflict = "idempotency_conflict", "IDEMPOTENCY_CONFLICT";
    /// The deadline was over before it was decided.
    DeadlineExceeded = "deadline_exceeded", "DEADLINE_EXCEEDED";
    /// The node remembers as many keys as it may.
    IdempotencyFull = "idempotency_full", "IDEMPOTENCY_FULL";
    /// The node holds as many reservations as it may.
    ReservationsFull = "reservations_full", "RESERVATIONS_FULL";
    /// Callers without credentials at this address have as many reservations as they may.
    AddressFull = "address_full", "ADDRESS_FULL";
    /// Calls in flight hold as much of the node's memory as they may.
    NoRoom = "no_room", "NO_ROOM";
    /// The node counts as many keys as it may.
    LedgerFull = "ledger_full", "LEDGER_FULL";
    /// As many calls wait for the node's cluster as may.
    Overloaded = "overloaded", "OVERLOADED";
    /// The node's cluster has no leader that can be reached.
    NoLeader = "no_leader", "NO_LEADER";
    /// The node is no member of its cluster any more.
    Removed = "removed", "REMOVED";
    /// The node cannot know whether the token was revoked: it has no contact to the others.
    StaleTokens = "stale_tokens", "STALE_TOKENS";
    /// The node's cluster did not answer in time.
    TimedOut = "timed_out", "TIMED_OUT";
    /// The node has no valid configuration yet.
    NotLoaded = "not_loaded", "NOT_LOADED";
    /// A fault of the node.
    Internal = "internal", "INTERNAL";
    /// The node drains, or the stream was idle for too long; nothing was executed.
    StreamEnded = "stream_ended", "STREAM_ENDED";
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
        for reason in [Reason::AddressFull, Reason::BadRequest, Reason::PermissionDenied] {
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
