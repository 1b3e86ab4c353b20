//! Tests of which changes end an open request, and of a member that is cut off.

use std::sync::Arc;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt as _;
use tempfile::TempDir;
use tokio::runtime::Handle;
use tollgate_auth::{AuthRequest, Headers};
use tollgate_core::time::{Clock as _, ManualClock};
use tollgate_telemetry::activity::Api;

use super::*;
use crate::CallInfo;
use crate::authorize::{SharedAuthState, copied_request, copy_request, testing};

const SECRET: &str = "0123456789abcdef0123456789abcdef";

const FILE: &str = "
authorization: {path_suffixes: false}
providers:
  corp: {jwt: {issuer: idp, audiences: [api], algorithms: [HS256], keys: {secret: '${file:DIR/one}'}}}
  mesh: {certificate: {user_prefix: '', trust: ['spiffe://prod/']}}
limits: {lenient: {by: [ip], rate: 9/s, on_unavailable: allow}}
routes:
  - {id: feed, match: {path: /feed/*}, auth: corp, allow: \"request.headers['x-a'] == ['b']\"}
  - {id: peer, match: {path: /peer}, auth: mesh}
  - {id: open, match: {path: /open}, auth: none}
  - {id: always, match: {path: /always}, auth: none, on_unavailable: allow}
  - {id: counted, match: {path: /counted}, auth: none, limits: [lenient]}
";

/// A member of a cluster, with the token of a user who has the role `admin`.
struct Member {
    clock: Arc<ManualClock>,
    authorize: AuthzService,
    sources: SharedAuthState,
    dir: TempDir,
    token: String,
}

impl Member {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
        let registry = Registry::new(Arc::clone(&clock) as _, false).of_member("a");
        registry.set_synced(clock.monotonic(), Duration::ZERO);
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("one"), SECRET).unwrap();
        std::fs::write(dir.path().join("two"), SECRET.to_uppercase()).unwrap();
        let claims = r#"{"iss":"idp","aud":"api","sub":"u","exp":1700000600,"roles":["admin"]}"#;
        let signed = [r#"{"alg":"HS256"}"#, claims].map(|it| URL_SAFE_NO_PAD.encode(it)).join(".");
        let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
        let member = Self {
            authorize: AuthzService::new(testing::decider(Arc::clone(&clock) as _), Api::ExtAuthz),
            sources: SharedAuthState::new(Arc::new(registry), Handle::current()),
            token: format!("Bearer {signed}.{signature}"),
            clock,
            dir,
        };
        member.load(FILE);
        member
    }

    fn load(&self, file: &str) {
        let file = file.replace("DIR", &self.dir.path().to_string_lossy());
        testing::load(&self.authorize.decider, &self.sources, &file);
    }

    fn request(&self, target: &'static str) -> AuthRequest<'_> {
        let lines = vec![("authorization", self.token.as_bytes()), ("x-a", b"b"), ("x-c", b"d")];
        AuthRequest {
            method: "GET",
            host: "a",
            target,
            headers: Headers::by_line(lines),
            source: Some([192, 0, 2, 1].into()),
            principal: Some("spiffe://prod/shop"),
            ..AuthRequest::default()
        }
    }

    fn check(&self, target: &'static str) -> Result<Arc<Identity>, &'static str> {
        let request = self.request(target);
        let checked = self.authorize.check(&request, CallInfo::default(), |result| {
            result.verdict.outcome.map(|it| Arc::clone(it.identity())).map_err(|it| it.reason)
        });
        checked.now_or_never().unwrap()
    }

    /// The reason to end a stream after `change`, by its proof as a standalone edge keeps it.
    async fn end_of_stream(&self, target: &'static str, change: impl FnOnce()) -> &'static str {
        let proof = self.check(target).unwrap().encode_proof();
        let request = self.request(target);
        let active = self.authorize.snapshot();
        let copy = copy_request(&request, &active.authorization.table.kept_headers);
        change();
        let admitted = Admitted {
            identity: Some(&Identity::decode_proof(&proof).unwrap().identity),
            request: Some(&copied_request(&copy, request.source)),
            closes_on_expiry: true,
            closes_in_outage: true,
            ..Admitted::default()
        };
        self.authorize.recheck(&[admitted], Duration::ZERO).await[0].map_or("", ErrorCode::name)
    }
}

#[tokio::test]
async fn only_withdrawing_reloads_end_streams() {
    let policy = "request.headers['x-a'] == ['b']";
    for (target, old, new, expected) in [
        ("/feed/1", "id: feed", "id: news", ""),
        ("/feed/1", "corp", "staff", ""),
        ("/feed/1", policy, "'admin' in identity.roles && claims.sub == 'u'", ""),
        ("/feed/1", policy, "request.headers['x-c'] == ['d']", ""),
        ("/feed/1", policy, "request.body['/model'] == 'small'", ""),
        (
            "/feed/1",
            policy,
            "'root' in identity.roles && request.headers['x-c'] == ['d']",
            "policy",
        ),
        ("/feed/1", "== ['b']", "== ['c']", "policy"),
        ("/feed/1", "auth: corp", "auth: corp, scopes: [audit]", "scope"),
        ("/feed/1", "auth: corp", "auth: mesh", "nothing_shown"),
        ("/feed/1", "/feed/*", "/news/*", "no_route"),
        ("/feed/1", "/open}, auth: none", "/feed/1}, auth: deny", "route"),
        ("/feed/1", "[api]", "[other]", "removed_provider"),
        ("/feed/1", "DIR/one", "DIR/two", "removed_provider"),
        ("/peer", "mesh", "peers", ""),
        ("/peer", "//prod/", "//test/", "removed_provider"),
        ("/open", "/open}, auth: none", "/open}, auth: corp", "nothing_shown"),
    ] {
        let member = Member::new();
        let reason = member.end_of_stream(target, || member.load(&FILE.replace(old, new))).await;
        assert_eq!(reason, expected, "{old} became {new}");
    }
}

#[tokio::test]
async fn cut_off_member_fails_closed() {
    let member = Member::new();
    let wait = |seconds| member.clock.advance(Duration::from_secs(seconds));
    assert_eq!(member.end_of_stream("/feed/1", || wait(10)).await, "");
    assert_eq!(member.end_of_stream("/feed/1", || wait(1)).await, "stale_revocations");
    for target in ["/feed/1", "/peer", "/open"] {
        assert_eq!(member.check(target).err(), Some("stale_revocations"), "{target}");
    }
    assert!(member.check("/always").is_ok() && member.check("/counted").is_ok());
    member.load(&FILE.replace("issuer: idp", "strict_revocation: false, issuer: idp"));
    assert_eq!(member.end_of_stream("/feed/1", || wait(1)).await, "");
}
