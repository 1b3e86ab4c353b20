//! Tests of API key throttling on a manual clock.

use std::num::NonZeroU32;

use futures_util::FutureExt as _;
use tollgate_auth::{AuthRequest, Headers};
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::time::{Clock as _, ManualClock, Wall};
use tollgate_registry::{KeySpec, Registry};
use tollgate_telemetry::activity::Api;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::authorize::{AuthzService, SharedAuthState, authorization, testing};
use crate::snapshot::ActiveConfig;

const THRESHOLD: InvalidKeyLimit =
    InvalidKeyLimit { keys: NonZeroU32::new(5).unwrap(), per: Duration::from_secs(10) };

const ANN: &str = "192.0.2.1";
const BOB: &str = "192.0.2.2";

/// A configuration with an API key provider and extra `authorization` settings.
fn file(authorization: &str) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}}}\nroutes: [{{id: r, auth: keys}}]\n\
         authorization: {{{authorization}}}"
    )
}

fn at(seconds: u64) -> Monotonic {
    Monotonic::default().plus(Duration::from_secs(seconds))
}

/// How many of a hundred simultaneous invalid keys are not throttled.
fn free(throttle: &KeyThrottle, source: &str, now: Monotonic) -> usize {
    let count = |_: &u32| throttle.count(source.parse().ok(), THRESHOLD, now).is_none();
    (0..100).filter(count).count()
}

/// A node with one key, whose text is given.
struct Fixture {
    clock: Arc<ManualClock>,
    authorize: AuthzService,
    key: String,
}

impl Fixture {
    fn new(file: &str) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let decider = testing::decider(Arc::clone(&clock) as _);
        let config = Config::parse("t.yaml", file, std::path::Path::new("")).unwrap();
        let issuing = &config.authorization.issuing;
        let spec = KeySpec { client: "acme".into(), ..KeySpec::default() };
        let key = registry.create_key(issuing, spec, clock.wall()).block_on().unwrap().text;
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let sources = SharedAuthState::new(registry, runtime.handle().clone());
        let authorization = authorization(&config.authorization, &sources);
        let active = ActiveConfig::new(
            config.domains().unwrap(),
            ResponseOptions::default(),
            decider.secret(),
        );
        decider.replace(active.with_authorization(Arc::new(authorization)));
        Self { clock, authorize: AuthzService::new(decider, Api::ExtAuthz), key }
    }

    /// The status for a key from an address, and whether `Retry-After` is there.
    fn status(&self, key: &str, source: &str) -> (u16, bool) {
        let headers = Headers::by_line(vec![("x-api-key", key.as_bytes())]);
        let source = source.parse().ok();
        let request =
            AuthRequest { host: "a", target: "/", headers, source, ..AuthRequest::default() };
        let checked = self.authorize.check(&request, crate::CallInfo::default(), |result| {
            let status = result.verdict.outcome.err().map_or(200, |denied| denied.kind.status());
            (status, result.headers.iter().any(|(name, _)| *name == "Retry-After"))
        });
        checked.now_or_never().unwrap()
    }
}

#[test]
fn invalid_keys_are_limited_per_window() {
    let throttle = KeyThrottle::default();
    assert_eq!(free(&throttle, ANN, at(100)), 5);
    let wait = throttle.count(ANN.parse().ok(), THRESHOLD, at(100)).unwrap();
    assert_eq!(wait, Duration::from_secs(2));
    assert_eq!(free(&throttle, ANN, at(102)), 1, "one more for each fifth of the time");
    assert_eq!(free(&throttle, ANN, at(1_000)), 5, "no more than that, however long it waits");
}

#[test]
fn ipv6_is_counted_by_network() {
    for (one, same) in [("2001:db8:1:2::1", "2001:db8:1:2:ffff::"), (ANN, "::ffff:192.0.2.1")] {
        let throttle = KeyThrottle::default();
        assert_eq!(
            (free(&throttle, one, at(100)), free(&throttle, same, at(100))),
            (5, 0),
            "{one}"
        );
    }
}

#[test]
fn only_invalid_keys_are_throttled() {
    let fixture = Fixture::new(&file(""));
    for number in 0..30 {
        assert_eq!(fixture.status(&format!("guess-{number}"), ANN), (401, false));
    }
    let almost = &fixture.key[..fixture.key.len() - 1];
    let unknown = tollgate_auth::minted::mint("tg").unwrap();
    for guess in ["guess", almost, &unknown] {
        assert_eq!(fixture.status(guess, ANN), (429, true), "{guess}");
        assert_eq!(fixture.status(&fixture.key, ANN), (200, false));
    }
    assert_eq!(fixture.status(&fixture.key, BOB), (200, false));
    fixture.clock.advance(Duration::from_secs(60));
    assert_eq!(fixture.status("guess", ANN), (401, false), "its time is over");
}

#[test]
fn throttle_threshold_is_configurable() {
    for (setting, free) in [("2/m", 2), ("0/m", 100)] {
        let fixture = Fixture::new(&file(&format!("api_keys: {{invalid_key_rate: {setting}}}")));
        let unthrottled = (0..100).filter(|_| fixture.status("guess", ANN).0 == 401).count();
        assert_eq!(unthrottled, free, "{setting}");
    }
    let invalid = Config::parse(
        "t.yaml",
        &file("api_keys: {invalid_key_rate: 5/2d}"),
        std::path::Path::new(""),
    );
    let report = invalid.unwrap_err().to_string();
    assert!(report.contains("api_keys.invalid_key_rate") && report.contains("1d"), "{report}");
}

#[test]
fn delays_are_bounded_and_respect_deadlines() {
    let (throttle, now) = (KeyThrottle::default(), at(10));
    let length =
        |policy, deadline| throttle.delay(policy, deadline, now).map(|delay| delay.duration);
    assert_eq!(length(DelayPolicy::Full, None), Some(DELAY_MAX));
    // Envoy would take it for a failure.
    assert_eq!(length(DelayPolicy::WithinDeadline, None), None);
    let soon = now.plus(Duration::from_millis(200));
    assert_eq!(length(DelayPolicy::WithinDeadline, Some(soon)), Some(Duration::from_millis(50)));
    assert_eq!(length(DelayPolicy::WithinDeadline, Some(at(100))), Some(DELAY_MAX));
    let held: Vec<_> =
        (0..1_000).filter_map(|_| throttle.delay(DelayPolicy::Full, None, now)).collect();
    assert_eq!(held.len(), DELAYED_MAX);
    drop(held);
    assert_eq!(length(DelayPolicy::Full, None), Some(DELAY_MAX));
}
