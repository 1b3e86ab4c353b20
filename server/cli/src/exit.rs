//! Exit codes, and the causes that map to them.
//!
//! The codes are API: scripts branch on them.

use std::process::ExitCode;

use http::StatusCode;

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Success = 0,
    /// Failed, for a reason that no other code names.
    Failed = 1,
    /// Invalid arguments.
    Usage = 2,
    /// Invalid configuration.
    Configuration = 3,
    /// Credentials are needed, or these do not suffice.
    Credentials = 4,
    /// No node answers.
    Unreachable = 5,
    /// The decision would be to deny.
    Denied = 6,
    /// The node is there and takes no traffic.
    Unhealthy = 10,
    /// Ended by the caller.
    Cancelled = 130, // as a shell has it for SIGINT
}

/// Why a command failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The arguments, or the variables that replace them.
    Usage,
    /// A file of configuration, or the variables that stand in for it.
    Configuration,
    /// The node's error response.
    HttpStatus(StatusCode),
    /// The socket is another user's, or the node does not take the certificate.
    NotAdmitted,
    /// No connection, no answer in time, or one that broke off.
    NoResponse,
    /// The node does not take traffic, and the time to wait for it is over.
    NotReady,
    /// A signal, or a declined confirmation.
    Cancelled,
    /// Anything else.
    Other,
}

impl Exit {
    /// Every exit status.
    pub(super) const ALL: [Self; 9] = [
        Self::Success,
        Self::Failed,
        Self::Usage,
        Self::Configuration,
        Self::Credentials,
        Self::Unreachable,
        Self::Denied,
        Self::Unhealthy,
        Self::Cancelled,
    ];

    /// The number that the caller sees.
    #[must_use]
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The exit code's description in the help.
    pub(super) fn meaning(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failed => "failure",
            Self::Usage => "usage error",
            Self::Configuration => "invalid configuration",
            Self::Credentials => "credentials missing or rejected",
            Self::Unreachable => "node unreachable",
            Self::Denied => "the request would be denied (`explain --exit-code`)",
            Self::Unhealthy => "node not ready (`status`), or no leader (`cluster status`)",
            Self::Cancelled => "cancelled by SIGINT or at a confirmation prompt",
        }
    }
}

impl From<Cause> for Exit {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Usage => Self::Usage,
            Cause::Configuration => Self::Configuration,
            Cause::HttpStatus(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
            | Cause::NotAdmitted => Self::Credentials,
            Cause::NoResponse => Self::Unreachable,
            Cause::NotReady => Self::Unhealthy,
            Cause::Cancelled => Self::Cancelled,
            Cause::HttpStatus(_) | Cause::Other => Self::Failed,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_has_its_code() {
        for (cause, code) in [
            (Cause::Other, 1),
            (Cause::HttpStatus(StatusCode::NOT_FOUND), 1),
            (Cause::HttpStatus(StatusCode::BAD_REQUEST), 1),
            (Cause::HttpStatus(StatusCode::SERVICE_UNAVAILABLE), 1),
            (Cause::HttpStatus(StatusCode::FOUND), 1),
            (Cause::Usage, 2),
            (Cause::Configuration, 3),
            (Cause::HttpStatus(StatusCode::UNAUTHORIZED), 4),
            (Cause::HttpStatus(StatusCode::FORBIDDEN), 4),
            (Cause::NotAdmitted, 4),
            (Cause::NoResponse, 5),
            (Cause::NotReady, 10),
            (Cause::Cancelled, 130),
        ] {
            assert_eq!(Exit::from(cause).code(), code, "{cause:?}");
        }
    }

    #[test]
    fn exit_codes_are_unique() {
        let codes = Exit::ALL.map(Exit::code);
        assert!(codes.is_sorted_by(|one, next| one < next), "{codes:?}");
    }
}
