//! Tests of standalone edges whose configuration differs from the node's, on a manual clock.

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt as _;
use tollgate_auth::Headers;
use tollgate_config::Config;
use tollgate_core::time::{Clock as _, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_telemetry::activity::Api;

use super::*;
use crate::authorize::{SharedAuthState, testing};

/// A node whose file changes.
struct Node {
    clock: Arc<ManualClock>,
    authorize: AuthzService,
    sources: Arc<SharedAuthState>,
}

impl Node {
    fn new(file: &str) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
        let authorize = AuthzService::new(testing::decider(Arc::clone(&clock) as _), Api::ExtAuthz);
        let node = Self { clock, authorize, sources: SharedAuthState::none() };
        node.load(file);
        node
    }

    fn load(&self, file: &str) {
        testing::load(&self.authorize.decider, &self.sources, file);
    }

    fn advance(&self, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
        self.authorize.decider.tick();
    }

    fn check(&self, auth: &AuthRequest<'_>) -> (u16, &'static str) {
        let checked = self.authorize.check(auth, crate::CallInfo::default(), |result| match result
            .verdict
            .outcome
        {
            Ok(_) => (200, ""),
            Err(denied) => (denied.kind.status(), denied.reason),
        });
        checked.now_or_never().unwrap()
    }

    /// The answer to an edge that has this file.
    fn edge_check(&self, file: &str) -> (u16, &'static str) {
        let hash = hash(file);
        let context =
            vec![(ROUTE_KEY, "r"), (ROUTE_HASH_KEY, &*hash), OTHER_VERSION, (EDGE_KEY, "pod")];
        self.check(&AuthRequest { context, ..any() })
    }

    /// How many of ten requests are allowed, from edges with these files in turn.
    fn allowed(&self, files: &[&str]) -> usize {
        let files = files.iter().cycle().take(10);
        files.filter(|file| self.edge_check(file).0 == 200).count()
    }

    /// Requests that count as mismatches, all of edge `pod` on route `r`.
    fn mismatches(&self) -> u64 {
        let all = self.authorize.decider.statistics().route_mismatches.all();
        let of = |one: &tollgate_telemetry::statistics::RouteMismatch| {
            (&*one.edge, &*one.route) == ("pod", "r")
        };
        assert!(all.iter().all(of), "{all:?}");
        all.iter().map(|one| one.requests).sum()
    }
}

fn hash(file: &str) -> Arc<str> {
    let config = Config::parse("t.yaml", file, Path::new("")).unwrap();
    Arc::clone(&config.authorization.table.routes.iter().next().unwrap().1.hash)
}

fn any() -> AuthRequest<'static> {
    AuthRequest { method: "GET", host: "a", target: "/", ..AuthRequest::default() }
}

/// The version of an edge whose other routes differ from the node's.
const OTHER_VERSION: (&str, &str) = (ROUTES_VERSION_KEY, "1");

const USE_LATEST: &str = "authorization: {on_route_mismatch: use_latest}";
const DENY: &str = "routes: [{id: r, auth: deny}]";
const OPEN: &str = "routes: [{id: r, auth: none}]";
const NEVER: &str = "routes: [{id: r, auth: none, allow: 'false'}]";

#[test]
fn edge_route_version_is_used() {
    let node = Node::new(DENY);
    assert_eq!(node.edge_check(DENY), (403, "route"));
    node.load(OPEN);
    node.load(NEVER);
    assert_eq!(node.edge_check(DENY), (403, "route"));
    assert_eq!(node.edge_check(OPEN), (403, "policy"), "the newest rules apply too");
    assert_eq!(node.edge_check(NEVER), (403, "policy"));
    assert_eq!(node.mismatches(), 0);
    // Also on a route that is renamed.
    node.load("routes: [{id: other, auth: none}]");
    assert_eq!(node.edge_check(OPEN), (200, ""));
}

#[test]
fn newest_access_rules_apply_too() {
    for (routes, expected) in [
        ("{id: r, auth: none, match: {path: /other}}", (404, "no_route")),
        ("{id: r, auth: none, allow_from: [192.0.2.1]}", (403, "client_ip")),
        ("{id: gone, auth: none, direct_response: {status: 410}}", (403, "route")),
        ("{id: r, auth: none}, {id: root, match: {path: /}, auth: deny}", (403, "route")),
        ("{id: r, auth: none}, {id: other, match: {path: /other}, auth: deny}", (200, "")),
    ] {
        let node = Node::new(OPEN);
        node.load(&format!("authorization: {{path_suffixes: false}}\nroutes: [{routes}]"));
        assert_eq!(node.edge_check(OPEN), expected, "{routes}");
    }
}

