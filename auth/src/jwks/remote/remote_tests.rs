//! Tests key rotation, outages, bad responses and refetch throttling, in virtual time.

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::super::testing::jwks;
use super::super::{FetchRequest, FetchResponse, Freshness};
use super::*;
use crate::reasons;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

/// A scriptable fake identity provider.
#[derive(Clone)]
struct Idp(Arc<Mutex<IdpState>>);

#[derive(Default)]
struct IdpState {
    /// `None` is status 500.
    body: Option<String>,
    etag: Option<Box<str>>,
    /// Sent with a document, but not with 304.
    freshness: Freshness,
    delay: Duration,
    /// Time, URL and entity tag of each fetch.
    fetches: Vec<(Instant, String, Option<String>)>,
}

impl Idp {
    fn new(body: String) -> Self {
        Self(Arc::new(Mutex::new(IdpState { body: Some(body), ..IdpState::default() })))
    }

    fn serve(&self, body: Option<String>) {
        self.0.lock().body = body;
    }

    fn set_max_age(&self, seconds: u32) {
        let line = (http::header::CACHE_CONTROL, format!("max-age={seconds}").parse().unwrap());
        self.0.lock().freshness = Freshness::from_headers(&[line].into_iter().collect());
    }

    fn fetches(&self) -> usize {
        self.0.lock().fetches.len()
    }

    /// A source backed by this provider, after its first fetch.
    async fn remote(&self) -> RemoteKeys {
        let source =
            JwksLocation::url("https://idp.test/keys", &"https://idp.test".into()).unwrap();
        let (remote, refresh) = RemoteKeys::new(Settings::new("idp".into(), source), self.clone());
        assert!(remote.current().is_err(), "nothing was fetched yet");
        tokio::spawn(refresh.run());
        remote.first_attempt().await;
        remote
    }
}

impl Fetch for Idp {
    fn get<'a>(
        &'a self,
        request: FetchRequest<'a>,
    ) -> BoxFuture<'a, Result<FetchResponse, FetchError>> {
        let mut state = self.0.lock();
        state.fetches.push((clock::now(), request.url.to_string(), request.etag.map(Into::into)));
        let is_same = state.etag.is_some() && state.etag.as_deref() == request.etag;
        let response = state.body.as_ref().map(|body| FetchResponse {
            body: (!is_same).then(|| Bytes::from(body.clone())),
            etag: state.etag.clone(),
            freshness: if is_same { Freshness::default() } else { state.freshness.clone() },
        });
        let delay = state.delay;
        async move {
            sleep(delay).await; // tidy: virtual time
            response.ok_or(FetchError::Status(500))
        }
        .boxed()
    }
}

async fn advance(time: Duration) {
    sleep(time).await; // tidy: virtual time
}

/// J17.
#[tokio::test(start_paused = true)]
async fn unknown_kid_refetches_are_throttled() {
    let idp = Idp::new(jwks(&["a"]));
    let remote = idp.remote().await;
    for number in 0..10_000 {
        let keys = remote.refresh_for_kid(&format!("invented-{number}")).await.unwrap();
        assert!(keys.has_kid("a"));
        advance(Duration::from_millis(10)).await;
    }
    let fetches = idp.0.lock().fetches.clone();
    assert!((9..=11).contains(&fetches.len()), "{} questions in 100 s", fetches.len());
    assert!(fetches.windows(2).all(|two| two[1].0 - two[0].0 >= 10 * SECOND));

    advance(11 * SECOND).await;
    idp.0.lock().delay = Duration::from_millis(20);
    let names: Vec<_> = (0..10_000).map(|number| format!("at-once-{number}")).collect();
    join_all(names.iter().map(|name| remote.refresh_for_kid(name))).await;
    assert_eq!(idp.fetches(), fetches.len() + 1, "all share one question");
}

