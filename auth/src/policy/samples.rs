//! Runs expressions on sample requests at compile time, so one that never has its type fails for
//! its author instead of for every client.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cel::ExecutionError::UnsupportedBinaryOperator;
use cel::Value::{Float, Int};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::error::{ErrorKind, PolicyError, excerpt};
use super::variables::Table;
use super::{EvalError, Policy, PolicyContext, response};
use crate::ParsedOnce;
use crate::{AuthRequest, Headers, Identity};

/// The result for one sample.
enum SampleResult {
    Expected,
    /// Something else, by its type.
    Other(String),
    /// The policy failed for a reason that does not depend on the sample.
    AlwaysFails(String),
    /// Another request may have what this one lacks.
    Inconclusive,
}

/// Refuses a policy that gives none of `types` for any sample, unless something was missing
/// in all of them.
pub(super) fn check(
    policy: &Policy,
    types: &[&str],
    expected: &'static str,
) -> Result<(), PolicyError> {
    let samples = SampleRequests::new(policy);
    let (bare, full) = (samples.bare(), samples.full());
    let found = [(&bare, anonymous()), (&full, token()), (&full, key(policy))].map(
        |(request, identity)| {
            let now = Wall::from_nanos(1_800_000_000 * NANOS_PER_SECOND);
            let context = PolicyContext {
                request,
                host: "example.com",
                path: "/a",
                identity: &identity,
                route: "r",
                now,
            };
            run_sample(policy, &context, types)
        },
    );
    let mut error = None;
    for found in found {
        match found {
            SampleResult::Expected => return Ok(()),
            SampleResult::Other(found) => {
                error = error.or(Some(ErrorKind::WrongType { expected, found }));
            }
            SampleResult::AlwaysFails(reason) => {
                error = error.or(Some(ErrorKind::AlwaysFails(reason)));
            }
            SampleResult::Inconclusive => {}
        }
    }
    error.map_or(Ok(()), |error| Err(error.into()))
}

fn run_sample(policy: &Policy, context: &PolicyContext<'_>, types: &[&str]) -> SampleResult {
    // A member of the body can have any type, so the sample has none.
    let cookies = policy.bound.selection(Table::Cookies).names().iter().map(|name| (&**name, "1"));
    let mut saved = response::sample(policy);
    saved.insert(Table::Cookies.name().to_owned(), cookies.collect());
    policy.run(Some(context), &[&saved], |found| match found {
        Ok(value) if types.contains(&value.get_type().name()) => SampleResult::Expected,
        Ok(value) => SampleResult::Other(value.get_type().name().to_owned()),
        Err(EvalError::Type(
            UnsupportedBinaryOperator(_, Int(_), Float(_))
            | UnsupportedBinaryOperator(_, Float(_), Int(_)),
        )) => SampleResult::AlwaysFails(
            "it mixes an integer and a fraction; write `double(x) * 0.5`".to_owned(),
        ),
        Err(EvalError::Type(error)) => SampleResult::AlwaysFails(excerpt(&error.to_string())),
        // Too costly for a sample means too costly for every request.
        Err(EvalError::TooCostly) => {
            SampleResult::AlwaysFails("the evaluation takes too many steps".to_owned())
        }
        Err(EvalError::Missing | EvalError::Failed | EvalError::Unreadable(_)) => {
            SampleResult::Inconclusive
        }
    })
}

fn anonymous() -> Identity {
    Identity::anonymous(None)
}

/// A token's identity, with only the claims whose types are fixed (RFC 7519 §4.1).
fn token() -> Identity {
    let claims = json!({"iss": "https://example.com", "sub": "u", "exp": 1_800_000_060});
    Identity {
        provider: "token".into(),
        user: Some("u".into()),
        email: Some("u@example.com".into()),
        roles: vec!["r".into()],
        scopes: vec!["s".into()],
        claims: claims.as_object().cloned().map(Arc::new),
        ..Identity::default()
    }
}

/// A client with an API key, which has each label that the policy names.
fn key(policy: &Policy) -> Identity {
    let labels = policy.bound.selection(Table::Labels).names().iter();
    Identity {
        provider: "key".into(),
        client: Some("c".into()),
        tier: Some("t".into()),
        labels: Some(Arc::new(labels.map(|name| (name.to_string(), "1".to_owned())).collect())),
        scopes: vec!["s".into()],
        ..Identity::default()
    }
}

/// Requests that contain everything a policy names, each with the value `1`, which is a number,
/// too.
struct SampleRequests<'p> {
    policy: &'p Policy,
    target: String,
}

impl<'p> SampleRequests<'p> {
    fn new(policy: &'p Policy) -> Self {
        let names = policy.bound.selection(Table::Query).names().iter();
        let names = names.map(|name| format!("{}=1&", utf8_percent_encode(name, NON_ALPHANUMERIC)));
        Self { policy, target: format!("/a?{}", names.collect::<String>()) }
    }

    fn bare(&self) -> AuthRequest<'_> {
        AuthRequest {
            method: "GET",
            scheme: "https",
            host: "example.com",
            target: "/a",
            headers: Headers::default(),
            source: Some(Ipv4Addr::LOCALHOST.into()),
            trusted_peer: None,
            principal: None,
            certificate: None,
            context: Vec::new(),
            normalized: None,
            parameters: ParsedOnce::default(),
        }
    }

    fn full(&self) -> AuthRequest<'_> {
        let names = |table| self.policy.bound.selection(table).names().iter();
        let lines = names(Table::Headers).map(|name| (&**name, &b"1"[..]));
        AuthRequest {
            target: &self.target,
            headers: Headers::by_line(lines.collect()),
            context: names(Table::PolicyContext).map(|name| (&**name, "1")).collect(),
            ..self.bare()
        }
    }
}
