//! Tests the cache, the throttle and the validation of responses, on a paused clock.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::advance;

use super::response::Response;
use super::*;

const NOW: Wall = Wall::from_nanos(1_000_000_000_000);

/// Calls the tokens active that start with `ok`, and fails for those that start with `fail`.
struct FakeIssuer(Arc<AtomicU32>);

impl Introspect for FakeIssuer {
    fn introspect<'a>(
        &'a self,
        token: &'a str,
        claims: &'a jwt::Settings,
    ) -> BoxFuture<'a, Result<Answer, CallError>> {
        Box::pin(async move {
            self.0.fetch_add(1, Relaxed);
            tokio::task::yield_now().await;
            let members = json!({"active": token.starts_with("ok"), "aud": "api", "exp": 1_060});
            let answer = response(&members).into_answer(claims);
            if token.starts_with("fail") { Err(CallError::Timeout) } else { Ok(answer) }
        })
    }

    fn id(&self) -> u64 {
        0
    }
}

fn response(members: &Value) -> Response {
    Response { claims: members.as_object().unwrap().clone(), bytes: 100 }
}

fn claims() -> jwt::Settings {
    jwt::Settings {
        issuer: "https://idp".into(),
        audiences: vec!["api".into()],
        required: vec!["aud".into()],
        max_lifetime: None,
        ..jwt::Settings::default()
    }
}

fn introspector() -> (Arc<Introspector>, Arc<AtomicU32>) {
    let settings = Settings {
        claims: claims(),
        prefixes: Vec::new(),
        cache: Duration::from_secs(30),
        timeout: Duration::from_secs(5),
        calls_max: 8,
        inactive_interval: Duration::from_millis(100),
    };
    let calls = Arc::default();
    let issuer = Box::new(FakeIssuer(Arc::clone(&calls)));
    (Arc::new(Introspector::with_endpoint(settings, Some(issuer), Handle::current())), calls)
}

/// `active`, or the reason of the refusal.
async fn check(it: &Arc<Introspector>, token: &str, address: u8, now: Wall) -> String {
    let outcome = match it.cached(token, now) {
        Ok(outcome) => outcome,
        Err(miss) => it.introspect(token, miss, Some([10, 0, 0, address].into()), now).await,
    };
    match outcome {
        Ok(result) => result.map_or_else(|error| error.to_string(), |_| "active".to_owned()),
        Err(unavailable) => unavailable.to_string(),
    }
}

