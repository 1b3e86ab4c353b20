//! Tests that calls warn of names that refer to nothing, and of times in the wrong unit.

use serde_json::{Value, json};
use tollgate_admin_api::op;
use tollgate_proto::v1::{Revocation, RevokeTokensRequest};
use tollgate_service::authorize::{SharedAuthState, testing};

use crate::explain::request;
use crate::fixture::Fixture;
use crate::fixture::direct::{handle, with_query};
use crate::grpc::tests::{OPERATOR, call, run};

const FILE: &str = "
limits: {plan: {by: [client], limit: 10, window: 1h}, spiky: {by: [client], rate: 9/h, burst: 2}}
tiers: {gold: {plan: 100/h}}
providers:
  one: {jwt: {issuer: 'https://idp.example.com/', audiences: [api], algorithms: [EdDSA], keys: {inline: KEYS}}}
  many: {jwt: {issuer: 'https://t.example.com/{tenantid}', tenants: [], audiences: [api], algorithms: [EdDSA], keys: {inline: KEYS}}}
";

const KEYS: &str = r#"'{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}'"#;

fn fixture() -> Fixture {
    let fixture = Fixture::new();
    testing::load(&fixture.decider, &SharedAuthState::none(), &FILE.replace("KEYS", KEYS));
    fixture
}

/// The warnings of a successful call, joined. Without a body it is a `GET`.
fn warnings(fixture: &Fixture, path: &str, body: &Value) -> String {
    let (method, body) =
        if body.is_null() { ("GET", String::new()) } else { ("POST", body.to_string()) };
    let mut response = Value::Null;
    run(async {
        let answer = fixture.call(OPERATOR, method, path, &body).await;
        response = serde_json::from_slice(&answer.body).unwrap();
        assert_eq!(answer.head.status, 200, "{response}");
    });
    let all = response.get("issued").unwrap_or(&response)["warnings"].as_array();
    all.into_iter().flatten().filter_map(Value::as_str).collect()
}

#[test]
fn unknown_names_in_filters_warn() {
    let fixture = fixture();
    for (path, known, unknown) in [
        ("/v1/limits?domain=", "tollgate", "tolgate"),
        ("/v1/limits?path=", "tollgate.limit_plan.client", "plan"),
        ("/v1/counters?domain=", "tollgate", "shop"),
        ("/v1/usage?client=a&tier=", "gold", "Gold"),
        ("/v1/usage?tier=", "gold", "silver"),
        ("/v1/activity?limit=", "plan", "plna"),
        ("/v1/revocations?issuer=", "https://idp.example.com/", "https://idp.example.com"),
    ] {
        let warnings = |name| warnings(&fixture, &format!("{path}{name}"), &Value::Null);
        assert_eq!(warnings(known), "", "{path}");
        assert!(warnings(unknown).contains(&format!("`{unknown}`")), "{path}");
    }
}

#[test]
fn write_for_unknown_issuer_fails() {
    let fixture = fixture();
    for (issuer, expected) in [
        ("https://idp.example.com/", ""),
        ("https://t.example.com/acme", ""),
        ("https://idp.example.com", "`https://idp.example.com/`"),
        ("https://t.example.com/{tenantid}", "placeholder"),
        ("none", "`none`"),
    ] {
        let revocation = json!({"issuer": issuer, "user": "ann"});
        let block = json!({"issuer": issuer, "user": "ann", "reason": "r"});
        run(async {
            for (path, body) in [("/v1/revocations", revocation), ("/v1/blocks", block)] {
                let answer = fixture.call(OPERATOR, "POST", path, &body.to_string()).await;
                let text = String::from_utf8_lossy(&answer.body);
                assert_eq!(answer.head.status.is_success(), expected.is_empty(), "{text}");
                assert!(text.contains(expected), "{text}");
            }
            let (issuer, token) = (issuer.to_owned(), "t".to_owned());
            let message = RevokeTokensRequest { issuer, token, ..Default::default() };
            let made: Result<Revocation, _> =
                call(&fixture, OPERATOR, "RevokeTokens", &message).await;
            assert_eq!(made.is_ok(), expected.is_empty());
        });
    }
}