#[tokio::test(start_paused = true)]
async fn unknown_kid_is_negatively_cached() {
    let idp = Idp::new(jwks(&["a"]));
    let remote = idp.remote().await;
    for (seconds, fetches) in [(11, 2), (11, 2), (11, 2), (11, 3)] {
        advance(seconds * SECOND).await;
        remote.refresh_for_kid("old").await.unwrap();
        assert_eq!(idp.fetches(), fetches);
    }
    advance(11 * SECOND).await;
    remote.refresh_for_kid(&"k".repeat(257)).await.unwrap();
    assert_eq!(idp.fetches(), 3, "no key has such a name");
}

/// J18.
#[tokio::test(start_paused = true)]
async fn key_rotation_is_picked_up() {
    let idp = Idp::new(jwks(&["a", "b"]));
    let remote = idp.remote().await;
    let first = remote.current().unwrap();
    advance(11 * SECOND).await;

    // A new key is there for the first token that names it.
    idp.serve(Some(jwks(&["b", "c"])));
    let keys = remote.refresh_for_kid("c").await.unwrap();
    assert!(keys.has_kid("c") && !keys.has_kid("a"), "a removed one is gone");
    assert!(
        keys.has_kid("b") && !keys.has_thumbprint(first.keys()[1].thumbprint()),
        "a new one, named alike"
    );

    // The periodic refresh needs no trigger.
    idp.serve(Some(jwks(&["d"])));
    advance(300 * SECOND).await;
    let keys = remote.current().unwrap();
    assert!(keys.has_kid("d") && !keys.has_kid("b"));
}

/// J17, J18: an issuer that reuses one `kid`, and forged signatures.
#[tokio::test(start_paused = true)]
async fn bad_signature_refetches_are_throttled() {
    let idp = Idp::new(jwks(&["1"]));
    let remote = idp.remote().await;
    let first = remote.current().unwrap();
    for _ in 0..10_000 {
        assert!(remote.newer_than(&first).await.is_none());
        advance(Duration::from_millis(10)).await;
    }
    assert!((9..=11).contains(&idp.fetches()), "{} questions in 100 s", idp.fetches());
    advance(11 * SECOND).await;
    idp.serve(Some(jwks(&["1", "1"])));
    let second = remote.newer_than(&first).await.unwrap();
    assert_eq!(second.keys().len(), 2);
    let fetches = idp.fetches();
    assert!(Arc::ptr_eq(&remote.newer_than(&first).await.unwrap(), &second), "it is here");
    assert_eq!(idp.fetches(), fetches);
}

/// J18.
#[tokio::test(start_paused = true)]
async fn keys_survive_day_long_outage() {
    let idp = Idp::new(jwks(&["a"]));
    let remote = idp.remote().await;
    idp.serve(None);
    advance(HOUR).await;
    assert!(remote.current().unwrap().has_kid("a"));
    assert!(idp.fetches() < 25, "{} questions in an hour", idp.fetches());
    // The key may exist, so the result is unavailable, not invalid.
    assert!(remote.refresh_for_kid("b").await.is_err());

    advance(22 * HOUR).await;
    assert!(remote.current().unwrap().has_kid("a"));
    advance(2 * HOUR).await;
    assert_eq!(remote.current().unwrap_err(), Unavailable(reasons::KEYS_TOO_OLD));
    idp.serve(Some(jwks(&["b"])));
    advance(12 * SECOND).await;
    assert!(remote.current().unwrap().has_kid("b"), "without keys it is asked often");
}

/// J18: unusable responses.
#[tokio::test(start_paused = true)]
async fn bad_set_never_replaces_good() {
    let idp = Idp::new(jwks(&["a"]));
    let remote = idp.remote().await;
    let many = jwks(&["b"; 101]);
    for bad in ["", "{}", r#"{"keys": null}"#, &many, &" ".repeat(256 * 1024 + 1)] {
        let fetches = idp.fetches();
        idp.serve(Some(bad.to_owned()));
        advance(400 * SECOND).await;
        assert!(idp.fetches() > fetches);
        assert!(remote.current().unwrap().has_kid("a"));
    }
}

