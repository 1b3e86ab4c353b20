//! Audit events of unanswered writes and of imports, and the log of refused calls.

use std::sync::atomic::Ordering;

use http::StatusCode;
use serde_json::Value;
use tokio::runtime::LocalOptions;
use tollgate_registry::access::Caller;
use tollgate_testing::logs::capture_logs;

use crate::fixture::Fixture;

/// The status of a call over the socket, and its audit events.
fn post(fixture: &Fixture, path: &str, body: &str) -> (StatusCode, Vec<Value>) {
    call(fixture, "POST", path, body)
}

fn call(fixture: &Fixture, method: &str, path: &str, body: &str) -> (StatusCode, Vec<Value>) {
    let (response, mut lines) =
        capture_logs(|| fixture.respond(&Caller::owner(7), method, path, "", body));
    lines.retain(|line| line["event"] == "audit");
    (response.status(), lines)
}

#[test]
fn unconfirmed_changes_are_logged_as_unknown() {
    let fixture = Fixture::new();
    let add = r#"{"add": "d"}"#;
    fixture.cluster.times_out.store(true, Ordering::Relaxed);
    let (status, events) = post(&fixture, "/v1/cluster", add);
    assert_eq!((status, events.len()), (StatusCode::SERVICE_UNAVAILABLE, 1));
    assert_eq!(events[0]["outcome"], "unknown");
    assert_eq!(events[0]["resource"], "d");
    let intended = events[0]["after"].clone();
    fixture.cluster.times_out.store(false, Ordering::Relaxed);
    let (status, events) = post(&fixture, "/v1/cluster", add);
    assert_eq!((status, events.len()), (StatusCode::OK, 1));
    assert_eq!(events[0]["outcome"], "done");
    assert_eq!(events[0]["after"], intended);
}

#[test]
fn renaming_a_key_logs_both_names() {
    let fixture = Fixture::new();
    let (_, created) = post(&fixture, "/v1/keys", r#"{"client": "acme", "name": "old"}"#);
    let path = format!("/v1/keys/{}", created[0]["resource"].as_str().unwrap());
    let (status, events) = call(&fixture, "PATCH", &path, r#"{"name": "new one"}"#);
    assert_eq!((status, events.len()), (StatusCode::OK, 1));
    assert_eq!(events[0]["before"], r#"active client=acme name="old""#);
    assert_eq!(events[0]["after"], r#"active client=acme name="new one""#);
}

#[test]
fn an_import_logs_caller_and_clients() {
    let fixture = Fixture::new();
    let key = |number: u32, client: &str| {
        format!(r#"{{"key": "sk-from-elsewhere-{number}", "of": {{"client": "{client}"}}}}"#)
    };
    let keys = [key(1, "acme"), key(2, "beta"), key(3, "acme")].join(", ");
    let body = format!(r#"{{"keys": [{keys}]}}"#);
    let (status, events) = post(&fixture, "/v1/keys/import", &body);
    assert_eq!((status, events.len()), (StatusCode::OK, 1));
    assert_eq!(events[0]["who"], "socket:7");
    let after = events[0]["after"].as_str().unwrap();
    assert!(after.starts_with("3 ") && after.ends_with(": acme=2 beta=1"), "{after}");
    // A client's name cannot forge another client's count.
    let odd = format!(r#"{{"keys": [{}]}}"#, key(4, "acme=9 beta"));
    let (_, events) = post(&fixture, "/v1/keys/import", &odd);
    assert!(events[0]["after"].as_str().unwrap().ends_with(r#": "acme=9 beta"=1"#));
    // Nothing is new the second time.
    assert_eq!(post(&fixture, "/v1/keys/import", &body), (StatusCode::OK, Vec::new()));
}

#[test]
fn refused_calls_are_logged_without_secrets() {
    let fixture = Fixture::new();
    let path = format!("/v1/counters/{}", "0".repeat(32));
    let calls = async {
        // A wrong token, a viewer, and a caller of the decision API; operators get in.
        for (column, expected) in [(1, 401), (4, 403), (7, 403), (7, 403), (5, 404)] {
            let response = fixture.call(column, "DELETE", &path, "").await;
            assert_eq!(response.head.status.as_u16(), expected, "{response:?}");
        }
    };
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
    let ((), mut lines) = capture_logs(|| runtime.block_on(calls));
    for column in [1, 4, 7] {
        let secret =
            fixture.credentials(column).1.and_then(|header| header.rsplit('_').next()).unwrap();
        assert!(!format!("{lines:?}").contains(secret), "a secret in {lines:?}");
    }
    lines.retain(|line| line["event"] == "auth_failed");
    let events = lines.iter().map(|line| (&line["reason"], &line["number"], &line["suppressed"]));
    let events: Vec<_> = events
        .map(|(reason, number, suppressed)| format!("{reason} {number} {suppressed}"))
        .collect();
    // Of one address the first, the second, the fourth, …
    assert_eq!(events, [r#""unknown" 1 0"#, r#""forbidden" 2 0"#, r#""forbidden" 4 1"#]);
    assert!(lines.iter().all(|line| line["source"] == "192.0.2.7:5"), "{lines:?}");
    let actor = lines[1]["who"].as_str().unwrap();
    assert!(actor.starts_with("token:") && actor.ends_with(":t"), "{actor}");
    let message = lines[1]["message"].as_str().unwrap();
    assert!(message.contains("DELETE /v1/counters/KEY"), "{message}");
}
