//! Tests of parsing and encoding, on declared operations.

use serde_json::{Value, json};

use super::{Operation, Role};
use crate::op;

fn error<O: Operation>(query: &str, body: &str) -> String {
    O::parse("", query, body.as_bytes()).err().expect(query).0
}

fn sent(operation: &impl Operation) -> Value {
    serde_json::from_str(&operation.to_request().unwrap().body).unwrap()
}

#[test]
fn encoded_value_round_trips() {
    let value = Some("d user=a&b%+ä\n/…".to_owned());
    let find = op::FindCounters {
        domain: None,
        contains: value.clone(),
        over: true,
        after: None,
        limit: 7,
    };
    let target = find.to_request().unwrap().target();
    let read =
        op::FindCounters::parse("", target.strip_prefix("/v1/counters?").unwrap(), b"").unwrap();
    assert_eq!((read.contains, read.over, read.limit), (value, true, 7));
    let read = op::FindCounters::parse("", "&contains=b+c&&limit=&domain", b"").unwrap();
    assert_eq!((read.contains.as_deref(), read.limit, read.domain), (Some("b c"), 100, None));
    assert_eq!(op::ShowClient::parse("a+b%2Fc", "", b"").unwrap().name, "a+b/c");
    assert!(op::ShowClient::parse("%ff", "", b"").is_err());
}

#[test]
fn invalid_queries_are_refused() {
    for value in ["1&domain=2", "&domain=", "%", "%4", "%zz", "%+1", "%-0", "%aä", "%ff"] {
        error::<op::FindCounters>(&format!("domain={value}"), "");
    }
    for query in ["x=1", "=", "limit=0", "limit=20001", "over=yes"] {
        error::<op::FindCounters>(query, "");
    }
    error::<op::ShowKey>("id=1", "");
    error::<op::SetClock>("dry_run", "");
    error::<op::SetClock>("dry_run=", "");
    assert!(
        error::<op::ListKeys>("status=x", "").contains("be `active`, `suspended` or `revoked`")
    );
    let long = format!("rows=1&limit={}", "x".repeat(257));
    assert!(error::<op::Activity>(&long, "").ends_with(" 257"));
}

#[test]
fn body_errors_list_fields_without_secrets() {
    for body in [r#"{"keys": "sk-secret"}"#, r#""sk-secret""#, "[[]]", "{", "", r#"{"x": 1}"#] {
        let message = error::<op::ImportKeys>("", body);
        assert_eq!(message.matches("`allow_placeholders`").count(), 1, "{message}");
        assert!(!message.contains("sk-secret"), "{message}");
    }
    for body in ["{}", r#"{"add": "a", "remove": "b"}"#] {
        let message = error::<op::ChangeCluster>("", body);
        assert!(message.contains("one field") && message.contains("`transfer`"), "{message}");
    }
    error::<op::SetClock>("", r#"{"to": 1}"#);
}

/// The previous release rejects names added since, and null would remove a client's setting.
#[test]
fn unset_values_are_not_sent() {
    let reset = op::ResetCounter { key: "a/b".to_owned(), release: false, dry_run: false };
    assert_eq!(reset.to_request().unwrap().target(), "/v1/counters/a%2Fb");
    let import = op::ImportKeys::parse("", "", br#"{"keys": [{"key": "k", "of": {}}]}"#).unwrap();
    let rotation = op::RotateKey::parse("", "", b"").unwrap();
    let both = json!([sent(&import), sent(&rotation)]).to_string();
    assert!(!both.contains("idempotency_key") && !both.contains("allow_placeholders"), "{both}");
    let change = sent(&op::ChangeClient::parse("", "", b"").unwrap());
    assert_eq!((change.get("tier"), change.get("billing_day")), (None, None));
    let token = sent(&op::CreateToken::parse("", "", br#"{"name": "n"}"#).unwrap());
    assert_eq!(token.get("expires_seconds"), None);
}

#[test]
fn endpoints_unique_and_viewers_read_only() {
    for endpoint in op::endpoints() {
        let same =
            op::endpoints().filter(|it| (it.method, it.path) == (endpoint.method, endpoint.path));
        assert_eq!(same.count(), 1, "{endpoint:?}");
        let is_read = endpoint.method == "GET" || endpoint.path.starts_with("/v1/explain");
        assert_eq!(endpoint.role == Role::Viewer, is_read, "{endpoint:?}");
    }
}

#[test]
fn parameters_match_paths_and_are_described() {
    for endpoint in op::endpoints() {
        let in_path = endpoint.params.iter().filter(|param| param.is_in_path);
        let segments = endpoint.path.split('/').filter(|it| it.contains(char::is_uppercase));
        assert!(in_path.map(|param| param.name.to_uppercase()).eq(segments), "{endpoint:?}");
        assert!(endpoint.params.iter().all(|param| param.about.ends_with('.')), "{endpoint:?}");
    }
}