#[test]
fn edge_without_a_version_is_refused() {
    for file in [OPEN.to_owned(), format!("{OPEN}\n{USE_LATEST}")] {
        let node = Node::new(&file);
        let hash = hash(&file);
        let context = vec![(ROUTE_KEY, "r"), (ROUTE_HASH_KEY, &*hash), (EDGE_KEY, "pod")];
        assert_eq!(node.check(&AuthRequest { context, ..any() }), (503, "edge_too_old"));
        let problems = node.authorize.decider.config().lag_messages();
        assert!(problems[0].contains("pod"), "{problems:?}");
    }
}

#[test]
fn used_version_lasts_one_hour() {
    let node = Node::new(DENY);
    node.advance(1_000);
    node.load(NEVER);
    node.load(OPEN);
    for _ in 0..60 {
        assert_eq!(node.edge_check(NEVER), (403, "policy"));
        node.advance(60);
    }
    assert_eq!(node.edge_check(NEVER), (503, "route_mismatch"));
}

#[test]
fn unused_version_expires_early() {
    let node = Node::new(DENY);
    let unused = Arc::downgrade(&node.authorize.snapshot().authorization);
    node.load(OPEN);
    for minute in 0..7 {
        assert_eq!(unused.upgrade().is_some(), minute < 5);
        node.advance(60);
    }
}

#[test]
fn polls_keep_an_idle_version() {
    let node = Node::new(DENY);
    let in_use = vec![node.authorize.snapshot().authorization.version.id];
    let request = tollgate_proto::edge::SyncRoutesRequest { in_use, ..Default::default() };
    node.load(OPEN);
    for _ in 0..30 {
        crate::route_sync::list_versions(&node.authorize.decider, &request);
        node.advance(60);
    }
    assert_eq!(node.edge_check(DENY), (403, "route"));
}

#[test]
fn use_latest_applies_after_a_minute() {
    let node = Node::new(DENY);
    node.load(&format!("{OPEN}\n{USE_LATEST}"));
    node.advance(59);
    assert_eq!(node.edge_check(DENY), (403, "route"));
    node.advance(1);
    assert_eq!(node.edge_check(DENY), (200, ""));
    assert_eq!(node.mismatches(), 1);
}

#[test]
fn only_some_configurations_are_kept() {
    let file = |number: usize| format!("routes: [{{id: r, auth: none, scopes: ['{number}']}}]");
    let node = Node::new(&file(0));
    (1..=20).for_each(|number| node.load(&file(number)));
    let retained = (0..=20).filter(|number| {
        let before = node.mismatches();
        node.edge_check(&file(*number));
        node.mismatches() == before
    });
    assert_eq!(retained.collect::<Vec<_>>(), (12..=20).collect::<Vec<_>>());
}

#[test]
fn unknown_version_falls_back_or_refuses() {
    let node = Node::new(&format!("{DENY}\n{USE_LATEST}"));
    assert_eq!(node.edge_check(OPEN), (403, "route"));
    node.load(&format!("{OPEN}\nauthorization: {{on_route_mismatch: reject}}"));
    assert_eq!(node.edge_check(NEVER), (503, "route_mismatch"));
    assert_eq!(node.edge_check(DENY), (403, "route"));
    assert_eq!(node.mismatches(), 2);
    // Without a version, the newest applies.
    assert_eq!(node.check(&AuthRequest { context: vec![(ROUTE_KEY, "r")], ..any() }), (200, ""));
    assert_eq!(node.mismatches(), 2);
}

/// What a client sends reaches a node as headers and a target, over whatever proxy.
#[test]
fn no_client_chooses_a_version() {
    let node = Node::new(OPEN);
    node.load(DENY);
    let open = hash(OPEN);
    let lines = [ROUTE_KEY, ROUTE_HASH_KEY, EDGE_KEY].map(|name| (name, open.as_bytes()));
    let target = format!("/?{ROUTE_HASH_KEY}={open}&{ROUTE_KEY}=r");
    let auth = AuthRequest { headers: Headers::merged(lines.into()), target: &target, ..any() };
    assert_eq!(node.check(&auth), (403, "route"));
    let mut request = http::Request::builder().uri("/auth/forward");
    for (name, value) in [("method", "GET"), ("host", "a"), ("uri", &*target)] {
        request = request.header(format!("x-forwarded-{name}"), value);
    }
    let request = request.header(ROUTE_HASH_KEY, &*open).header(ROUTE_KEY, "r");
    let (head, ()) = request.body(()).unwrap().into_parts();
    let auth = crate::authorize::ProxyKind::Forward.parse_request(&head).unwrap();
    assert_eq!(node.check(&auth), (403, "route"));
}