#[tokio::test(start_paused = true)]
async fn empty_set_withdraws_the_keys() {
    for empty in [r#"{"keys": []}"#, r#"{"keys": [{"kty": "oct", "k": "Bw"}, {"kty": "AKP"}]}"#] {
        let idp = Idp::new(jwks(&["a"]));
        let remote = idp.remote().await;
        idp.serve(Some(empty.to_owned()));
        advance(300 * SECOND).await;
        assert!(remote.refresh_for_kid("a").await.unwrap().keys().is_empty());
        idp.serve(None);
        advance(HOUR).await;
        assert!(remote.current().unwrap().keys().is_empty(), "an outage restores nothing");
        idp.serve(Some(jwks(&["b"])));
        advance(12 * SECOND).await;
        assert!(remote.current().unwrap().has_kid("b"));
    }
}

#[tokio::test(start_paused = true)]
async fn lifetime_governs_revalidation_and_staleness() {
    let idp = Idp::new(jwks(&["a"]));
    idp.set_max_age(0);
    idp.0.lock().etag = Some("\"1\"".into());
    let remote = idp.remote().await;
    advance(55 * SECOND).await;
    assert_eq!(idp.fetches(), 6, "a 304 without cache headers keeps the lifetime");
    idp.serve(None);
    advance(24 * HOUR).await;
    assert!(remote.current().is_ok());
    advance(20 * SECOND).await;
    assert!(remote.current().is_err(), "`stale` begins when the response expires");
}

/// E8.
#[tokio::test(start_paused = true)]
async fn slow_source_delays_requests_briefly() {
    let idp = Idp::new(jwks(&["a"]));
    let remote = idp.remote().await;
    advance(11 * SECOND).await;
    idp.0.lock().delay = 10 * SECOND;
    let started = clock::now();
    assert_eq!(
        remote.refresh_for_kid("b").await.unwrap_err(),
        Unavailable(reasons::KEYS_NOT_REFRESHED)
    );
    assert!(clock::now() - started <= Duration::from_millis(81));
    // After its timeout the fetch has failed, and is not repeated for each request.
    advance(6 * SECOND).await;
    let started = clock::now();
    assert!(remote.refresh_for_kid("b").await.is_err());
    assert_eq!(clock::now(), started);
    assert_eq!(idp.fetches(), 2);
}

#[tokio::test(start_paused = true)]
async fn unchanged_set_is_reused() {
    let idp = Idp::new(jwks(&["a"]));
    let remote = idp.remote().await;
    let first = remote.current().unwrap();
    // The same bytes; then an entity tag; then only that.
    for _ in 0..3 {
        idp.0.lock().etag = Some("\"1\"".into());
        advance(300 * SECOND).await;
        assert!(Arc::ptr_eq(&first, &remote.current().unwrap()));
    }
    let tags: Vec<_> = idp.0.lock().fetches.iter().map(|(_, _, etag)| etag.clone()).collect();
    assert_eq!(tags[..3], [None, None, Some("\"1\"".to_owned())]);
    // It is confirmed, so it does not get too old.
    advance(48 * HOUR).await;
    remote.current().unwrap();
}

#[tokio::test(start_paused = true)]
async fn max_age_is_clamped_to_bounds() {
    for (max_age, expected) in [(60, 43..=53), (0, 10..=10), (86_400, 216..=264)] {
        let idp = Idp::new(jwks(&["a"]));
        idp.set_max_age(max_age);
        let _remote = idp.remote().await;
        advance(300 * SECOND).await;
        let fetches = idp.0.lock().fetches.clone();
        let seconds = (fetches[1].0 - fetches[0].0).as_secs();
        assert!(expected.contains(&seconds), "{seconds} s for {max_age}");
    }
}

