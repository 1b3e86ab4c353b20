//! Sentences for the reason codes in explanations and sampled decisions. They come from the codes'
//! declarations, so a new reason needs no entry here.

use tollgate_auth::jwt::JwtError;
use tollgate_auth::reasons;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::path::PathError;

/// What a reason code means, in lower case and without a period; `None` for an unknown code.
pub fn describe(code: &str) -> Option<String> {
    if let Some(sentence) = summary(code) {
        return Some(sentence.to_owned());
    }
    let cause = declared().find(|one| one.name() == code)?.cause();
    let mut sentence = cause.split(". ").next()?.trim_end_matches('.').to_owned();
    let is_acronym = sentence.chars().nth(1).is_some_and(char::is_uppercase);
    if let Some(initial) = sentence.get_mut(..1).filter(|_| !is_acronym) {
        initial.make_ascii_lowercase();
    }
    Some(sentence)
}

fn declared() -> impl Iterator<Item = &'static ErrorCode> {
    [reasons::ALL, JwtError::CODES, PathError::CODES].into_iter().flatten()
}

fn summary(code: &str) -> Option<&'static str> {
    Some(match code {
        // Frequent, so shorter than the declaration.
        "nothing_shown" => "no credential was sent where the route expects one",
        // Several causes share the code.
        "audience" => "the JWT's audience is not accepted",
        "encoding" => "the path or the JWT is incorrectly encoded",
        "limit" => "rate limit exceeded",
        "long" => "the API key or JWT is too long",
        "missing_claim" => "the JWT lacks a required claim",
        "policy" => "the route's policy does not allow the request",
        "revoked_key" => "the API key is revoked",
        "type" => "the JWT's `typ` is not accepted, or the route's policy has a type error",
        "unknown_key" => "unknown API key or JWT signing key",
        "unreadable" => "the authorization request or the node's response cannot be decoded",
        // Declared in the edge.
        "body_too_long" => "the request body is larger than the route allows",
        "method" => "the edge does not serve this method on this path",
        "underscore" => "a header name is another spelling of one that Tollgate uses",
        "loop_detected" => "the request has passed too many edges",
        // Declared in the service, which depends on this crate.
        "deadline_exceeded" => "the caller's deadline passed before the decision",
        "ledger_full" => "the counter store is full",
        "no_leader" => "the cluster has no reachable leader",
        "no_limit" => "no limit applies to the request",
        "not_loaded" => "the node has no valid configuration yet",
        "overloaded" => "too many requests are waiting for the cluster",
        "removed" => "the node was removed from the cluster or is fenced",
        "timed_out" => "the cluster did not respond in time",
        "unknown_date" => "the members' clocks disagree on the date",
        "unknown_domain" => "the rate-limit domain is not configured",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_one_sentence() {
        for code in declared().map(|code| code.name()) {
            let sentence = describe(code).unwrap();
            assert!(sentence.contains(' ') && !sentence.ends_with('.'), "{sentence}");
            let causes = declared().filter(|other| other.name() == code).count();
            assert!(causes == 1 || summary(code).is_some(), "{code} needs a summary");
        }
        assert_eq!([describe(""), describe("of_a_newer_node")], [None, None]);
    }
}
