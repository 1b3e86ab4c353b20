//! Tests the calls to a service, and how its answers are read.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::future::join_all;
use http::Response;
use tokio::time::advance;

use super::*;
use crate::{AuthRequest, CredentialSource, Denial, Headers, Identity};

fn claims() -> jwt::Settings {
    let mapping = jwt::ClaimMapping {
        user: vec!["id".into(), "header:X-User".into()],
        roles: vec!["header:x-groups".into()],
        ..jwt::ClaimMapping::default()
    };
    jwt::Settings { name: "sessions".into(), mapping, ..jwt::Settings::default() }
}

/// Parses `STATUS|NAME: VALUE|…|BODY`.
fn response(text: &str) -> Response<Bytes> {
    let mut parts = text.split('|');
    let mut response = Response::builder().status(parts.next().unwrap());
    let body = parts.next_back().unwrap().to_owned();
    for (name, value) in parts.filter_map(|line| line.split_once(": ")) {
        response = response.header(name, value);
    }
    response.body(body.into()).unwrap()
}

/// The user and the roles, or the status and the reason, or the kind of failure.
fn read(text: &str, protocol: Protocol, has_credential: bool) -> String {
    match service_answer::read(&response(text), protocol, has_credential, &claims()) {
        Ok(Answer { result: Ok(token), .. }) => {
            let Identity { user, provider, roles, .. } = &*token.identity;
            format!("{}{}", user.as_deref().unwrap_or(provider), roles.concat())
        }
        Ok(Answer { result: Err(error), .. }) => {
            format!("{} {error}", Denial::from(error.clone()).status())
        }
        Err(error) => error.name().to_owned(),
    }
}