/// One route, which charges these limits.
fn charging(limits: &str, listed: &str, extra: &str) -> String {
    format!("limits: {{{limits}}}\nroutes: [{{id: r, auth: none, limits: [{listed}]{extra}}}]")
}

#[test]
fn route_versions_share_one_counter() {
    let limit = "plan: {by: [ip], limit: 4, window: 365d}";
    let old = charging(limit, "plan", "");
    for new in [
        charging(limit, "plan", ", allow: 'true'"),
        // A changed quota applies at once to all versions.
        charging(&limit.replace('4', "3"), "plan", ", allow: 'true'"),
        charging(&limit.replace("ip", "host"), "plan", ", allow: 'true'"),
    ] {
        let node = Node::new(&old);
        let least = new.contains("limit: 3");
        assert_eq!(node.allowed(&[&old]), 4);
        node.load(&new);
        let fresh = usize::from(new.contains("host")) * 4;
        assert_eq!(node.allowed(&[&old, &new]), fresh, "{new}");
        let node = Node::new(&old);
        node.load(&new);
        assert_eq!(node.allowed(&[&old, &new]), if least { 3 } else { 4 + fresh }, "{new}");
    }
}

#[test]
fn removed_limit_applies_to_old_version() {
    let gone = "gone: {by: [ip], limit: 3, window: 365d}";
    let plan = "plan: {by: [ip], limit: 6, window: 365d}";
    let old = charging(&format!("{gone}, {plan}"), "gone, plan", "");
    let new = charging(plan, "plan", "");
    let node = Node::new(&old);
    assert_eq!(node.edge_check(&old).0, 200);
    node.load(&new);
    assert_eq!(node.allowed(&[&old]), 2);
    // What was denied has spent nothing of the other one.
    assert_eq!(node.allowed(&[&new]), 3);
}

/// A token of `issuer` for user `u`, which a shared secret signs.
fn token(secret: &[u8], now: Wall) -> String {
    let seconds = now.as_nanos() / NANOS_PER_SECOND;
    let (head, end) = (r#"{"alg":"HS256","typ":"JWT"}"#, seconds + 600);
    let claims = format!(
        r#"{{"iss":"issuer","aud":"api","sub":"u","jti":"t","iat":{seconds},"exp":{end}}}"#
    );
    let signed = [head, &claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), signed.as_bytes());
    format!("Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

#[test]
fn revocation_applies_to_every_version() {
    let (dir, secret) = (tempfile::tempdir().unwrap(), "07".repeat(16));
    let path = dir.path().join("secret");
    std::fs::write(&path, &secret).unwrap();
    let file = |extra: &str| {
        format!(
            "providers:
  p: {{jwt: {{issuer: issuer, audiences: [api], algorithms: [HS256], keys: {{secret: '${{file:{}}}'}}}}}}
{extra}",
            path.display()
        )
    };
    let [old, new] =
        ["", ", allow: 'true'"].map(|more| file(&format!("routes: [{{id: r, auth: p{more}}}]")));
    let node = Node::new(&old);
    let token = token(secret.as_bytes(), node.clock.wall());
    let check = |file: &str| {
        let (hash, headers) = (hash(file), vec![("authorization", token.as_bytes())]);
        let context = vec![(ROUTE_KEY, "r"), (ROUTE_HASH_KEY, &*hash), OTHER_VERSION];
        node.check(&AuthRequest { context, headers: Headers::merged(headers), ..any() })
    };
    let before = node.authorize.snapshot();
    assert_eq!(check(&old), (200, ""));
    node.load(&format!("{new}\nauthorization: {{revoked: [{{issuer: issuer, id: t}}]}}"));
    assert_eq!([check(&old), check(&new)], [(401, "revoked"); 2]);
    // Also for a request that came before, and is evaluated only now.
    let headers = Headers::merged(vec![("authorization", token.as_bytes())]);
    let auth = AuthRequest { headers, ..any() };
    let checked = node.authorize.check_with(&before, &auth, None, |result| {
        result.verdict.outcome.err().map(|denied| denied.reason)
    });
    assert_eq!(checked.now_or_never().unwrap(), Some("revoked"));
    // Also after the entry has left the file together with its provider.
    node.load(OPEN);
    assert_eq!([check(&old), check(&new)], [(401, "removed_provider"); 2]);
    // Also for an entry that is added when the provider has another name.
    node.load(&old);
    assert_eq!(check(&old), (200, ""));
    let renamed = old.replace(" p:", " q:").replace("auth: p", "auth: q");
    node.load(&renamed);
    assert_eq!(check(&old), (200, ""));
    node.load(&format!("{renamed}\nauthorization: {{revoked: [{{issuer: issuer, id: t}}]}}"));
    assert_eq!(check(&old), (401, "revoked"));
}