#[tokio::test(start_paused = true)]
async fn cache_ends_by_time_or_expiry() {
    let (it, calls) = introspector();
    let results = join_all((0..100).map(|_| check(&it, "ok", 1, NOW))).await;
    assert!(results.iter().all(|result| result == "active"));
    advance(Duration::from_secs(29)).await;
    check(&it, "ok", 1, NOW).await;
    assert_eq!(calls.load(Relaxed), 1);
    advance(Duration::from_secs(1)).await;
    check(&it, "ok", 1, NOW).await;
    assert_eq!(calls.load(Relaxed), 2);
    check(&it, "ok", 1, NOW.plus(Duration::from_secs(60))).await;
    assert_eq!(calls.load(Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn one_address_leaves_calls_and_places() {
    let (it, calls) = introspector();
    let mut throttled = 0;
    for number in 0..PENDING_MAX {
        let result = check(&it, &format!("ok-{number}"), 1, NOW).now_or_never();
        throttled += usize::from(result.is_some_and(|it| it == "introspection_throttled"));
    }
    assert_eq!(throttled, PENDING_MAX / 8);
    assert_eq!(check(&it, "ok", 2, NOW).await, "active");
    assert!(calls.load(Relaxed) < 50, "{calls:?} calls came first");
}

#[tokio::test(start_paused = true)]
async fn failures_are_never_cached() {
    let (it, calls) = introspector();
    for _ in 0..2 {
        assert_eq!(check(&it, "fail", 1, NOW).await, "introspection_failed");
        assert_eq!(check(&it, "bad", 1, NOW).await, "inactive_token");
    }
    assert_eq!(calls.load(Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn cancelled_request_fails_no_other() {
    let (it, calls) = introspector();
    assert!(check(&it, "ok", 1, NOW).now_or_never().is_none());
    assert_eq!(check(&it, "ok", 2, NOW).await, "active");
    assert_eq!(calls.load(Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn flood_spares_issuer_and_other_clients() {
    let (it, calls) = introspector();
    check(&it, "ok-known", 1, NOW).await;
    advance(Duration::from_secs(31)).await;
    let random: Vec<_> = (0..2_000).map(|number| format!("random{number}")).collect();
    join_all(random.iter().map(|token| check(&it, token, 1, NOW))).await;
    assert!(calls.load(Relaxed) <= 1 + 10 + 8, "{calls:?}");
    assert_eq!(check(&it, "ok-new", 1, NOW).await, "introspection_throttled");
    assert_eq!(check(&it, "ok-known", 1, NOW).await, "active");
    assert_eq!(check(&it, "ok-new", 2, NOW).await, "active");
    // Many addresses spend the reserve too.
    join_all((3..=255).zip(&random[1_000..]).map(|(from, token)| check(&it, token, from, NOW)))
        .await;
    assert!(calls.load(Relaxed) <= 3 + 2 * (10 + 8), "{calls:?}");
    advance(Duration::from_secs(3)).await;
    assert_eq!(check(&it, "ok-later", 1, NOW).await, "active");
}

#[test]
fn only_our_access_tokens_are_accepted() {
    for (members, expected) in [
        (json!({"token_type": "bearer", "sub": null, "exp": null}), None),
        (json!({"sub": 42, "jti": 7}), None),
        (json!({"active": "true"}), Some("inactive_token")),
        (json!({"token_type": "ID"}), Some("not_access_token")),
        (json!({"token_type": "Bearer", "token_use": "refresh_token"}), Some("not_access_token")),
        (json!({"token_type": "DPoP"}), Some("unsupported_binding")),
        (json!({"cnf": {"jkt": "x"}}), Some("unsupported_binding")),
        (json!({"iss": "https://other"}), Some("other_issuer")),
        (json!({"aud": ["other"]}), Some("audience")),
        (json!({"aud": null}), Some("missing_claim")),
    ] {
        let mut all = response(&json!({"active": true, "aud": "api"}));
        all.claims.extend(response(&members).claims);
        let error = ActiveToken::new(all, &claims()).err().map(|error| error.to_string());
        assert_eq!(error.as_deref(), expected, "{members}");
    }
}

#[test]
fn clients_alone_accept_no_audience() {
    let (audiences, clients) = (Default::default(), ["app".into()].into());
    let required = Default::default();
    let settings =
        jwt::Settings { audiences, clients, required, is_type_required: false, ..claims() };
    for (kind, audience, is_accepted) in [
        (json!("Bearer"), json!(null), true),
        (json!("Bearer"), json!("api"), false),
        (json!("Bearer"), json!(["app", "api"]), false),
        (json!("Bearer"), json!(["app"]), false),
        (json!("Bearer"), json!("app"), false),
        (json!(null), json!(["app", "api"]), false),
    ] {
        let all = json!({"active": true, "aud": audience, "client_id": "app", "token_type": kind});
        assert_eq!(ActiveToken::new(response(&all), &settings).is_ok(), is_accepted, "{all}");
    }
}

async fn is_revoked(it: &Arc<Introspector>, text: &str, now: Wall) -> bool {
    let members = json!({"active": true, "aud": "api", "exp": 1_060});
    let admitted = ActiveToken::new(response(&members), &claims()).unwrap();
    it.is_revoked(text, admitted.identity.token().unwrap(), now).await
}

#[tokio::test(start_paused = true)]
async fn open_requests_share_one_call_per_interval() {
    let (it, calls) = introspector();
    check(&it, "ok", 1, NOW).await;
    for (seconds, expected) in [(14, 1), (1, 2), (14, 2), (1, 3)] {
        advance(Duration::from_secs(seconds)).await;
        assert_eq!(join_all((0..9).map(|_| is_revoked(&it, "ok", NOW))).await, [false; 9]);
        assert_eq!(calls.load(Relaxed), expected);
    }
    // The last chance to learn of a revocation.
    advance(Duration::from_secs(4)).await;
    is_revoked(&it, "ok", NOW.plus(Duration::from_secs(55))).await;
    assert_eq!(calls.load(Relaxed), 4);
}

#[tokio::test(start_paused = true)]
async fn outage_and_expiry_revoke_nothing() {
    let (it, calls) = introspector();
    assert!(!is_revoked(&it, "bad", NOW.plus(Duration::from_secs(58))).await);
    for _ in 0..2 {
        assert!(!is_revoked(&it, "fail", NOW).await);
        assert!(is_revoked(&it, "bad", NOW).await);
    }
    assert_eq!(calls.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn made_up_proofs_are_throttled() {
    let (it, calls) = introspector();
    check(&it, "ok", 1, NOW).await;
    advance(Duration::from_secs(15)).await;
    for number in 0..100 {
        is_revoked(&it, &format!("bad{number}"), NOW).await;
    }
    assert_eq!(calls.load(Relaxed), 11);
    is_revoked(&it, "ok", NOW).await;
    assert_eq!(calls.load(Relaxed), 12);
}
