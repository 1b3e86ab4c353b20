//! Tests the warnings and refusals when API keys are created, updated or imported.

use tollgate_auth::{ClientStore as _, KeyStatus};
use tollgate_proto::v1::{
    ApiKey, ListApiKeysResponse, ListUnusedApiKeysRequest, SetApiKeyNetworksRequest,
    UpdateApiKeyLabelsRequest, UpdateApiKeyRequest,
};
use tollgate_registry::access::Caller;
use tollgate_service::authorize::{SharedAuthState, testing};

use crate::fixture::Fixture;
use crate::grpc::tests::{OPERATOR, call, run};

#[test]
fn unknown_tier_fails_with_suggestion() {
    let fixture = Fixture::new();
    let key = format!("/v1/keys/{}", fixture.key());
    run(async {
        for (tier, fails) in [("Gold", true), ("gold", false), ("", false)] {
            let change = format!(r#"{{"tier": "{tier}"}}"#);
            let of = format!(r#"{{"client": "acme", "tier": "{tier}"}}"#);
            let import = format!(r#"{{"keys": [{{"key": "sk-elsewhere{tier}", "of": {of}}}]}}"#);
            for (method, path, body) in [
                ("POST", "/v1/keys", &of),
                ("POST", "/v1/keys/import", &import),
                ("PATCH", &key, &change),
                ("PUT", "/v1/clients/bolt", &change),
            ] {
                let response = fixture.call(OPERATOR, method, path, body).await;
                let text = String::from_utf8_lossy(&response.body);
                assert_eq!(response.head.status, if fails { 400 } else { 200 }, "{text}");
                assert_eq!(text.contains("`gold`"), fails, "{text}");
            }
        }
    });
}

#[test]
fn deleted_client_stays_locked_out() {
    let fixture = Fixture::new();
    let id = fixture.key();
    let is_denied = || fixture.registry.client("acme").is_some_and(|it| it.is_suspended);
    run(async {
        let status = async |method, path, body| {
            fixture.call(OPERATOR, method, path, body).await.head.status.as_u16()
        };
        assert_eq!(status("PUT", "/v1/clients/acme", r#"{"tier": "gold"}"#).await, 200);
        assert_eq!(status("DELETE", "/v1/clients/acme", "").await, 200);
        assert!(is_denied());
        assert_eq!(status("GET", "/v1/clients/acme", "").await, 404);
        assert_eq!(status("PATCH", "/v1/clients/acme", r#"{"status": "active"}"#).await, 404);
        assert_eq!(status("POST", "/v1/keys", r#"{"client": "acme"}"#).await, 409);
        assert_eq!(status("PUT", "/v1/clients/acme", r#"{"providers": ["key"]}"#).await, 400);
        assert_eq!(status("PUT", "/v1/clients/acme", "{}").await, 200);
    });
    assert!(!is_denied());
    assert_eq!(fixture.registry.get_key(&id).unwrap().status, KeyStatus::Revoked);
}

#[test]
fn key_needs_a_record_that_accepts_keys() {
    let fixture = Fixture::new();
    let file = "providers: {keys: {api_key: {}}, mesh: {certificate: {trust: [a.example]}}}";
    testing::load(&fixture.decider, &SharedAuthState::none(), file);
    let status =
        |method, path, body| fixture.respond(&Caller::owner(0), method, path, "", body).status();
    for (record, expected) in
        [(r#"{"providers": ["mesh"]}"#, 409), (r#"{"providers": ["mesh", "keys"]}"#, 200)]
    {
        assert_eq!(status("PUT", "/v1/clients/web", record), 200);
        assert_eq!(status("POST", "/v1/keys", r#"{"client": "web"}"#), expected, "{record}");
    }
}

#[test]
fn import_refuses_another_clients_key() {
    let fixture = Fixture::new();
    let import = |keys: &[(&str, &str)]| {
        let key = |(key, client): (&str, &str)| {
            format!(r#"{{"key": "{key}", "of": {{"client": "{client}"}}}}"#)
        };
        let keys: Vec<_> = keys.iter().copied().map(key).collect();
        format!(r#"{{"keys": [{}]}}"#, keys.join(", "))
    };
    run(async {
        for (keys, status) in [
            (&[("sk-elsewhere", "acme")][..], 200),
            (&[("sk-elsewhere", "acme"), ("sk-other", "beta")][..], 200),
            (&[("sk-third", "beta"), ("sk-elsewhere", "beta")][..], 409),
        ] {
            let response = fixture.call(OPERATOR, "POST", "/v1/keys/import", &import(keys)).await;
            let text = String::from_utf8_lossy(&response.body);
            assert_eq!(response.head.status, status, "{text}");
            let is_reported = text.contains("keys[1]: ") && text.contains("`acme`");
            assert_eq!(is_reported, status == 409, "{text}");
        }
        assert_eq!(fixture.registry.key_count(), 2);
    });
}

#[test]
fn placeholder_import_needs_opt_in() {
    let fixture = Fixture::new();
    let import = |more: &str| {
        let good = r#"{"key": "sk-made-elsewhere", "of": {"client": "a"}}"#;
        let bad = r#"{"key": "$BACKEND_API_KEY", "of": {"client": "a"}}"#;
        format!(r#"{{"keys": [{good}, {bad}]{more}}}"#)
    };
    run(async {
        let refused = fixture.call(OPERATOR, "POST", "/v1/keys/import", &import("")).await;
        let text = String::from_utf8_lossy(&refused.body);
        assert_eq!(refused.head.status, 400);
        assert!(text.contains("keys[1]: `key`") && text.contains("$BACKEND_API_KEY"), "{text}");
        assert_eq!(fixture.registry.key_count(), 0, "all or none");
        let nobody = r#", {"key": "sk-of-nobody", "of": {}}]"#;
        let more = import("").replace(']', nobody);
        let refused = fixture.call(OPERATOR, "POST", "/v1/keys/import", &more).await;
        let text = String::from_utf8_lossy(&refused.body);
        assert!(text.contains("keys[1]: `key`") && text.contains("keys[2]: `client`"), "{text}");
        let allowed = import(r#", "allow_placeholders": true"#);
        let taken = fixture.call(OPERATOR, "POST", "/v1/keys/import", &allowed).await;
        assert_eq!(taken.head.status, 200);
        assert_eq!(fixture.registry.key_count(), 2);
    });
}

#[test]
fn repeat_may_spell_a_quota_differently() {
    let fixture = Fixture::new();
    let file = "limits: {plan: {rate: 1/m, by: [client]}}
providers: {keys: {api_key: {}}}
routes: [{id: a, auth: keys, limits: [plan]}]";
    testing::load(&fixture.decider, &SharedAuthState::none(), file);
    for (quota, status) in [("many", 400), ("5/m", 200), ("5/60s", 200), ("6/m", 409)] {
        let body = serde_json::json!({
            "client": "acme", "limits": {"plan": quota}, "idempotency_key": "k".repeat(32),
        });
        let response =
            fixture.respond(&Caller::owner(0), "POST", "/v1/keys", "", &body.to_string());
        assert_eq!(response.status(), status, "{response:?}");
        assert_eq!(response.headers().contains_key("cache-control"), status == 200);
    }
    assert_eq!(fixture.registry.key_count(), 1);
}

#[test]
fn invalid_labels_and_networks_are_refused() {
    use serde_json::{Value, json};

    let fixture = Fixture::new();
    let labels = |names: std::ops::Range<u8>| -> Value {
        names.map(|name| (name.to_string(), "v".repeat(250))).collect()
    };
    let status = |method, path: &str, body: Value| {
        fixture.respond(&Caller::owner(0), method, path, "", &body.to_string()).status()
    };
    for (field, value, expected) in [
        ("allow_from", json!([""]), 400),
        ("allow_from", json!(["10.0.0.0/33"]), 400),
        ("allow_from", json!(vec!["10.0.0.1"; 33]), 400),
        ("labels", json!({"a b": "c"}), 400),
        ("labels", labels(0..5), 400),
        ("labels", labels(0..4), 200),
    ] {
        let body = json!({"client": "acme", field: value});
        assert_eq!(status("POST", "/v1/keys", body), expected, "{field}: {value}");
    }
    let (keys, _) = fixture.registry.list_keys(None, 9, |_| true);
    let path = format!("/v1/keys/{}", keys[0].id);
    assert_eq!(status("PATCH", &path, json!({"labels": labels(4..5)})), 400);
    assert_eq!(status("PATCH", &path, json!({"labels": {"0": null, "4": "v".repeat(250)}})), 200);
    // A repeat with other networks must not return a key that lacks them.
    for (networks, expected) in [(json!([]), 200), (json!(["10.0.0.1"]), 409)] {
        let body =
            json!({"client": "a", "allow_from": networks, "idempotency_key": "k".repeat(32)});
        assert_eq!(status("POST", "/v1/keys", body), expected);
    }
}

#[test]
fn grpc_changes_labels_and_networks_separately() {
    let fixture = Fixture::new();
    let id = fixture.key();
    let labels = async |value: &str| -> ApiKey {
        let (id, labels) = (id.clone(), [("env".into(), value.into())].into());
        let message = UpdateApiKeyLabelsRequest { id, labels, dry_run: false };
        call(&fixture, OPERATOR, "UpdateApiKeyLabels", &message).await.unwrap()
    };
    let networks = async |allow_from: Vec<String>| -> ApiKey {
        let message = SetApiKeyNetworksRequest { id: id.clone(), allow_from, dry_run: false };
        call(&fixture, OPERATOR, "SetApiKeyNetworks", &message).await.unwrap()
    };
    run(async {
        assert!(labels("ci").await.never_used);
        assert_eq!(networks(vec!["10.0.0.0/8".into()]).await.labels["env"], "ci");
        let message =
            UpdateApiKeyRequest { id: id.clone(), name: Some("a".into()), ..Default::default() };
        let key: ApiKey = call(&fixture, OPERATOR, "UpdateApiKey", &message).await.unwrap();
        assert_eq!((key.labels.len(), key.allow_from.len()), (1, 1));
        let key = labels("").await;
        assert_eq!((key.labels.len(), key.allow_from.len()), (0, 1));
        assert!(networks(Vec::new()).await.allow_from.is_empty());
    });
}

#[test]
fn grpc_lists_no_unused_keys_without_a_time() {
    let (fixture, message) = (Fixture::new(), ListUnusedApiKeysRequest::default());
    let listed = call::<ListApiKeysResponse>(&fixture, OPERATOR, "ListUnusedApiKeys", &message);
    assert_eq!(run(listed).unwrap_err().code(), tonic::Code::InvalidArgument);
}
