//! Tests of request validation and conversion.

use std::sync::Arc;

use prost_types::Duration as WireDuration;
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Rules, Unit};
use tollgate_core::plan::Plan;

use super::*;
use crate::v1::FieldErrorKind::{
    DurationOutOfRange, InvalidDuration, InvalidKey, InvalidName, InvalidReservation, KeyMissing,
    KeyUnknown, Missing, OutOfRange, TooLong, TooMany, UnexpectedBurst, UnknownAlgorithm,
};
use crate::v1::{Descriptor as WireDescriptor, Entry as WireEntry};

const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 3,
    entries_max: 2,
    domain_bytes_max: 8,
    key_bytes_max: 4,
    value_bytes_max: 6,
};

/// One named limit, `login` by `ip`, then `user`.
fn set() -> LimitSet {
    let limit = Limit::new(Bound::Limited(Quota::per_unit(5, Unit::Minute)), Arc::from("t"));
    let user = Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() };
    let mut ip = Node { key: "ip".into(), ..Node::default() };
    ip.rules.add(user).unwrap();
    let mut login = Node { key: "limit".into(), value: "login".into(), ..Node::default() };
    login.rules.add(ip).unwrap();
    let mut rules = Rules::default();
    rules.add(login).unwrap();
    let options = Options { atomic: true, headers: None };
    LimitSet::new([(Arc::from(NAMED_DOMAIN), rules, options)], &KeySecret::new([1; 16]))
}

