//! Tests that the page is independent of leg completion order.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use proptest::prelude::*;
use tokio::task::yield_now;
use tollgate_core::route::PathPattern;
use tollgate_json::Pointer;

use super::leg::LegOutcome;
use super::*;
use crate::codes;
use crate::leg_template::LegTarget;
use crate::transform::StatusMap;
use crate::{BodyEdits, Forward, HeaderEdits, Placement, Service};

fn leg(at: usize, path: &str, names: &[Arc<str>], is_required: bool) -> Leg {
    let service = Arc::new(Service::new("s", []));
    let pattern = PathPattern::parse("/*").unwrap();
    let leg = Leg {
        name: format!("l{at}").into(),
        forward: Forward::new(&service, 0),
        method: Method::GET,
        target: LegTarget::parse(path, &pattern, names).unwrap(),
        is_required,
        default: "[]".into(),
        // Some share a path; the winner must not depend on timing.
        at: Pointer::parse(["/a", "/a/b", "/", "/c"][at % 4]).unwrap(),
        timeout: Duration::from_secs(1),
        request_headers: HeaderEdits::default(),
        response: BodyEdits {
            edits: Default::default(),
            bytes_max: 1_000,
            passes_non_json: false,
            checks_shape: false,
        },
        statuses: StatusMap::default(),
        placement: Placement::Replace,
        depends_on: 0,
        request: None,
        copied_headers: Box::default(),
    };
    Leg { depends_on: leg.references(), ..leg }
}

/// Composes legs that respond after the given number of yields; `None` fails.
fn composed(legs: &[Leg], responses: &[(Option<String>, u8)]) -> Result<String, usize> {
    let buffers = BufferBudget::ample();
    let parts: Vec<_> = legs.iter().map(|_| OnceCell::new()).collect();
    let send = |at: usize| {
        let (response, yields) = responses[at].clone();
        // Whatever it needs is there.
        let needs = legs[at].depends_on;
        assert!(
            (0..legs.len()).all(|other| needs & 1 << other == 0 || parts[other].get().is_some())
        );
        let buffers = &buffers;
        async move {
            for _ in 0..yields {
                yield_now().await;
            }
            let failed =
                || EdgeError { reason: "gone", ..EdgeError::new(codes::UPSTREAM_BROKEN, "") };
            let part =
                |text: String| LegOutcome::Part(buffers.hold(text.into_bytes()).unwrap(), None);
            (at, response.map_or_else(|| LegOutcome::Failed(failed()), part))
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    if let Some((at, _)) = runtime.block_on(run_legs(legs, &parts, send)) {
        return Err(at);
    }
    let compose = Composition {
        legs: legs.into(),
        timeout: Duration::ZERO,
        errors: Some(Pointer::parse("/errors").unwrap()),
        body_bytes_max: 0,
    };
    Ok(merge_page(&compose, &parts.iter().map(to_part).collect::<Vec<_>>()).unwrap().text)
}

proptest! {
    /// Each order of arrival gives the same bytes, whatever the legs answer and which of them wait
    /// for others.
    #[test]
    fn arrival_order_never_changes_page(
        legs in prop::collection::vec(
            (r#"(\{("[ab]": [0-9]\.[0-9]0, )?"b": (null|\{"c": 1\}|\[2 \])\}|[0-9]{1,20}|null)"#, any::<[bool; 3]>()),
            1..8,
        ),
        yields in prop::collection::vec(any::<[u8; 2]>(), 8),
    ) {
        let mut names: Vec<Arc<str>> = Vec::new();
        let (mut built, mut responses) = (Vec::new(), Vec::new());
        for (at, (text, [fails, waits, is_required])) in legs.into_iter().enumerate() {
            let path = match names.last() {
                Some(name) if waits => format!("/{{requests.{name}.b}}"),
                _ => "/".to_owned(),
            };
            built.push(leg(at, &path, &names, is_required));
            names.push(format!("l{at}").into());
            responses.push((!fails).then_some(text));
        }
        let order = |which: usize| {
            let yields = yields.iter().map(|yields| yields[which] % 8);
            composed(&built, &responses.iter().cloned().zip(yields).collect::<Vec<_>>())
        };
        // Of several that are required and fail, the first one ends the others.
        prop_assert_eq!(order(0).ok(), order(1).ok());
    }
}

#[test]
fn later_leg_wins_regardless_of_timing() {
    let legs: Vec<_> = (0..3).map(|at| leg(at, "/", &[], false)).collect();
    let responses =
        [r#"{"b":1,"x":1.0}"#, "2", r#"{"a":{"x":3}}"#].map(|text| Some(text.to_owned()));
    for yields in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let responses: Vec<_> = responses.iter().cloned().zip(yields).collect();
        assert_eq!(composed(&legs, &responses).unwrap(), r#"{"a":{"b":2,"x":3}}"#);
    }
    let missing = [(None, 0), (Some("2".to_owned()), 0), (None, 0)];
    let page = composed(&legs, &missing).unwrap();
    let errors =
        r#"[{"leg":"l0","status":502,"error":"gone"},{"leg":"l2","status":502,"error":"gone"}]"#;
    assert_eq!(page, format!(r#"{{"a":{{"b":2}},"errors":{errors}}}"#));
}
