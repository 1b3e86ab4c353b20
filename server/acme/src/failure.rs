//! Why a step failed, and what that means for the stored state.

use std::fmt::Display;

use instant_acme::{Error, Problem};
use tollgate_core::plan::is_unprintable;

/// The prefix of ACME's error types (RFC 8555 §6.7).
const ERROR_URN: &str = "urn:ietf:params:acme:error:";

/// Characters of an error that are stored and shown.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// A step that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) message: String,
}

/// The kind of a failure, which decides whether the open order continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The order continues, so that no second certificate is issued for it.
    Transient,
    /// The CA has refused the order, although it would accept these hosts.
    Refused(Vec<String>),
    /// The CA no longer knows the account.
    AccountGone,
}

impl Failure {
    pub(crate) fn new(kind: FailureKind, message: impl Display) -> Self {
        Self { kind, message: printable(&message.to_string()) }
    }

    /// A failure that is not the CA's verdict.
    pub(crate) fn local(message: impl Display) -> Self {
        Self::new(FailureKind::Transient, message)
    }

    /// The failure of `step`, such as `create an account`.
    pub(crate) fn of_step(step: &str, error: &Error) -> Self {
        match error {
            Error::Api(problem) => {
                let is_gone = has_type(problem, "accountDoesNotExist");
                let kind = if is_gone { FailureKind::AccountGone } else { FailureKind::Transient };
                Self::new(kind, format_args!("cannot {step}: {}", describe(problem)))
            }
            Error::Json(_) => Self::local(format_args!(
                "cannot {step}: the response is not ACME's JSON; check `tls.acme.directory`"
            )),
            Error::Timeout(_) => {
                Self::local(format_args!("cannot {step}: the CA has not finished"))
            }
            other if other.to_string().contains("UnknownIssuer") => Self::local(format_args!(
                "cannot {step}: {other}; for a private CA, set `tls.acme.ca`"
            )),
            other => Self::local(format_args!("cannot {step}: {other}")),
        }
    }

    /// Marks the order as over, unless the account is.
    pub(crate) fn into_refusal(self, valid_hosts: Vec<String>) -> Self {
        match self.kind {
            FailureKind::AccountGone => self,
            _ => Self { kind: FailureKind::Refused(valid_hosts), ..self },
        }
    }
}

/// A CA's text, as it may be stored and shown.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|it| if is_unprintable(it) { ' ' } else { it })
        .take(MESSAGE_CHARS_MAX)
        .collect()
}

/// The problem of an error that repeating the request cannot end.
pub(crate) fn verdict(error: &Error) -> Option<&Problem> {
    let Error::Api(problem) = error else { return None };
    let is_passing = ["badNonce", "rateLimited", "serverInternal"];
    let is_client_error = problem.status.is_none_or(|it| (400..500).contains(&it) && it != 429);
    (is_client_error && !is_passing.iter().any(|name| has_type(problem, name))).then_some(problem)
}

fn has_type(problem: &Problem, name: &str) -> bool {
    problem.r#type.as_deref().and_then(|it| it.strip_prefix(ERROR_URN)) == Some(name)
}

/// The CA's own words, and its error type.
pub(crate) fn describe(problem: &Problem) -> String {
    let details = problem.subproblems.iter().map(|it| &it.detail);
    let details: Vec<_> = [&problem.detail].into_iter().chain(details).flatten().cloned().collect();
    let kind = problem.r#type.as_deref().unwrap_or("no error type");
    format!("{} ({})", details.join("; "), kind.trim_start_matches(ERROR_URN))
}
