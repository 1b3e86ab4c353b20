//! Requests of edges apart that have another file than the node, on a clock that the tests move.

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt as _;
use tollgate_auth::Headers;
use tollgate_config::Config;
use tollgate_core::time::{Clock as _, ManualClock, NANOS_PER_SECOND, Wall};

use super::*;
use crate::authorize::{Sources, testing};

/// A node whose file changes.
struct Node {
    clock: Arc<ManualClock>,
    authorize: Authorize,
    sources: Arc<Sources>,
}

impl Node {
    fn new(file: &str) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
        let authorize = Authorize::new(testing::decider(Arc::clone(&clock) as _), "tested");
        let node = Self { clock, authorize, sources: Sources::none() };
        node.load(file);
        node
    }

    fn load(&self, file: &str) {
        testing::load(&self.authorize.decider, &self.sources, file);
    }

    fn pass(&self, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
        self.authorize.decider.tick();
    }

    fn answer(&self, asked: &Asked<'_>) -> (u16, &'static str) {
        let judged = self.authorize.judge(asked, None, |answered| match answered.verdict.outcome {
            Ok(_) => (200, ""),
            Err(denied) => (denied.kind.status(), denied.reason),
        });
        judged.now_or_never().unwrap()
    }

    /// The answer to an edge that has this file.
    fn edge_answer(&self, file: &str) -> (u16, &'static str) {
        let hash = hash(file);
        let context = vec![(ROUTE_KEY, "r"), (ROUTE_HASH_KEY, &*hash), (EDGE_KEY, "pod")];
        self.answer(&Asked { context, ..any() })
    }

    /// How many of ten requests go on, of edges that have these files by turns.
    fn allowed(&self, files: &[&str]) -> usize {
        let files = files.iter().cycle().take(10);
        files.filter(|file| self.edge_answer(file).0 == 200).count()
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

fn any() -> Asked<'static> {
    Asked { method: "GET", host: "a", target: "/", ..Asked::default() }
}

const SHUT: &str = "routes: [{id: r, require: deny}]";
const OPEN: &str = "routes: [{id: r, require: none}]";
const NEVER: &str = "routes: [{id: r, require: none, allow: 'false'}]";

#[test]
fn an_edge_s_own_version_of_a_route_judges() {
    let node = Node::new(SHUT);
    assert_eq!(node.edge_answer(SHUT), (403, "route"));
    node.load(OPEN);
    node.load(NEVER);
    assert_eq!(node.edge_answer(SHUT), (403, "route"));
    assert_eq!(node.edge_answer(OPEN), (200, ""));
    assert_eq!(node.edge_answer(NEVER), (403, "policy"));
    assert_eq!(node.mismatches(), 0);
    // Also on a route that is gone.
    node.load("routes: [{id: other, require: none}]");
    assert_eq!(node.edge_answer(OPEN), (200, ""));
}

#[test]
fn earlier_configurations_are_kept_for_a_minute() {
    let node = Node::new(SHUT);
    node.pass(1_000);
    node.load(OPEN);
    let kept = Arc::downgrade(&node.authorize.decider.earlier("r", &hash(SHUT)).unwrap());
    node.pass(59);
    assert_eq!(node.edge_answer(SHUT), (403, "route"));
    assert!(kept.upgrade().is_some());
    node.pass(1);
    assert_eq!(node.edge_answer(SHUT), (200, ""));
    assert!(kept.upgrade().is_none());
    assert_eq!(node.mismatches(), 1);
}

#[test]
fn only_some_configurations_are_kept() {
    let file = |number: usize| format!("routes: [{{id: r, require: none, scopes: ['{number}']}}]");
    let node = Node::new(&file(0));
    (1..=20).for_each(|number| node.load(&file(number)));
    let known = (0..=20).filter(|number| {
        let before = node.mismatches();
        node.edge_answer(&file(*number));
        node.mismatches() == before
    });
    assert_eq!(known.collect::<Vec<_>>(), (12..=20).collect::<Vec<_>>());
}

#[test]
fn a_version_that_nobody_knows_is_judged_by_name_or_refused() {
    let node = Node::new(SHUT);
    assert_eq!(node.edge_answer(OPEN), (403, "route"));
    node.load(&format!("{OPEN}\nauthorization: {{on_route_mismatch: refuse}}"));
    assert_eq!(node.edge_answer(NEVER), (503, "route_mismatch"));
    assert_eq!(node.edge_answer(SHUT), (403, "route"));
    assert_eq!(node.mismatches(), 2);
    // Whoever says no version of a route is judged by the newest.
    assert_eq!(node.answer(&Asked { context: vec![(ROUTE_KEY, "r")], ..any() }), (200, ""));
    assert_eq!(node.mismatches(), 2);
}

