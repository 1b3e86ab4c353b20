//! CLI errors: a message and a suggested next command.
//!
//! There is no `From` conversion on purpose: each call site must supply a suggestion.

use std::borrow::Cow;
use std::fmt::Display;

use super::exit::{Cause, Exit};
use super::invocation::Invocation;

/// Common suggested commands. A test parses each one.
pub mod next {
    /// Stands for the help of the command that failed.
    pub(crate) const OWN_HELP: &str = "tollgate COMMAND --help";
    /// Lists members.
    pub(crate) const CLUSTER: &str = "tollgate cluster status";
    /// Starts a node.
    pub(crate) const SERVE: &str = "tollgate serve --config FILE";
    /// Shows the node's status.
    pub const STATUS: &str = "tollgate status";
    /// Prints the raw response.
    pub(crate) const RAW_JSON: &str = "tollgate status -o json";
    /// Lists counters.
    pub(crate) const COUNTERS: &str = "tollgate counters find";
    /// Lists reservations.
    pub(crate) const RESERVATIONS: &str = "tollgate reservations list";
    /// Lists tokens.
    pub(crate) const TOKENS: &str = "tollgate admin token list";
    /// Lists clients.
    pub(crate) const CLIENTS: &str = "tollgate clients list";
    /// Lists API keys.
    pub(crate) const KEYS: &str = "tollgate keys list";
    /// Lists revocations.
    pub(crate) const REVOCATIONS: &str = "tollgate revocations list";
    /// Lists blocks.
    pub(crate) const BLOCKS: &str = "tollgate blocks list";
    /// Lists limits.
    pub(crate) const LIMITS: &str = "tollgate limits list";
    /// Lists rollouts.
    pub(crate) const ROLLOUTS: &str = "tollgate canary status";
    /// Supplies a token.
    pub(crate) const TOKEN: &str = "tollgate status --endpoint URL --token-file FILE";
    /// Supplies CA certificates.
    pub(crate) const CA_CERT: &str = "tollgate status --endpoint https://HOST:PORT --ca-cert FILE";
    /// Supplies a client certificate.
    pub(crate) const CERTIFICATE: &str =
        "tollgate status --endpoint URL --ca-cert FILE --client-cert FILE --client-key FILE";
    /// Selects another endpoint.
    pub(crate) const ENDPOINT: &str = "tollgate status --endpoint unix:/PATH";
    /// Says what is wrong with the environment.
    pub const CHECK_ENVIRONMENT: &str = "tollgate check --env";

    #[cfg(test)]
    pub(crate) const ALL: [&str; 17] = [
        CLUSTER,
        SERVE,
        STATUS,
        RAW_JSON,
        COUNTERS,
        RESERVATIONS,
        TOKENS,
        KEYS,
        REVOCATIONS,
        BLOCKS,
        LIMITS,
        ROLLOUTS,
        TOKEN,
        CA_CERT,
        CERTIFICATE,
        ENDPOINT,
        CHECK_ENVIRONMENT,
    ];
}

/// Why a command failed, and what to try next.
#[derive(Debug)]
pub struct CliError {
    exit: Exit,
    message: String,
    next: Cow<'static, str>,
}

impl CliError {
    /// A failure; `next` is a whole command line.
    pub fn new(cause: Cause, message: impl Display, next: impl Into<Cow<'static, str>>) -> Self {
        Self { exit: cause.into(), message: message.to_string(), next: next.into() }
    }

    /// Wraps an error with its chain of causes.
    pub fn from_error(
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

    /// Renders the error, never suggesting the invocation that just failed.
    pub(super) fn render_for(&self, invocation: &Invocation) -> String {
        if self.next == next::OWN_HELP || invocation.is_repeated_by(&self.next) {
            let next = format!("{} --help", invocation.command);
            return Self::new(Cause::Other, &self.message, next).to_string();
        }
        self.to_string()
    }

    /// Rewrites the message.
    pub(super) fn map_message(self, map: impl FnOnce(&str) -> String) -> Self {
        Self { message: map(&self.message), ..self }
    }

    /// The message, without the suggested command.
    pub(super) fn message(&self) -> &str {
        &self.message
    }

    /// The suggested command.
    #[cfg(test)]
    pub(super) fn next(&self) -> &str {
        &self.next
    }
}

impl Display for CliError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "error: {}\nhelp: try `{}`", self.message, self.next)
    }
}

/// The result of a command.
pub type CliResult = Result<Exit, CliError>;

/// Joins an error's causes, skipping those that a message already includes.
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
    fn error_snapshot() {
        let failure = CliError::new(Cause::NoResponse, "no response", next::SERVE);
        assert_eq!(failure.exit(), Exit::Unreachable);
        let expected = "error: no response\nhelp: try `tollgate serve --config FILE`";
        assert_eq!(failure.to_string(), expected);
    }

    #[test]
    fn failed_command_is_never_suggested() {
        for next in next::ALL {
            let invocation = Invocation::parse(next.split(' ').skip(1));
            let message = CliError::new(Cause::NoResponse, "no", next).render_for(&invocation);
            assert!(message.ends_with(&format!("`{} --help`", invocation.command)), "{message}");
        }
        let message = CliError::new(Cause::NoResponse, "no", next::SERVE)
            .render_for(&Invocation::parse(["status"].iter()));
        assert!(message.contains(next::SERVE), "{message}");
    }

    #[test]
    fn own_help_names_the_failed_command() {
        let invocation = Invocation::parse(["keys", "delete", "x"].iter());
        let message = CliError::new(Cause::Usage, "no", next::OWN_HELP).render_for(&invocation);
        assert!(message.ends_with("`tollgate keys delete --help`"), "{message}");
    }

    #[test]
    fn repeated_cause_is_printed_once() {
        let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = held.local_addr().unwrap();
        let error = tollgate_runtime::listen::tcp(address).unwrap_err();
        let text = causes(&anyhow::Error::from(error).context("listeners.http.address"));
        assert!(text.starts_with("listeners.http.address: "), "{text}");
        assert!(text.contains(&address.to_string()), "{text}");
        assert_eq!(text.matches("Address already in use").count(), 1, "{text}");
    }
}
