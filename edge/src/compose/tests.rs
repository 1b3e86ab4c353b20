//! Legs in any order, and the page that they become.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use proptest::prelude::*;
use tokio::task::yield_now;
use tollgate_core::route::PathPattern;
use tollgate_json::Pointer;

use super::leg::Answer as OfLeg;
use super::*;
use crate::leg_template::LegTarget;
use crate::transform::Statuses;
use crate::{BodyEdits, Edits, Forward, Service};

fn leg(at: usize, path: &str, names: &[Arc<str>], is_required: bool) -> Leg {
    let service = Arc::new(Service::new("s", []));
    let pattern = PathPattern::parse("/*").unwrap();
    Leg {
        name: format!("l{at}").into(),
        forward: Forward::to(&service, 0),
        method: Method::GET,
        target: LegTarget::parse(path, &pattern, names).unwrap(),
        is_required,
        default: "[]".into(),
        // Some share a place: which of them counts is not to depend on who was first.
        at: Pointer::parse(["/a", "/a/b", "/", "/c"][at % 4]).unwrap(),
        timeout: Duration::from_secs(1),
        request_headers: Edits::default(),
        response: BodyEdits {
            edits: tollgate_json::Edits::default(),
            bytes_max: 1_000,
            passes_others: false,
        },
        statuses: Statuses::default(),
    }
}

/// What all legs answer, after so many turns of the others; `None` fails.
fn composed(legs: &[Leg], answers: &[(Option<String>, u8)]) -> Result<String, usize> {
    let buffers = Buffers::default();
    let parts: Vec<_> = legs.iter().map(|_| OnceCell::new()).collect();
    let ask = |at: usize| {
        let (answer, turns) = answers[at].clone();
        // Whatever it needs is there.
        let needs = legs[at].target.waits_for;
        assert!(
            (0..legs.len()).all(|other| needs & 1 << other == 0 || parts[other].get().is_some())
        );
        let buffers = &buffers;
        async move {
            for _ in 0..turns {
                yield_now().await;
            }
            let failed = || Failure::new(StatusCode::BAD_GATEWAY, "gone", "");
            let part = |text: String| OfLeg::Part(buffers.hold(text.into_bytes()).unwrap(), None);
            (at, answer.map_or_else(|| OfLeg::Failed(failed()), part))
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    if let Some((at, _)) = runtime.block_on(run(legs, &parts, ask)) {
        return Err(at);
    }
    let compose = Composition {
        legs: legs.into(),
        timeout: Duration::ZERO,
        errors: Some(Pointer::parse("/errors").unwrap()),
        body_bytes_max: 0,
    };
    Ok(page(&compose, &parts.iter().map(part_of).collect::<Vec<_>>()).unwrap().text)
}

proptest! {
    /// Each order of arrival gives the same bytes, whatever the legs answer and which of them wait for others.
    #[test]
    fn any_order_of_arrival_gives_one_page(
        legs in prop::collection::vec(
            (r#"(\{("[ab]": [0-9]\.[0-9]0, )?"b": (null|\{"c": 1\}|\[2 \])\}|[0-9]{1,20}|null)"#, any::<[bool; 3]>()),
            1..8,
        ),
        turns in prop::collection::vec(any::<[u8; 2]>(), 8),
    ) {
        let mut names: Vec<Arc<str>> = Vec::new();
        let (mut made, mut answers) = (Vec::new(), Vec::new());
        for (at, (text, [fails, waits, is_required])) in legs.into_iter().enumerate() {
            let path = match names.last() {
                Some(name) if waits => format!("/{{legs.{name}.b}}"),
                _ => "/".to_owned(),
            };
            made.push(leg(at, &path, &names, is_required));
            names.push(format!("l{at}").into());
            answers.push((!fails).then_some(text));
        }
        let order = |which: usize| {
            let turns = turns.iter().map(|turns| turns[which] % 8);
            composed(&made, &answers.iter().cloned().zip(turns).collect::<Vec<_>>())
        };
        // Of several that are required and fail, the first one ends the others.
        prop_assert_eq!(order(0).ok(), order(1).ok());
    }
}

#[test]
fn later_legs_win_whoever_is_first() {
    let legs: Vec<_> = (0..3).map(|at| leg(at, "/", &[], false)).collect();
    let answers = [r#"{"b":1,"x":1.0}"#, "2", r#"{"a":{"x":3}}"#].map(|text| Some(text.to_owned()));
    for turns in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let answers: Vec<_> = answers.iter().cloned().zip(turns).collect();
        assert_eq!(composed(&legs, &answers).unwrap(), r#"{"a":{"b":2,"x":3}}"#);
    }
    let missing = [(None, 0), (Some("2".to_owned()), 0), (None, 0)];
    let page = composed(&legs, &missing).unwrap();
    let errors =
        r#"[{"leg":"l0","status":502,"error":"gone"},{"leg":"l2","status":502,"error":"gone"}]"#;
    assert_eq!(page, format!(r#"{{"a":{{"b":2}},"errors":{errors}}}"#));
}
