//! What went wrong, for a person: in words, with the next command to try.
//!
//! The type has no conversion from other errors on purpose: whoever meets one says what to try.

use std::borrow::Cow;
use std::fmt::Display;

use super::called::Called;
use super::exit::{Cause, Exit};

/// Commands that several failures end with. A test holds each against the command line.
pub mod next {
    /// Starts a node.
    pub(crate) const SERVE: &str = "tollgate serve --config FILE";
    /// Says how the node is.
    pub const STATUS: &str = "tollgate status";
    /// Prints what the node answered, as it is.
    pub(crate) const AS_IT_IS: &str = "tollgate status -o json";
    /// Lists counters.
    pub(crate) const COUNTERS: &str = "tollgate counters find";
    /// Lists reservations.
    pub(crate) const RESERVATIONS: &str = "tollgate reservations list";
    /// Lists tokens.
    pub(crate) const TOKENS: &str = "tollgate admin token list";
    /// Lists API keys.
    pub(crate) const KEYS: &str = "tollgate keys list";
    /// Lists revocations.
    pub(crate) const REVOCATIONS: &str = "tollgate revocations list";
    /// Lists limits.
    pub(crate) const LIMITS: &str = "tollgate limits list";
    /// Lists rollouts.
    pub(crate) const ROLLOUTS: &str = "tollgate canary status";
    /// Brings credentials.
    pub(crate) const TOKEN: &str = "tollgate status --token-file FILE";
    /// Names authorities.
    pub(crate) const AUTHORITIES: &str =
        "tollgate status --endpoint https://HOST:PORT --ca-cert FILE";
    /// Shows a certificate.
    pub(crate) const CERTIFICATE: &str =
        "tollgate status --ca-cert FILE --client-cert FILE --client-key FILE";
    /// Names another place.
    pub(crate) const ENDPOINT: &str = "tollgate status --endpoint unix:/PATH";
    /// Says what is wrong with the environment.
    pub const CHECK_ENVIRONMENT: &str = "tollgate check --env";

    /// All of them.
    #[cfg(test)]
    pub(crate) const ALL: [&str; 15] = [
        SERVE,
        STATUS,
        AS_IT_IS,
        COUNTERS,
        RESERVATIONS,
        TOKENS,
        KEYS,
        REVOCATIONS,
        LIMITS,
        ROLLOUTS,
        TOKEN,
        AUTHORITIES,
        CERTIFICATE,
        ENDPOINT,
        CHECK_ENVIRONMENT,
    ];
}

/// Why a command did not do what it was to do, and what to try next.
#[derive(Debug)]
pub struct Failure {
    exit: Exit,
    what: String,
    next: Cow<'static, str>,
}

impl Failure {
    /// A failure; `next` is a whole command line.
    pub fn new(cause: Cause, what: impl Display, next: impl Into<Cow<'static, str>>) -> Self {
        Self { exit: cause.into(), what: what.to_string(), next: next.into() }
    }

    /// A failure of something that has an error with causes.
    pub fn because(
        cause: Cause,
        error: &anyhow::Error,
        next: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self::new(cause, causes(error), next)
    }

    /// How the process ends.
    #[must_use]
    pub fn exit(&self) -> Exit {
        self.exit
    }

    /// What is told of it to whoever called this: never to do the same again.
    pub(super) fn told_to(&self, called: &Called) -> String {
        if called.is_repeated_by(&self.next) {
            let next = format!("{} --help", called.command);
            return Self::new(Cause::Other, &self.what, next).to_string();
        }
        self.to_string()
    }

    /// The same in other words.
    pub(super) fn reworded(self, words: impl FnOnce(&str) -> String) -> Self {
        Self { what: words(&self.what), ..self }
    }

    /// What went wrong, without the command to try.
    pub(super) fn what(&self) -> &str {
        &self.what
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "error: {}\nnext: {}", self.what, self.next)
    }
}

/// What a command ended with.
pub type Ended = Result<Exit, Failure>;

/// An error with its causes, each once: some repeat theirs in their own words.
fn causes(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.ends_with(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_ends_with_the_next_command() {
        let failure = Failure::new(Cause::NoAnswer, "no node answers", next::SERVE);
        assert_eq!(failure.exit(), Exit::Unreachable);
        let expected = "error: no node answers\nnext: tollgate serve --config FILE";
        assert_eq!(failure.to_string(), expected);
    }

    #[test]
    fn no_failure_sends_back_to_what_failed() {
        for next in next::ALL {
            let called = Called::by(next.split(' ').skip(1));
            let told = Failure::new(Cause::NoAnswer, "no", next).told_to(&called);
            assert_eq!(told, format!("error: no\nnext: {} --help", called.command));
        }
        let told = Failure::new(Cause::NoAnswer, "no", next::SERVE)
            .told_to(&Called::by(["status"].iter()));
        assert_eq!(told, "error: no\nnext: tollgate serve --config FILE");
    }

    #[test]
    fn a_cause_that_is_repeated_is_told_once() {
        let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = held.local_addr().unwrap();
        let error = tollgate_runtime::listen::tcp(address).unwrap_err();
        let text = causes(&anyhow::Error::from(error).context("listeners.http.address"));
        let expected = format!("listeners.http.address: cannot listen on {address}: ");
        assert!(text.starts_with(&expected), "{text}");
        assert_eq!(text.matches("Address already in use").count(), 1, "{text}");
    }
}
