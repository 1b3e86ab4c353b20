//! Tests of a request's limits and their headers, on a manual clock.

use std::sync::Arc;

use futures_util::FutureExt as _;
use proptest::prelude::*;
use tollgate_core::limit::headers as names;
use tollgate_core::time::{Clock as _, ManualClock};
use tollgate_telemetry::activity::Api;

use super::*;
use crate::authorize::limit_result::Headers;
use crate::authorize::{AuthzService, SharedAuthState, testing};

struct Node {
    clock: Arc<ManualClock>,
    authorize: AuthzService,
}

#[derive(Debug)]
struct Response {
    status: u16,
    headers: Headers,
}

impl Response {
    fn number(&self, name: &str) -> Option<u64> {
        self.headers.iter().find(|(own, _)| *own == name)?.1.parse().ok()
    }

    fn has(&self, name: &str) -> bool {
        self.headers.iter().any(|(own, _)| *own == name)
    }
}

impl Node {
    /// `/open` needs no credential, and `/jwt` a JWT.
    fn new(sections: &str, route_limits: &str) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_700_000_000)));
        let decider = testing::decider(Arc::clone(&clock) as _);
        let secret = "keys: {inline: '{\"keys\":[{\"kty\":\"oct\",\"k\":\"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY\"}]}'}";
        let file = format!(
            "{sections}\nproviders: {{corp: {{jwt: {{issuer: i, audiences: [a], algorithms: [HS256], {secret}}}}}}}\n\
             routes:\n- {{id: jwt, match: {{path: /jwt}}, auth: corp}}\n\
             - {{id: open, match: {{path: /open}}, auth: none, limits: [{route_limits}]}}"
        );
        testing::load(&decider, &SharedAuthState::none(), &file);
        Self { clock, authorize: AuthzService::new(decider, Api::ExtAuthz) }
    }

    /// Every request has an invalid token, which only `/jwt` reads.
    fn get(&self, target: &str) -> Response {
        let headers = tollgate_auth::Headers::by_line(vec![("authorization", b"Bearer a.b.c")]);
        let request =
            AuthRequest { method: "GET", host: "a", target, headers, ..AuthRequest::default() };
        let checked =
            self.authorize.check(&request, crate::CallInfo::default(), |result| Response {
                status: result.verdict.outcome.err().map_or(200, |denied| denied.kind.status()),
                headers: result.headers,
            });
        checked.now_or_never().unwrap()
    }

    fn statuses(&self, target: &str, count: usize) -> Vec<u16> {
        (0..count).map(|_| self.get(target).status).collect()
    }
}

#[test]
fn failed_limits_deny_like_other_limits() {
    for algorithm in ["fixed_window", "sliding_window", "token_bucket"] {
        for (shadow, shadow_mode, last) in
            [(false, false, 429), (true, false, 401), (false, true, 401)]
        {
            let node = Node::new(
                &format!(
                    "ratelimit: {{shadow_mode: {shadow_mode}}}\nauthorization: {{failed_limits: [f]}}\n\
                 limits: {{f: {{rate: 2/h, algorithm: {algorithm}, shadow: {shadow}}}}}"
                ),
                "",
            );
            assert_eq!(node.statuses("/jwt", 3), [401, 401, last], "{algorithm}");
            let open = node.get("/open");
            assert_eq!(open.status == 429, last == 429);
            assert_eq!(open.has(names::SHOULD_RETRY), last == 429);
            let waits = open.headers.iter().filter(|(name, _)| *name == names::RETRY_AFTER);
            assert_eq!(waits.count(), usize::from(last == 429));
            let stats = node.authorize.decider.statistics().limits.all();
            let over: u64 = stats.iter().map(|limit| limit.counters.read().over).sum();
            assert!(last != 429 || over == 2, "{algorithm}: {over} denials were counted");
            node.clock.advance(Duration::from_secs(open.number(names::RETRY_AFTER).unwrap_or(0)));
            assert_eq!(node.get("/open").status, 200);
        }
    }
}

#[test]
fn failed_limits_start_their_bans() {
    for algorithm in ["fixed_window", "sliding_window", "token_bucket"] {
        let limit = format!("{{rate: 2/h, algorithm: {algorithm}, penalty: {{min: 1d}}}}");
        let node = Node::new(
            &format!("authorization: {{failed_limits: [f]}}\nlimits: {{f: {limit}}}"),
            "",
        );
        assert_eq!(node.statuses("/jwt", 2), [401, 401], "{algorithm}");
        assert_eq!(node.get("/jwt").number(names::RETRY_AFTER), Some(86_400), "{algorithm}");
        node.clock.advance(Duration::from_secs(86_000));
        assert_eq!(node.get("/open").number(names::RETRY_AFTER), Some(400), "{algorithm}");
        let stats = node.authorize.decider.statistics().limits.all();
        assert_eq!(stats.iter().map(|limit| limit.counters.read().over).sum::<u64>(), 2);
        node.clock.advance(Duration::from_secs(400));
        assert_eq!(node.statuses("/jwt", 3), [401, 401, 429], "{algorithm}");
    }
}

