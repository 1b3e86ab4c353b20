//! Why a step failed, and what that means for the stored state.

use std::fmt::Display;

use instant_acme::{Error, Identifier, Problem};
use tollgate_core::plan::is_unprintable;

/// The prefix of ACME's error types (RFC 8555 §6.7).
const ERROR_URN: &str = "urn:ietf:params:acme:error:";

/// Characters of an error that are stored and shown.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// The error types that no choice of hosts avoids.
const NOT_ABOUT_HOSTS: [&str; 6] = [
    "accountDoesNotExist",
    "badPublicKey",
    "badSignatureAlgorithm",
    "externalAccountRequired",
    "invalidProfile",
    "userActionRequired",
];

/// A step that failed.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) message: String,
    /// The CA's answer, if it may mean that the account is gone.
    pub(crate) account_problem: Option<Box<Problem>>,
}

/// The kind of a failure, which decides whether the open order continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The order continues, so that no second certificate is issued for it.
    Transient,
    /// A rate limit or an internal error that names no host has stopped the order.
    Limited,
    /// The CA has refused the order, although it would accept these hosts.
    Refused(Vec<String>),
    /// The CA has refused the order, perhaps for a host that it does not name.
    Unexplained,
    /// The CA no longer accepts the account.
    AccountGone,
}

impl Failure {
    pub(crate) fn new(kind: FailureKind, message: impl Display) -> Self {
        Self { kind, message: printable(&message.to_string()), account_problem: None }
    }

    /// A failure that is not the CA's verdict.
    pub(crate) fn local(message: impl Display) -> Self {
        Self::new(FailureKind::Transient, message)
    }

    /// The failure of `step`, such as `create an account`.
    pub(crate) fn of_step(step: &str, error: &Error) -> Self {
        let cause = match error {
            Error::Api(problem) => describe(problem),
            Error::Json(_) => "the response is not ACME's JSON; check `tls.acme.directory`".into(),
            Error::Timeout(_) => "the CA has not finished".into(),
            other => other.to_string(),
        };
        let problem = verdict(error).filter(|it| match error_type(it) {
            "accountDoesNotExist" | "unauthorized" => true,
            // Boulder's answer to an account URL or key that is not its own.
            "malformed" => it.status == Some(400),
            _ => false,
        });
        let account_problem = problem.cloned().map(Box::new);
        Self { account_problem, ..Self::local(format_args!("cannot {step}: {cause}")) }
    }

    /// The failure of a step that reads the order or its parts. A verdict ends the order.
    pub(crate) fn of_read(step: &str, error: &Error) -> Self {
        let failure = Self::of_step(step, error);
        if verdict(error).is_some() { failure.into_refusal() } else { failure }
    }

    /// The failure of a step in which the CA judges `hosts`.
    pub(crate) fn of_hosts(step: &str, error: &Error, hosts: &[String]) -> Self {
        let failure = Self::of_step(step, error);
        let Error::Api(problem) = error else { return failure };
        Self { kind: classify(problem, hosts), ..failure }
    }

    /// Marks the order as over.
    pub(crate) fn into_refusal(self) -> Self {
        Self { kind: FailureKind::Refused(Vec::new()), ..self }
    }
}

/// Classifies the CA's answer to an order for `hosts`.
pub(crate) fn classify(problem: &Problem, hosts: &[String]) -> FailureKind {
    let is_limit = error_type(problem) == "rateLimited";
    if !is_limit && !is_final(problem) {
        // Unlike an outage's 502 or 503, an internal error can come from one host's records.
        return if problem.status == Some(500) {
            FailureKind::Limited
        } else {
            FailureKind::Transient
        };
    }
    if problem.status == Some(404) || NOT_ABOUT_HOSTS.contains(&error_type(problem)) {
        return FailureKind::Refused(Vec::new());
    }
    let blamed = blamed_hosts(problem, hosts, is_limit);
    match (blamed.is_empty(), is_limit) {
        (true, true) => FailureKind::Limited,
        (true, false) => FailureKind::Unexplained,
        (false, _) => {
            FailureKind::Refused(hosts.iter().filter(|it| !blamed.contains(it)).cloned().collect())
        }
    }
}

/// The hosts that `problem` is about. Subproblems are optional (RFC 8555 §6.7.1): Boulder names a
/// single host, paused hosts and rate-limited domains only in its text.
fn blamed_hosts<'a>(problem: &Problem, hosts: &'a [String], is_limit: bool) -> Vec<&'a String> {
    let select =
        |test: &dyn Fn(&str) -> bool| -> Vec<_> { hosts.iter().filter(|it| test(it)).collect() };
    let listed = select(&|host| {
        let mut names = problem.subproblems.iter().map(|it| &it.identifier);
        names.any(|it| matches!(it, Some(Identifier::Dns(name)) if name.eq_ignore_ascii_case(host)))
    });
    if !listed.is_empty() {
        return listed;
    }
    let text = describe(problem).to_ascii_lowercase();
    let words = text.split_whitespace().filter(|it| !it.contains("://"));
    let words = words.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !".-*".contains(c)));
    let names: Vec<_> =
        words.map(|it| it.trim_end_matches('.')).filter(|it| it.contains('.')).collect();
    let mut named = select(&|host| names.contains(&host));
    if is_limit && named.is_empty() {
        named = select(&|host| names.iter().any(|domain| host.ends_with(&format!(".{domain}"))));
    }
    // A text with several hosts may only quote the order, or the permitted names.
    let is_certain = named.len() == 1 || is_limit && named.len() < hosts.len();
    if is_certain { named } else { Vec::new() }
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
    is_final(problem).then_some(problem)
}

fn is_final(problem: &Problem) -> bool {
    // After `orderNotReady`, the order's status says what to do (RFC 8555 §7.4).
    let passing = ["badNonce", "orderNotReady", "rateLimited", "serverInternal"];
    let is_client_error = |status| (400..500).contains(&status) && status != 408 && status != 429;
    problem.status.is_none_or(is_client_error) && !passing.contains(&error_type(problem))
}

/// The type of a problem, without ACME's prefix.
pub(crate) fn error_type(problem: &Problem) -> &str {
    problem.r#type.as_deref().unwrap_or("no error type").trim_start_matches(ERROR_URN)
}

/// The CA's own words, and its error type.
pub(crate) fn describe(problem: &Problem) -> String {
    let details = problem.subproblems.iter().map(|it| &it.detail);
    let details: Vec<_> = [&problem.detail].into_iter().chain(details).flatten().cloned().collect();
    format!("{} ({})", details.join("; "), error_type(problem))
}