/// Serves the discovery document, and the keys at any other URL.
#[derive(Clone)]
struct DiscoveryIdp(Idp, &'static str);

impl Fetch for DiscoveryIdp {
    fn get<'a>(
        &'a self,
        request: FetchRequest<'a>,
    ) -> BoxFuture<'a, Result<FetchResponse, FetchError>> {
        let response = self.0.get(request);
        let is_configuration = request.url.path().ends_with("/.well-known/openid-configuration");
        let body = is_configuration.then(|| Bytes::from_static(self.1.as_bytes()));
        async move {
            let response = response.await?;
            Ok(FetchResponse { body: body.or(response.body), ..response })
        }
        .boxed()
    }
}

/// J19.
#[tokio::test(start_paused = true)]
async fn discovery_requires_matching_issuer() {
    let document = r#"{"issuer": "https://idp.test/a/", "jwks_uri": "https://keys.test/a"}"#;
    for (issuer, is_ok) in [("https://idp.test/a/", true), ("https://idp.test/a", false)] {
        let idp = Idp::new(jwks(&["a"]));
        let settings = Settings::new("idp".into(), JwksLocation::issuer(&issuer.into()).unwrap());
        let (remote, refresh) = RemoteKeys::new(settings, DiscoveryIdp(idp.clone(), document));
        tokio::spawn(refresh.run());
        remote.first_attempt().await;
        assert_eq!(remote.current().is_ok(), is_ok, "{issuer}");
        advance(11 * SECOND).await;
        if is_ok {
            remote.refresh_for_kid("b").await.unwrap();
            let urls: Vec<_> = idp.0.lock().fetches.iter().map(|(_, url, _)| url.clone()).collect();
            let configuration = "https://idp.test/a/.well-known/openid-configuration";
            assert_eq!(urls, [configuration, "https://keys.test/a", "https://keys.test/a"]);
        }
    }
    assert!(JwksLocation::issuer(&"https://idp.test/?tenant=a".into()).is_err());
}

/// Microsoft Entra ID has one configuration for all tenants.
#[tokio::test(start_paused = true)]
async fn common_discovery_covers_each_tenant() {
    const ALL: &str = "https://idp.test/{tenantid}/v2.0";
    const COMMON: &str = "https://idp.test/common/v2.0/.well-known/openid-configuration";
    let published =
        r#"{"issuer": "https://idp.test/{tenantid}/v2.0", "jwks_uri": "https://idp.test/k"}"#;
    let single_tenant =
        r#"{"issuer": "https://idp.test/a/v2.0", "jwks_uri": "https://idp.test/k"}"#;
    for (issuer, url, document, is_ok) in [
        (ALL, None, published, true),
        (ALL, Some(COMMON), published, true),
        ("https://idp.test/a/v2.0", Some(COMMON), published, true),
        ("https://idp.test/a/v2.0", None, single_tenant, true),
        ("https://idp.test/a/v1.0", Some(COMMON), published, false),
        (ALL, None, single_tenant, false),
    ] {
        let issuer = issuer.into();
        let source = url
            .map_or_else(|| JwksLocation::issuer(&issuer), |url| JwksLocation::url(url, &issuer));
        let source = source.unwrap();
        let idp = Idp::new(jwks(&["a"]));
        let settings = Settings::new("idp".into(), source);
        let (remote, refresh) = RemoteKeys::new(settings, DiscoveryIdp(idp.clone(), document));
        tokio::spawn(refresh.run());
        remote.first_attempt().await;
        assert_eq!(remote.current().is_ok(), is_ok, "{issuer} {url:?}");
        let first = idp.0.lock().fetches[0].1.clone();
        assert_eq!(first == COMMON, url.is_some() || issuer.has_tenants(), "{first}");
    }
}

#[tokio::test(start_paused = true)]
async fn dropping_source_stops_refresh_task() {
    let source = JwksLocation::url("https://idp.test/keys", &"https://idp.test".into()).unwrap();
    let idp = Idp::new(jwks(&["a"]));
    let (remote, refresh) = RemoteKeys::new(Settings::new("idp".into(), source), idp);
    let task = tokio::spawn(refresh.run());
    remote.first_attempt().await;
    drop(remote);
    task.await.unwrap();
}