#[test]
fn shadow_ban_denies_nobody() {
    let node = Node::new("limits: {a: {rate: 1/h, shadow: true, penalty: {min: 1d}}}", "a");
    assert_eq!(node.statuses("/open", 3), [200; 3]);
}

#[test]
fn quota_mode_leaves_routes_alone() {
    let limits = "ratelimit: {quota_mode: true}\nlimits: {a: {rate: 2/h}, b: {rate: 9/h}}";
    assert_eq!(Node::new(limits, "a, b").statuses("/open", 3), [200, 200, 429]);
    let before = format!("{limits}\nauthorization: {{limits: [a, b]}}");
    assert_eq!(Node::new(&before, "").statuses("/open", 3), [200, 200, 429]);
}

#[test]
fn limit_of_zero_promises_no_wait() {
    for (section, limits) in
        [("{}", "none"), ("{limits: [none]}", ""), ("{failed_limits: [none]}", "")]
    {
        let file = format!("limits: {{none: {{rate: 0/m}}}}\nauthorization: {section}");
        let denied = Node::new(&file, limits).get("/open");
        assert_eq!(denied.status, 429);
        assert!(!denied.has(names::RETRY_AFTER) && !denied.has(names::X_RESET), "{denied:?}");
        assert!(denied.has(names::SHOULD_RETRY), "{denied:?}");
    }
}

#[test]
fn shadow_limits_send_no_headers() {
    let file = "limits: {a: {rate: 1/h, shadow: true}, b: {rate: 1/h, shadow: true}}\n\
                authorization: {limits: [a]}";
    let node = Node::new(file, "b");
    for response in [node.get("/open"), node.get("/open")] {
        assert!(response.status == 200 && response.headers.is_empty(), "{response:?}");
    }
}

fn any_limit() -> impl Strategy<Value = String> {
    let algorithm = prop::sample::select(&[
        "algorithm: fixed_window",
        "algorithm: sliding_window",
        "algorithm: token_bucket",
        "burst: 2",
        "burst: 7",
        "algorithm: sliding_window, penalty: {max: 1h}",
        "shadow: true",
    ]);
    let window = prop::sample::select(&["300ms", "1500ms", "10s", "1m", "1h"]);
    (1..5_u32, window, algorithm)
        .prop_map(|(hits, window, more)| format!("{{rate: {hits}/{window}, {more}}}"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The client pauses at random. After "nothing left" it either waits for the reset time, or
    /// risks a request and then waits for `Retry-After`.
    #[test]
    fn client_that_obeys_the_headers_succeeds(
        [a, b, c] in [any_limit(), any_limit(), any_limit()],
        steps in prop::collection::vec((0..400_u64, any::<bool>()), 40),
    ) {
        // Limits in shadow mode send no headers, so there would be nothing to obey.
        prop_assume!(![&a, &b, &c].iter().all(|limit| limit.contains("shadow")));
        let file = format!("limits: {{a: {a}, b: {b}, c: {c}}}\nauthorization: {{limits: [a]}}");
        let node = Node::new(&file, "b, c");
        let mut is_promised = true;
        for (pause, is_patient) in steps {
            let response = node.get("/open");
            prop_assert!(response.status == 200 || !is_promised, "{response:?}");
            let now = Duration::from_nanos(node.clock.wall().as_nanos());
            let reset = Duration::from_secs(response.number(names::X_RESET).unwrap());
            let wait = match (response.number(names::RETRY_AFTER), response.number(names::X_REMAINING)) {
                (_, Some(0)) if is_patient => Some(reset.saturating_sub(now)),
                (Some(wait), _) => Some(Duration::from_secs(wait)),
                (_, Some(0)) => None,
                _ => Some(Duration::from_millis(pause)),
            };
            // A denial before authentication cannot know the route's limits.
            let knows_route = response.headers.iter().any(|(_, value)| value.contains("\"b\""));
            is_promised = wait.is_some() && knows_route;
            node.clock.advance(wait.unwrap_or_default());
        }
    }
}