/// What a client sends reaches a node as headers and a target, over whatever proxy.
#[test]
fn no_client_chooses_a_version() {
    let node = Node::new(OPEN);
    node.load(SHUT);
    let open = hash(OPEN);
    let lines = [ROUTE_KEY, ROUTE_HASH_KEY, EDGE_KEY].map(|name| (name, open.as_bytes()));
    let target = format!("/?{ROUTE_HASH_KEY}={open}&{ROUTE_KEY}=r");
    let asked = Asked { headers: Headers::merged(lines.into()), target: &target, ..any() };
    assert_eq!(node.answer(&asked), (403, "route"));
    let mut request = http::Request::builder().uri("/auth/forward");
    for (name, value) in [("method", "GET"), ("host", "a"), ("uri", &*target)] {
        request = request.header(format!("x-forwarded-{name}"), value);
    }
    let request = request.header(ROUTE_HASH_KEY, &*open).header(ROUTE_KEY, "r");
    let (head, ()) = request.body(()).unwrap().into_parts();
    let asked = crate::authorize::Form::Forward.asked(&head).unwrap();
    assert_eq!(node.answer(&asked), (403, "route"));
}

/// One route, which charges these limits.
fn charging(limits: &str, listed: &str, beside: &str) -> String {
    format!("limits: {{{limits}}}\nroutes: [{{id: r, require: none, limits: [{listed}]{beside}}}]")
}

#[test]
fn a_limit_is_one_count_whichever_configuration_judges() {
    let limit = "plan: {by: [ip], limit: 4, window: 365d}";
    let old = charging(limit, "plan", "");
    for new in [
        charging(limit, "plan", ", allow: 'true'"),
        // Another number counts at once, for everybody.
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
        assert_eq!(node.allowed(&[&old, &new]), if least { 3 } else { 4 }, "{new}");
    }
}

#[test]
fn a_limit_that_is_gone_counts_on_for_those_who_had_it() {
    let gone = "gone: {by: [ip], limit: 3, window: 365d}";
    let plan = "plan: {by: [ip], limit: 6, window: 365d}";
    let old = charging(&format!("{gone}, {plan}"), "gone, plan", "");
    let new = charging(plan, "plan", "");
    let node = Node::new(&old);
    assert_eq!(node.edge_answer(&old).0, 200);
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
fn a_revocation_counts_for_every_version_at_once() {
    let (folder, secret) = (tempfile::tempdir().unwrap(), "07".repeat(16));
    let path = folder.path().join("secret");
    std::fs::write(&path, &secret).unwrap();
    let file = |beside: &str| {
        format!(
            "providers:
  p: {{jwt: {{issuer: issuer, audiences: [api], algorithms: [HS256], keys: {{secret: '${{file:{}}}'}}}}}}
{beside}",
            path.display()
        )
    };
    let [old, new] =
        ["", ", allow: 'true'"].map(|more| file(&format!("routes: [{{id: r, require: p{more}}}]")));
    let node = Node::new(&old);
    let token = token(secret.as_bytes(), node.clock.wall());
    let answer = |file: &str| {
        let (hash, headers) = (hash(file), vec![("authorization", token.as_bytes())]);
        let context = vec![(ROUTE_KEY, "r"), (ROUTE_HASH_KEY, &*hash)];
        node.answer(&Asked { context, headers: Headers::merged(headers), ..any() })
    };
    let before = node.authorize.snapshot();
    assert_eq!(answer(&old), (200, ""));
    node.load(&format!("{new}\nauthorization: {{revoked: [{{issuer: issuer, id: t}}]}}"));
    assert_eq!([answer(&old), answer(&new)], [(401, "revoked"); 2]);
    // Also for a request that came before, and is judged only now.
    let headers = Headers::merged(vec![("authorization", token.as_bytes())]);
    let asked = Asked { headers, ..any() };
    let judged = node.authorize.judge_by(&before, &asked, |answered| {
        answered.verdict.outcome.err().map(|denied| denied.reason)
    });
    assert_eq!(judged.now_or_never().unwrap(), Some("revoked"));
}