fn values(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn subject_of(kind: Kind) -> Subject {
    Subject { kind: Some(kind) }
}

fn named(name: &str, pairs: &[(&str, &str)]) -> Subject {
    subject_of(Kind::Limit(NamedLimit {
        name: name.to_owned(),
        values: values(pairs),
        tier: String::new(),
    }))
}

fn with_descriptors(domain: &str, descriptors: &[&[(&str, &str)]]) -> Subject {
    let entry = |&(key, value): &(&str, &str)| WireEntry { key: key.into(), value: value.into() };
    let descriptor = |entries: &&[(&str, &str)]| WireDescriptor {
        entries: entries.iter().map(entry).collect(),
        hits: None,
    };
    let descriptors = descriptors.iter().map(descriptor).collect();
    subject_of(Kind::Descriptors(Descriptors { domain: domain.to_owned(), descriptors }))
}

fn inline() -> InlineLimit {
    InlineLimit {
        name: "mine".into(),
        values: values(&[("u", "1")]),
        limit: 10,
        window: Some(WireDuration { seconds: 60, nanos: 0 }),
        ..InlineLimit::default()
    }
}

fn refused(subject: Option<&Subject>, hits: Option<u64>) -> RequestError {
    ParsedSubject::parse(subject, hits, &BOUNDS, &set()).unwrap_err()
}

#[test]
fn named_limit_ignores_value_order() {
    let set = set();
    let subject = named("login", &[("user", "u"), ("ip", "1")]);
    let parsed = ParsedSubject::parse(Some(&subject), None, &BOUNDS, &set).unwrap();
    let descriptors = parsed.descriptors();
    let entries: Vec<_> = descriptors[0].entries.iter().map(|one| (one.key, one.value)).collect();
    assert_eq!(entries, [("limit", "login"), ("ip", "1"), ("user", "u")]);
    let plan = Plan::new(&set, &parsed.request(&descriptors));
    assert_eq!(plan.operations.len(), 1);
    assert_eq!(plan.operations[0].charge, Charge::Hits(1));
}

#[test]
fn named_limit_errors_name_the_field() {
    let unknown = RequestError::UnknownLimit("nobody\u{fffd}".into());
    assert_eq!(refused(Some(&named("nobody\n", &[])), None), unknown);
    for (subject, field, fault) in [
        (named("", &[]), "name", Missing),
        (named("login", &[("ip", "1")]), "values", KeyMissing("user".into())),
        (
            named("login", &[("ip", "1"), ("user", "u"), ("x\u{1b}[", "y")]),
            "values",
            KeyUnknown("x\u{fffd}[".into()),
        ),
        (
            named("login", &[("ip", "1"), ("user", "toolong")]),
            "values.user",
            TooLong { found: 7, max: 6 },
        ),
    ] {
        assert_eq!(
            refused(Some(&subject), None),
            fault.at(format!("subject.limit.{field}")).into()
        );
    }
    let many: Vec<_> = (0..10_000).map(|i| i.to_string()).collect();
    let many: Vec<_> = many.iter().map(|one| (one.as_str(), "")).collect();
    let missing = KeyMissing("ip".into()).at("subject.limit.values");
    assert_eq!(refused(Some(&named("login", &many)), None), missing.into());
}

#[test]
fn subject_and_kind_are_required() {
    assert_eq!(refused(None, None), Missing.at("subject").into());
    assert_eq!(refused(Some(&Subject { kind: None }), None), Missing.at("subject.kind").into());
}

#[test]
fn descriptor_errors_name_the_field() {
    for (subject, field, fault) in [
        (with_descriptors("", &[]), "domain", Missing),
        (with_descriptors("123456789", &[]), "domain", TooLong { found: 9, max: 8 }),
        (with_descriptors("d", &[]), "descriptors", Missing),
        (with_descriptors("d", &[&[][..]; 4]), "descriptors", TooMany { found: 4, max: 3 }),
        (
            with_descriptors("d", &[&[("a", "b"); 3]]),
            "descriptors[0].entries",
            TooMany { found: 3, max: 2 },
        ),
        (
            with_descriptors("d", &[&[], &[("toolo", "")]]),
            "descriptors[1].entries[0].key",
            TooLong { found: 5, max: 4 },
        ),
        (
            with_descriptors("d", &[&[("a", "toolong")]]),
            "descriptors[0].entries[0].value",
            TooLong { found: 7, max: 6 },
        ),
    ] {
        let expected = fault.at(format!("subject.descriptors.{field}"));
        assert_eq!(refused(Some(&subject), None), expected.into());
    }
}

#[test]
fn descriptor_hits_override_request_hits() {
    let mut subject = with_descriptors("d", &[&[("a", "1")], &[("b", "2")]]);
    let Some(Kind::Descriptors(all)) = &mut subject.kind else { panic!() };
    all.descriptors[1].hits = Some(7);
    let set = set();
    let charges = |hits| {
        let parsed = ParsedSubject::parse(Some(&subject), hits, &BOUNDS, &set).unwrap();
        let descriptors = parsed.descriptors();
        let request = parsed.request(&descriptors);
        [0, 1].map(|at| request.charge_of(&descriptors[at]))
    };
    assert_eq!(charges(None), [Charge::Hits(1), Charge::Hits(7)]);
    assert_eq!(charges(Some(3)), [Charge::Hits(3), Charge::Hits(7)]);
    assert_eq!(charges(Some(0)), [Charge::Hits(0), Charge::Hits(7)]);
    assert_eq!(charges(Some(HITS_MAX))[0], Charge::Hits(HITS_MAX));
    let over = HITS_MAX + 1;
    let too_large = |found| OutOfRange { found, min: 0, max: HITS_MAX };
    assert_eq!(refused(Some(&subject), Some(over)), too_large(over).at("hits").into());
    let Some(Kind::Descriptors(all)) = &mut subject.kind else { panic!() };
    all.descriptors[1].hits = Some(u64::MAX);
    let expected = too_large(u64::MAX).at("subject.descriptors.descriptors[1].hits");
    assert_eq!(refused(Some(&subject), None), expected.into());
}

#[test]
fn an_inline_limit_brings_its_quota() {
    let set = set();
    let read = |limit: InlineLimit| {
        let subject = subject_of(Kind::Inline(limit));
        let parsed = ParsedSubject::parse(Some(&subject), None, &BOUNDS, &set).unwrap();
        let descriptors = parsed.descriptors();
        let plan = Plan::new(&set, &parsed.request(&descriptors));
        (plan.operations[0].key, plan.operations[0].quota)
    };
    let (key, quota) = read(inline());
    let minute = Window::from_duration(Duration::from_secs(60)).unwrap();
    assert_eq!((quota.limit, quota.window), (10, minute));
    assert_eq!(quota.algorithm, CoreAlgorithm::FixedWindow);
    assert_eq!(read(InlineLimit { limit: 3, ..inline() }).0, key);
    for other in [
        InlineLimit { name: "other".into(), ..inline() },
        InlineLimit { values: values(&[("u", "2")]), ..inline() },
        InlineLimit { algorithm: 2, ..inline() },
        InlineLimit { window: Some(WireDuration { seconds: 61, nanos: 0 }), ..inline() },
    ] {
        assert_ne!(read(other).0, key);
    }
    let bucket = read(InlineLimit { algorithm: 3, burst: Some(20), ..inline() }).1;
    assert_eq!(bucket.algorithm, CoreAlgorithm::TokenBucket { burst: 20 });
    let bucket = read(InlineLimit { algorithm: 3, ..inline() }).1;
    assert_eq!(bucket.algorithm, CoreAlgorithm::TokenBucket { burst: 10 });
    let large = InlineLimit { algorithm: 3, limit_64: 1 << 33, burst_64: 1 << 34, ..inline() };
    let large = read(large).1;
    assert_eq!((large.limit, large.burst()), (1 << 33, 1 << 34));
    assert!(read(InlineLimit { algorithm: 4, window: None, ..inline() }).1.is_concurrent());
}

#[test]
fn inline_limit_errors_name_the_field() {
    let window =
        |seconds, nanos| InlineLimit { window: Some(WireDuration { seconds, nanos }), ..inline() };
    let year = 365 * 24 * 3_600;
    let (min, max) = (Duration::from_millis(1), Duration::from_secs(31_536_000));
    let out_of_range = |found| DurationOutOfRange { found, min, max };
    let too_large = OutOfRange { found: u64::MAX, min: 0, max: HITS_MAX };
    let with_values = |pairs: &[(&str, &str)]| InlineLimit { values: values(pairs), ..inline() };
    for (limit, field, fault) in [
        (InlineLimit { name: String::new(), ..inline() }, "name", InvalidName),
        (InlineLimit { name: "Mine".into(), ..inline() }, "name", InvalidName),
        (InlineLimit { name: "a".repeat(65), ..inline() }, "name", InvalidName),
        (InlineLimit { window: None, ..inline() }, "window", Missing),
        (window(-1, 0), "window", InvalidDuration),
        (window(1, -1), "window", InvalidDuration),
        (window(1, 1_000_000_000), "window", InvalidDuration),
        (window(0, 999_999), "window", out_of_range(Duration::from_nanos(999_999))),
        (window(year, 1), "window", out_of_range(max + Duration::from_nanos(1))),
        (InlineLimit { algorithm: 4, ..inline() }, "window", FieldErrorKind::UnexpectedWindow),
        (InlineLimit { algorithm: 5, ..inline() }, "algorithm", UnknownAlgorithm(5)),
        (InlineLimit { limit_64: u64::MAX, ..inline() }, "limit_64", too_large.clone()),
        (InlineLimit { burst_64: u64::MAX, ..inline() }, "burst_64", too_large),
        (InlineLimit { burst: Some(9), ..inline() }, "burst", UnexpectedBurst),
        (with_values(&[("a", ""), ("b", ""), ("c", "")]), "values", TooMany { found: 3, max: 2 }),
        (with_values(&[("toolo", "")]), "values", TooLong { found: 5, max: 4 }),
        (with_values(&[("\n", "toolong")]), "values", TooLong { found: 7, max: 6 }),
    ] {
        let refused = refused(Some(&subject_of(Kind::Inline(limit))), None);
        assert_eq!(refused, fault.at(format!("subject.inline.{field}")).into());
    }
}

#[test]
fn reservation_ttl_is_bounded() {
    let hold = |seconds, nanos| hold_for(Some(&WireDuration { seconds, nanos }));
    assert_eq!(hold_for(None), Ok(None));
    assert_eq!(hold(1, 0), Ok(Some(Duration::from_secs(1))));
    assert_eq!(hold(3_600, 0), Ok(Some(Duration::from_secs(3_600))));
    for (seconds, nanos) in [(0, 999_999_999), (3_600, 1), (-1, 0), (i64::MIN, i32::MIN)] {
        assert_eq!(hold(seconds, nanos).unwrap_err().field, "hold_for");
    }
}

#[test]
fn keys_names_and_batches_are_bounded() {
    assert_eq!(idempotency_key(""), Ok(None));
    let longest = "k".repeat(128);
    assert_eq!(idempotency_key(&longest), Ok(Some(longest.as_str())));
    for invalid in ["k".repeat(129), "a\n".into(), "ä".into()] {
        assert_eq!(idempotency_key(&invalid), Err(InvalidKey.at("idempotency_key")));
    }
    assert!(reservation(&"0a".repeat(16)).is_ok());
    for invalid in ["", "0", &"0A".repeat(16), &"0g".repeat(16)] {
        assert_eq!(reservation(invalid), Err(InvalidReservation.at("reservation")));
    }
    let validate = |count| batch(&CheckBatchRequest { checks: vec![Default::default(); count] });
    assert_eq!(validate(0), Err(Missing.at("checks")));
    assert_eq!((validate(1), validate(BATCH_MAX)), (Ok(()), Ok(())));
    assert_eq!(validate(BATCH_MAX + 1), Err(TooMany { found: 1_001, max: 1_000 }.at("checks")));
    assert!(timeout(Some(&WireDuration { seconds: -1, nanos: 0 })).is_err());
}