#[test]
fn times_in_milliseconds_warn() {
    let (fixture, now, month) = (Fixture::new(), 1_700_000_000_u64, 30 * 86_400);
    let revocation = json!({"issuer": "i", "user": "ann"});
    let import = json!({"keys": [{"key": "sk-made-elsewhere", "of": {"client": "a"}}]});
    for (path, mut body, at, field, seconds) in [
        ("revocations", revocation.clone(), "", "issued_before", now),
        ("revocations", revocation, "", "expires_seconds", month),
        ("keys", json!({"client": "a"}), "", "expires_seconds", month),
        ("keys/import", import, "/keys/0/of", "expires_seconds", month),
    ] {
        for (value, warns) in [(seconds, false), (seconds * 1_000, true)] {
            body.pointer_mut(at).unwrap()[field] = value.into();
            let text = warnings(&fixture, &format!("/v1/{path}?dry_run=true"), &body);
            assert_eq!(text.contains(&format!("`{field}`")), warns, "{path} {field}: {text}");
        }
    }
}

#[test]
fn import_names_the_keys_it_skips() {
    let fixture = Fixture::new();
    let key = |tier: &str| json!({"key": "sk-made-elsewhere", "of": {"client": "a", "tier": tier}});
    let import = |keys: &[Value]| warnings(&fixture, "/v1/keys/import", &json!({"keys": keys}));
    let repeated = import(&[key("free"), key("gold")]);
    assert!(repeated.starts_with("keys[1]: ") && repeated.ends_with(" 0"), "{repeated}");
    assert_eq!(import(&[key("free")]), "");
    let (stored, _) = fixture.registry.list_keys(None, 1, |_| true);
    assert!(import(&[key("gold")]).contains(&*stored[0].id));
}

#[test]
fn rate_for_removed_limit_warns() {
    let fixture = fixture();
    let key = json!({"client": "a", "limits": {"plan": "5/h"}});
    assert_eq!(warnings(&fixture, "/v1/keys", &key), "");
    testing::load(&fixture.decider, &SharedAuthState::none(), "limits: {}");
    let listed = handle(fixture.api.keys(), with_query::<op::ListKeys>("")).unwrap();
    assert!(listed.keys[0].warnings.concat().contains("`plan`"), "{listed:?}");
}

#[test]
fn rate_that_keeps_a_burst_warns() {
    let key = json!({"client": "a", "limits": {"spiky": "500/h"}});
    let text = warnings(&fixture(), "/v1/keys", &key);
    assert!(text.contains("`spiky`") && text.contains(" 2"), "{text}");
}

#[test]
fn explain_names_unknown_tier_and_limit() {
    let caller = json!({"client": "a", "tier": "Gold", "limits": {"nope": "1/m"}});
    let input = json!({"url": "http://a/", "caller": caller}).to_string();
    let fixture = fixture();
    run(async {
        let explained =
            request::explain(&fixture.decider, serde_json::from_str(&input).unwrap()).await;
        let notes = explained.unwrap().omissions.concat();
        assert!(notes.contains("`Gold`") && notes.contains("`nope`"), "{notes}");
    });
}

#[test]
fn explain_names_a_missing_address() {
    let fixture = Fixture::new();
    let file = "limits: {a: {by: [ip], rate: 1/h}}\nroutes: [{id: a, auth: none, limits: [a]}]";
    testing::load(&fixture.decider, &SharedAuthState::none(), file);
    run(async {
        let explained = request::explain(
            &fixture.decider,
            serde_json::from_str(r#"{"url": "http://a/"}"#).unwrap(),
        )
        .await;
        assert!(explained.unwrap().omissions.concat().contains("--client-ip"));
    });
}
