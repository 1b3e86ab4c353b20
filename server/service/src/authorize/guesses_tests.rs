//! Whoever tries keys, on a clock that the tests move.

use std::num::NonZeroU32;

use futures_util::FutureExt as _;
use tollgate_auth::{Asked, Headers};
use tollgate_config::{Answers, Config};
use tollgate_core::time::{Clock as _, ManualClock, Wall};
use tollgate_registry::{Registry, Wanted};
use tollgate_testing::done::Done as _;

use super::*;
use crate::authorize::{Authorize, Sources, authorization, testing};
use crate::decide::Active;

const MOST: WrongKeysMax =
    WrongKeysMax { keys: NonZeroU32::new(5).unwrap(), per: Duration::from_secs(10) };

const ANN: &str = "192.0.2.1";
const BOB: &str = "192.0.2.2";

/// A file with a key's provider, and more of what stands in `authorization`.
fn file(authorization: &str) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}}}\nroutes: [{{id: r, require: keys}}]\n\
         authorization: {{{authorization}}}"
    )
}

fn at(seconds: u64) -> Monotonic {
    Monotonic::default().plus(Duration::from_secs(seconds))
}

/// How many wrong keys of a hundred at one moment are not slowed.
fn free(guesses: &Guesses, source: &str, now: Monotonic) -> usize {
    let count = |_: &u32| guesses.count(source.parse().ok(), MOST, now).is_none();
    (0..100).filter(count).count()
}

/// A node with one key, whose text is given.
struct World {
    clock: Arc<ManualClock>,
    authorize: Authorize,
    key: String,
}

impl World {
    fn new(file: &str) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let decider = testing::decider(Arc::clone(&clock) as _);
        let config = Config::parse("t.yaml", file, std::path::Path::new("")).unwrap();
        let issuing = &config.authorization.issuing;
        let wanted = Wanted { client: "acme".into(), ..Wanted::default() };
        let key = registry.create_key(issuing, wanted, clock.wall()).done().unwrap().text;
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let sources = Sources::new(registry, runtime.handle().clone());
        let authorization = authorization(&config.authorization, &sources);
        let active = Active::new(config.domains().unwrap(), Answers::default(), decider.secret());
        decider.replace(active.authorizing(Arc::new(authorization)));
        Self { clock, authorize: Authorize::new(decider, "tested"), key }
    }

    /// The status for a key from an address, and whether `Retry-After` is there.
    fn status(&self, key: &str, source: &str) -> (u16, bool) {
        let headers = Headers::by_line(vec![("x-api-key", key.as_bytes())]);
        let source = source.parse().ok();
        let request = Asked { host: "a", target: "/", headers, source, ..Asked::default() };
        let judged = self.authorize.judge(&request, None, |answered| {
            let status = answered.verdict.outcome.err().map_or(200, |denied| denied.kind.status());
            (status, answered.headers.iter().any(|(name, _)| *name == "Retry-After"))
        });
        judged.now_or_never().unwrap()
    }
}

#[test]
fn an_address_may_be_wrong_so_often_in_a_time() {
    let guesses = Guesses::default();
    assert_eq!(free(&guesses, ANN, at(100)), 5);
    let wait = guesses.count(ANN.parse().ok(), MOST, at(100)).unwrap();
    assert_eq!(wait, Duration::from_secs(2));
    assert_eq!(free(&guesses, ANN, at(102)), 1, "one more for each fifth of the time");
    assert_eq!(free(&guesses, ANN, at(1_000)), 5, "no more than that, however long it waits");
}

#[test]
fn an_address_of_ipv6_is_its_network() {
    for (one, same) in [("2001:db8:1:2::1", "2001:db8:1:2:ffff::"), (ANN, "::ffff:192.0.2.1")] {
        let guesses = Guesses::default();
        assert_eq!((free(&guesses, one, at(100)), free(&guesses, same, at(100))), (5, 0), "{one}");
    }
}

#[test]
fn a_right_key_is_never_slowed_and_a_wrong_one_is() {
    let world = World::new(&file(""));
    for number in 0..30 {
        assert_eq!(world.status(&format!("guess-{number}"), ANN), (401, false));
    }
    let almost = &world.key[..world.key.len() - 1];
    let unknown = tollgate_auth::minted::mint("tg").unwrap();
    for guess in ["guess", almost, &unknown] {
        assert_eq!(world.status(guess, ANN), (429, true), "{guess}");
        assert_eq!(world.status(&world.key, ANN), (200, false));
    }
    assert_eq!(world.status(&world.key, BOB), (200, false));
    world.clock.advance(Duration::from_secs(60));
    assert_eq!(world.status("guess", ANN), (401, false), "its time is over");
}

#[test]
fn the_number_of_wrong_keys_is_a_setting() {
    for (setting, free) in [("2/m", 2), ("0/m", 100)] {
        let world = World::new(&file(&format!("api_keys: {{wrong_keys_max: {setting}}}")));
        let unslowed = (0..100).filter(|_| world.status("guess", ANN).0 == 401).count();
        assert_eq!(unslowed, free, "{setting}");
    }
    let wrong = Config::parse(
        "t.yaml",
        &file("api_keys: {wrong_keys_max: 5/2d}"),
        std::path::Path::new(""),
    );
    let report = wrong.unwrap_err().to_string();
    assert!(report.contains("expected a number in 1s to 1d, found 5/2d"), "{report}");
}

#[test]
fn only_some_answers_are_late_and_none_after_its_deadline() {
    let (guesses, now) = (Guesses::default(), at(10));
    let length =
        |patience, deadline| guesses.delay(patience, deadline, now).map(|late| late.length);
    assert_eq!(length(Patience::Enough, None), Some(LATE));
    // Envoy would take it for a failure.
    assert_eq!(length(Patience::ToDeadline, None), None);
    let soon = now.plus(Duration::from_millis(200));
    assert_eq!(length(Patience::ToDeadline, Some(soon)), Some(Duration::from_millis(50)));
    assert_eq!(length(Patience::ToDeadline, Some(at(100))), Some(LATE));
    let held: Vec<_> =
        (0..1_000).filter_map(|_| guesses.delay(Patience::Enough, None, now)).collect();
    assert_eq!(held.len(), LATE_MAX);
    drop(held);
    assert_eq!(length(Patience::Enough, None), Some(LATE));
}
