//! Tests of deduplication, ten-second retention and memory bounds.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::key::KeySecret;
use crate::time::NANOS_PER_SECOND;

const LARGE: IdempotencyBounds =
    IdempotencyBounds { keys_max: 1_000, bytes_max: 1 << 20, response_bytes_max: 100 };
const TEN: u64 = 10 * NANOS_PER_SECOND;

fn at(nanos: u64) -> LogTime {
    LogTime::from_nanos(nanos)
}

fn fingerprint(request: &str) -> Fingerprint {
    KeySecret::new([1; 16]).fingerprint(request.as_bytes())
}

fn key(text: &str) -> IdempotencyKey<'_> {
    IdempotencyKey::parse(text).unwrap()
}

/// Counts executions and responds with the count.
struct Fixture {
    cache: ResponseCache<String>,
    executed: u32,
}

impl Fixture {
    fn new(bounds: IdempotencyBounds) -> Self {
        Self { cache: ResponseCache::new(bounds, String::len), executed: 0 }
    }

    fn call(
        &mut self,
        name: &str,
        request: &str,
        now: u64,
    ) -> Result<String, IdempotencyError<()>> {
        let Self { cache, executed } = self;
        cache.get_or_execute(key(name), fingerprint(request), at(now), || {
            *executed += 1;
            Ok(executed.to_string())
        })
    }
}

#[test]
fn repeated_key_executes_only_once() {
    let mut fixture = Fixture::new(LARGE);
    for nanos in [0, 1, TEN / 2, TEN - 1] {
        assert_eq!(fixture.call("a", "r", nanos), Ok("1".into()));
    }
    assert_eq!(fixture.call("b", "r", TEN - 1), Ok("2".into()));
    assert_eq!(fixture.executed, 2);
}

#[test]
fn key_reuse_across_requests_conflicts() {
    let mut fixture = Fixture::new(LARGE);
    assert_eq!(fixture.call("a", "r", 0), Ok("1".into()));
    assert_eq!(fixture.call("a", "other", 1), Err(IdempotencyError::Conflict));
    assert_eq!(fixture.call("a", "r", 2), Ok("1".into()));
    assert_eq!(fixture.executed, 1);
}

#[test]
fn response_expires_after_ten_seconds() {
    let mut fixture = Fixture::new(LARGE);
    assert_eq!(fixture.call("a", "r", 7), Ok("1".into()));
    assert_eq!(fixture.call("a", "other", 7 + TEN - 1), Err(IdempotencyError::Conflict));
    assert_eq!(fixture.call("a", "other", 7 + TEN), Ok("2".into()));
    // Cached for ten more seconds, also for callers with an earlier clock reading.
    assert_eq!(fixture.call("a", "other", 7), Ok("2".into()));
    assert_eq!(fixture.call("a", "other", 7 + 2 * TEN - 1), Ok("2".into()));
    assert_eq!(fixture.call("a", "other", 7 + 2 * TEN), Ok("3".into()));
}

#[test]
fn failures_are_not_cached() {
    let mut fixture = Fixture::new(LARGE);
    let failed = fixture.cache.get_or_execute(key("a"), fingerprint("r"), at(0), || Err("no"));
    assert_eq!(failed, Err(IdempotencyError::Failed("no")));
    assert!(fixture.cache.is_empty());
    assert_eq!(fixture.call("a", "other", 1), Ok("1".into()));
}

#[test]
fn full_cache_refuses_without_evicting() {
    let mut fixture = Fixture::new(IdempotencyBounds { keys_max: 3, ..LARGE });
    for name in ["a", "b", "c"] {
        fixture.call(name, "r", 5).unwrap();
    }
    assert_eq!(fixture.call("d", "r", TEN + 4), Err(IdempotencyError::Full));
    assert_eq!(fixture.executed, 3);
    assert_eq!(fixture.call("a", "r", TEN + 4), Ok("1".into()));
    assert_eq!(fixture.call("d", "r", TEN + 5), Ok("4".into()));
}

#[test]
fn cache_is_bounded_in_bytes() {
    let bounds = IdempotencyBounds { bytes_max: 2_000, ..LARGE };
    let mut fixture = Fixture::new(bounds);
    let responses = (0..100).map(|i| fixture.call(&i.to_string(), "r", 0));
    let full = responses.filter(|response| *response == Err(IdempotencyError::Full)).count();
    assert!((80..100).contains(&full), "{full}");
    assert!(fixture.cache.bytes() <= 2_000);
    fixture.cache.sweep(at(TEN));
    assert_eq!((fixture.cache.len(), fixture.cache.bytes()), (0, 0));
}

#[test]
fn inserts_purge_expired_entries() {
    let mut fixture = Fixture::new(LARGE);
    for i in 0..100 {
        fixture.call(&i.to_string(), "r", 0).unwrap();
    }
    for i in 100..150 {
        fixture.call(&i.to_string(), "r", TEN).unwrap();
    }
    assert_eq!(fixture.cache.len(), 50);
}

#[test]
fn key_must_be_short_printable_ascii() {
    for valid in ["a", " ", "~", &"x".repeat(128)] {
        assert_eq!(IdempotencyKey::parse(valid).map(IdempotencyKey::as_str), Ok(valid));
    }
    for invalid in ["", "\u{7f}", "a\nb", "é", "\0", &"x".repeat(129)] {
        assert_eq!(IdempotencyKey::parse(invalid), Err(InvalidKeyError), "{invalid:?}");
    }
}

proptest! {
    /// Compares with a map of all responses, with times slightly out of order.
    #[test]
    fn cache_agrees_with_map_model(
        steps in proptest::collection::vec(
            (0..6_u8, 0..2_u8, 0..4 * NANOS_PER_SECOND, 0..NANOS_PER_SECOND, any::<bool>()), 1..200),
        keys_max in 1..5_usize,
    ) {
        let mut fixture = Fixture::new(IdempotencyBounds { keys_max, ..LARGE });
        let mut model: BTreeMap<String, (u64, u8, String)> = BTreeMap::new();
        let (mut clock, mut latest) = (NANOS_PER_SECOND, 0);
        for (name, request, pause, lag, sweeps) in steps {
            clock += pause;
            latest = latest.max(clock - lag);
            if sweeps {
                fixture.cache.sweep(at(clock - lag));
                continue;
            }
            let name = name.to_string();
            model.retain(|_, (end, ..)| *end > latest);
            let expected = match model.get(&name) {
                Some((_, cached, response)) if *cached == request => Ok(response.clone()),
                Some(_) => Err(IdempotencyError::Conflict),
                None if model.len() == keys_max => Err(IdempotencyError::Full),
                None => {
                    let response = (fixture.executed + 1).to_string();
                    model.insert(name.clone(), (latest + TEN, request, response.clone()));
                    Ok(response)
                }
            };
            let response = fixture.call(&name, &request.to_string(), clock - lag);
            prop_assert_eq!(response, expected);
            let costs = fixture.cache.by_key.iter();
            let counted: usize =
                costs.map(|(key, cached)| fixture.cache.cost(key, &cached.response)).sum();
            prop_assert_eq!(counted, fixture.cache.bytes());
        }
    }
}