#[test]
fn only_a_named_caller_has_a_session() {
    for (text, expected) in [
        (r#"200|{"id": 7}"#, "7"),
        ("204|x-user: ann|x-groups: A, B|x-groups: C|", "annABC"),
        ("202|x-user: ann|Authenticated", "ann"),
        ("200|content-type: text/html|<form>", "response"),
        ("200|content-type: application/json|x-user: ann|{", "response"),
        (r#"200|{"id": "ann", "id": "bob"}"#, "response"),
        ("200|x-user: ann|x-user: bob|", "response"),
        (r#"200|{"header:X-User": "ann"}"#, "401 no_session"),
        (r#"200|{"id": "ann", "active": false}"#, "401 no_session"),
        (r#"200|{"id": "ann", "active": "false"}"#, "401 no_session"),
        (r#"200|{"result": false}"#, "401 no_session"),
        ("200|{}", "401 no_session"),
        ("200|null", "401 no_session"),
        ("204|x-user: |", "401 no_session"),
        ("401|x-user: ann|", "401 service_unauthenticated"),
        ("303|location: /login|", "303 service_unauthenticated"),
        ("403|", "403 service_forbidden"),
        ("302|", "response"),
        ("304|", "status"),
        ("404|", "status"),
        ("429|", "status"),
        (r#"500|{"id": 7}"#, "status"),
    ] {
        assert_eq!(read(text, Protocol::ForwardAuth, true), expected, "{text}");
    }
    let long = format!("302|location: /{}|", "a".repeat(9_000));
    assert_eq!(read(&long, Protocol::ForwardAuth, true), "response");
}

#[test]
fn only_an_empty_answer_allows_without_a_name() {
    for (text, expected) in
        [("204|", "anonymous"), ("200|<form>", "response"), ("200|{}", "401 no_session")]
    {
        assert_eq!(read(text, Protocol::ForwardAuth, false), expected, "{text}");
    }
}

#[test]
fn only_a_true_result_of_opa_allows() {
    for (text, expected) in [
        (r#"200|{"decision_id": "1", "result": true}"#, "anonymous"),
        (r#"200|{"result": {"allow": true, "id": "ann"}}"#, "ann"),
        (r#"200|{"result": false}"#, "403 service_forbidden"),
        ("200|{}", "403 service_forbidden"),
        (r#"200|{"result": {"id": "ann"}}"#, "403 service_forbidden"),
        (r#"200|{"result": {"allow": false, "id": "ann"}}"#, "403 service_forbidden"),
        (r#"200|{"result": "true"}"#, "response"),
        (r#"200|{"result": {"allow": 1}}"#, "response"),
        (r#"200|{"result": false, "result": true}"#, "response"),
        ("200|", "response"),
        ("204|", "status"),
        // It is about Tollgate's own call.
        ("401|", "status"),
    ] {
        assert_eq!(read(text, Protocol::Opa, false), expected, "{text}");
    }
}

#[test]
fn call_has_only_the_listed_parts() {
    let lines = [("cookie", "sid=1; sig=2; other=3"), ("x-tenant", "acme"), ("x-api-key", "k")];
    let request = AuthRequest {
        method: "PUT",
        host: "Shop.Example:8000",
        target: "/a?x=1&k%65y=secret&y",
        headers: Headers::by_line(lines.map(|(name, value)| (name, value.as_bytes())).into()),
        ..AuthRequest::default()
    };
    let named = [SentPart::Header("x-tenant".into()), SentPart::Cookie("sig".into())];
    let sent = [&[SentPart::Method, SentPart::Host, SentPart::Query][..], &named].concat();
    let key = CredentialSource::Query("key".into());
    let mut question = Question::new(&sent, &request, None, &[&key]).unwrap();
    (question.credential, question.path) = (Some("1".into()), Some("/a".into()));
    let text = question.to_text().unwrap();
    let expected = concat!(
        r#"{"credential":"1","method":"PUT","host":"shop.example","path":"/a","query":"x=1&y","#,
        r#""headers":{"x-tenant":"acme"},"cookies":{"sig":"2"}}"#
    );
    assert_eq!(text, expected);
    let settings = ServiceSettings {
        url: "http://accounts/whoami".parse().unwrap(),
        protocol: Protocol::ForwardAuth,
        sources: vec![CredentialSource::Cookie("sid".into())],
        sent,
        pooled_max: 1,
    };
    let call = settings.request(&text, &question).unwrap();
    let lines = call.headers().iter().map(|(name, it)| format!("{name}: {}", it.to_str().unwrap()));
    let expected = [
        "x-tenant: acme",
        "cookie: sid=1; sig=2",
        "accept: application/json, */*;q=0.1",
        "x-forwarded-method: PUT",
        "x-forwarded-host: shop.example",
        "x-forwarded-uri: /a?x=1&y",
    ];
    assert_eq!(Vec::from_iter(lines), expected);
    question.path = Some("a".repeat(TOKEN_BYTES_MAX));
    assert!(question.to_text().is_err());
}

/// Answers with the question, in which `#` becomes the number of the call.
struct Echo(Arc<AtomicU32>);

impl Introspect for Echo {
    fn introspect<'a>(
        &'a self,
        text: &'a str,
        claims: &'a jwt::Settings,
    ) -> BoxFuture<'a, Result<Answer, CallError>> {
        Box::pin(async move {
            let number = self.0.fetch_add(1, Relaxed).to_string();
            tokio::task::yield_now().await;
            let response = response(&text.replace('#', &number));
            service_answer::read(&response, Protocol::ForwardAuth, true, claims)
        })
    }

    fn id(&self) -> u64 {
        0
    }
}

fn introspector() -> (Arc<Introspector>, Arc<AtomicU32>) {
    let settings = Settings {
        claims: claims(),
        prefixes: Vec::new(),
        cache: Duration::from_secs(10),
        timeout: Duration::from_secs(5),
        calls_max: 8,
        inactive_interval: Duration::from_millis(20),
    };
    let calls = Arc::default();
    let echo = Box::new(Echo(Arc::clone(&calls)));
    (Arc::new(Introspector::with_endpoint(settings, Some(echo), Handle::current())), calls)
}

async fn ask(it: &Arc<Introspector>, text: &str, is_trusted: bool) -> Outcome {
    match it.cached(text, Wall::default()) {
        Ok(outcome) => outcome,
        Err(miss) => {
            let miss = if is_trusted { miss.trusted(None) } else { miss };
            it.introspect(text, miss, None, Wall::default()).await
        }
    }
}

#[tokio::test(start_paused = true)]
async fn answer_can_only_shorten_the_cache() {
    for (text, seconds) in [
        ("204|x-user: ann|", 10),
        ("204|x-user: ann|cache-control: private, max-age=3600|", 10),
        ("204|x-user: ann|cache-control: max-age=3|", 3),
        ("204|x-user: ann|cache-control: no-store|", 0),
        ("403|", 5),
        ("403|set-cookie: a=1|", 0),
        ("302|location: /login|", 0),
    ] {
        let (it, _) = introspector();
        ask(&it, text, false).await.unwrap().ok();
        for elapsed in 0..12 {
            let is_cached = it.cached(text, Wall::default()).is_ok();
            assert_eq!(is_cached, elapsed < seconds, "{text} after {elapsed} s");
            advance(Duration::from_secs(1)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_share_no_cookie() {
    for (text, expected) in [("302|location: /#|", 1), ("302|location: /|set-cookie: a=#|", 20)] {
        let (it, calls) = introspector();
        let outcomes = join_all((0..20).map(|_| ask(&it, text, false))).await;
        let errors = outcomes.into_iter().map(|it| format!("{:?}", it.unwrap().unwrap_err()));
        assert_eq!(std::collections::BTreeSet::from_iter(errors).len(), expected, "{text}");
        assert_eq!(calls.load(Relaxed) as usize, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_request_that_calls_gets_a_renewed_session() {
    let text = "204|x-user: ann|set-cookie: a=1|set-cookie: b=2|";
    let (it, calls) = introspector();
    let mut outcomes = join_all((0..3).map(|_| ask(&it, text, false))).await;
    outcomes.push(ask(&it, text, false).await);
    let cookies = outcomes.into_iter().map(|it| it.unwrap().unwrap().cookies.clone().into_lines());
    assert_eq!(Vec::from_iter(cookies), [vec!["a=1", "b=2"], vec![], vec![], vec![]]);
    assert_eq!(calls.load(Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn flood_spares_known_callers() {
    let (it, calls) = introspector();
    for number in 0..500 {
        ask(&it, &format!("401|{number}"), false).await.ok();
    }
    assert_eq!(calls.load(Relaxed), 50);
    assert!(ask(&it, "204|x-user: new|", false).await.is_err());
    assert!(ask(&it, "204|x-user: known|", true).await.unwrap().is_ok());
}
