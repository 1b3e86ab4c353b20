//! Reading requests: bounds, order of refusals, charges, overrides.

use prost::Message as _;

use super::*;
use crate::message;
use crate::ratelimit::RequestView;
use crate::rls::UInt64Value;
use crate::rls::rate_limit_descriptor::{Entry as WireEntry, RateLimitOverride};

const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 3,
    entries_max: 2,
    domain_bytes_max: 8,
    key_bytes_max: 4,
    value_bytes_max: 6,
};

fn descriptor(entries: &[(&str, &str)]) -> RateLimitDescriptor {
    let entry =
        |&(key, value): &(&str, &str)| message!(WireEntry { key: key.into(), value: value.into() });
    message!(RateLimitDescriptor { entries: entries.iter().map(entry).collect() })
}

fn request(descriptors: Vec<RateLimitDescriptor>) -> RateLimitRequest {
    message!(RateLimitRequest { domain: "d".into(), descriptors, hits_addend: 0 })
}

fn refusal(request: &RateLimitRequest) -> RequestError {
    match entries(request, &BOUNDS) {
        Err(refusal) => refusal,
        Ok(entries) => descriptors(request, &entries).unwrap_err(),
    }
}

#[test]
fn reference_errors_take_precedence() {
    let nothing = RateLimitRequest::default();
    assert_eq!(refusal(&nothing).to_string(), "rate limit domain must not be empty");
    assert_eq!(
        refusal(&request(vec![])).to_string(),
        "rate limit descriptor list must not be empty"
    );
}

#[test]
fn bound_errors_name_the_field() {
    let cases = [
        (request(vec![descriptor(&[]); 4]), "descriptors", [4, 3]),
        (request(vec![descriptor(&[("a", "b"); 3])]), "descriptors[0].entries", [3, 2]),
        (
            request(vec![descriptor(&[]), descriptor(&[("a", "b"), ("toolong", "")])]),
            "descriptors[1].entries[1].key",
            [7, 4],
        ),
        (request(vec![descriptor(&[("a", "toolong")])]), "descriptors[0].entries[0].value", [7, 6]),
        (
            message!(RateLimitRequest {
                domain: "123456789".into(),
                ..request(vec![descriptor(&[])])
            }),
            "domain",
            [9, 8],
        ),
    ];
    for (request, field, sizes) in cases {
        let RequestError::TooMany { what, found, max } = refusal(&request) else {
            panic!("{field}")
        };
        assert_eq!((what.rsplit(' ').next(), [found, max]), (Some(field), sizes));
    }
}

#[test]
fn undefined_override_unit_is_refused() {
    for number in [0, 8, 99, -1, i32::MIN] {
        let limit = Some(message!(RateLimitOverride {
            requests_per_unit: 1,
            unit: number,
            unit_multiplier: None
        }));
        let wire = message!(RateLimitDescriptor { limit, ..descriptor(&[("a", "b")]) });
        let expected = RequestError::UnknownUnit { descriptor: 0, unit: number };
        assert_eq!(refusal(&request(vec![wire])), expected);
    }
}

#[test]
fn entries_stay_with_their_descriptor() {
    let wire = request(vec![
        descriptor(&[("a", "1"), ("b", "2")]),
        descriptor(&[]),
        descriptor(&[("c", "3")]),
    ]);
    let entries = entries(&wire, &BOUNDS).unwrap();
    let read = descriptors(&wire, &entries).unwrap();
    let keys: Vec<Vec<_>> =
        read.iter().map(|one| one.entries.iter().map(|entry| entry.key).collect()).collect();
    assert_eq!(keys, [vec!["a", "b"], vec![], vec!["c"]]);
}

#[test]
fn hits_peeks_and_refunds_are_decoded() {
    let with = |hits: Option<u64>, is_negative_hits| {
        let hits_addend = hits.map(|value| message!(UInt64Value { value }));
        let wire =
            message!(RateLimitDescriptor { hits_addend, is_negative_hits, ..descriptor(&[]) });
        descriptors(&message!(RateLimitRequest { hits_addend: 7, ..request(vec![wire]) }), &[])
            .unwrap()[0]
            .charge
    };
    assert_eq!(with(None, false), None);
    assert_eq!(with(Some(0), false), Some(Charge::Hits(0)));
    assert_eq!(with(Some(5), false), Some(Charge::Hits(5)));
    assert_eq!(with(Some(5), true), Some(Charge::Refund(5)));
    assert_eq!(with(None, true), Some(Charge::Refund(7)));
}

#[test]
fn override_window_is_unit_times_multiplier() {
    for (unit, unit_multiplier, expected) in [
        (2, None, Ok(60)),
        (2, Some(1), Ok(60)),
        (2, Some(5), Ok(300)),
        (1, Some(3_600), Ok(3_600)),
        (4, Some(365), Ok(31_536_000)),
        (4, Some(366), Err(365)),
        (1, Some(0), Err(31_536_000)),
        (6, Some(u32::MAX), Err(1)),
    ] {
        let wrapped = unit_multiplier.map(|value| message!(crate::rls::UInt32Value { value }));
        let limit = Some(message!(RateLimitOverride {
            requests_per_unit: 2,
            unit,
            unit_multiplier: wrapped
        }));
        let wire = request(vec![message!(RateLimitDescriptor { limit, ..descriptor(&[]) })]);
        let expected = expected.map(|seconds| {
            let window = Window::from_duration(Duration::from_secs(seconds)).unwrap();
            Some(Override::PerUnit { requests_per_unit: 2, window })
        });
        let found = unit_multiplier.unwrap_or_default();
        assert_eq!(
            descriptors(&wire, &[]).map(|all| all[0].limit_override),
            expected.map_err(|max| RequestError::InvalidMultiplier { descriptor: 0, found, max })
        );
        let encoded = wire.encode_to_vec();
        let view = RequestView::decode(&encoded, &BOUNDS);
        assert_eq!(view.map(|view| view.descriptors()[0].limit_override), expected.ok());
    }
}
