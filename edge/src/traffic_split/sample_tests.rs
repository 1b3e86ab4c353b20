//! Tests how requests count for their version.

use std::time::Duration;

use http::Response;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{ClientId, VersionStats};

use super::{Directive, EdgeRollout, Ending, Expected, VersionSample};
use crate::upstream::UpstreamError;

const START: Monotonic = Monotonic::from_nanos(0);
const TIME: Duration = Duration::from_millis(300);

const COMPLETE: Ending = Ending {
    time_to_headers: Some(Duration::from_millis(1)),
    duration: TIME,
    is_complete: true,
    is_broken: false,
    grpc_status: None,
    attempts: 1,
};

fn begin() -> VersionSample {
    let rollout = EdgeRollout::new("next", "shop", "shop-next", &[]);
    VersionSample::begin(&rollout, true, ClientId(0), START)
}

fn responded(status: u16, expected: Expected) -> VersionSample {
    let mut sample = begin();
    sample.expected = expected;
    sample.classify(&Ok(Response::builder().status(status).body(()).unwrap()), None);
    sample
}

fn stats(sample: &VersionSample) -> VersionStats {
    sample.rollout.stats(START.plus(TIME)).1.canary
}

/// The counter that the request ends in.
fn counted(sample: &VersionSample, ending: Ending) -> &'static str {
    sample.count(&ending);
    let VersionStats { requests, errors, refusals, retries, abandoned, .. } = stats(sample);
    let names = ["error", "refused", "retried", "abandoned", "success"];
    let counts = [errors, refusals, retries, abandoned, requests];
    counts.iter().position(|count| *count > 0).map_or("nothing", |at| names[at])
}

#[test]
fn every_http_status_is_judged() {
    for (statuses, expected) in [
        (&[200, 204, 304][..], "success"),
        (&[302, 307, 400, 401, 404, 429, 501, 505], "refused"),
        (&[500, 502, 503, 504, 599], "error"),
    ] {
        for status in statuses {
            let sample = responded(*status, Expected::Response);
            assert_eq!(counted(&sample, COMPLETE), expected, "{status}");
        }
    }
}

#[test]
fn every_grpc_status_is_judged() {
    for status in 0..=17 {
        let expected = match status {
            0 => "success",
            2 | 4 | 13 | 14 | 15 | 17 => "error",
            _ => "refused",
        };
        let in_trailers = Ending { grpc_status: Some(status), ..COMPLETE };
        assert_eq!(counted(&responded(200, Expected::GrpcStatus), in_trailers), expected);
        let mut sample = begin();
        let head = Response::builder().header("grpc-status", status).body(()).unwrap();
        sample.classify(&Ok(head), None);
        assert_eq!(counted(&sample, COMPLETE), expected, "{status} in the headers");
    }
    assert_eq!(counted(&responded(200, Expected::GrpcStatus), COMPLETE), "error", "no status");
}

#[test]
fn declined_upgrade_is_a_refusal() {
    for (status, expected) in [(101, "success"), (200, "refused"), (302, "refused"), (502, "error")]
    {
        assert_eq!(counted(&responded(status, Expected::Upgrade), COMPLETE), expected, "{status}");
    }
}

#[test]
fn end_of_response_decides() {
    for (ending, expected) in [
        (Ending { is_complete: false, is_broken: true, ..COMPLETE }, "error"),
        (Ending { is_complete: false, ..COMPLETE }, "abandoned"),
        (Ending { attempts: 2, ..COMPLETE }, "retried"),
    ] {
        assert_eq!(counted(&responded(200, Expected::Response), ending), expected, "{ending:?}");
    }
}

#[test]
fn missing_response_counts_after_waiting() {
    let left = Ending { time_to_headers: None, is_complete: false, ..COMPLETE };
    assert_eq!(counted(&begin(), left), "abandoned");
    assert_eq!(counted(&begin(), Ending { duration: Duration::ZERO, ..left }), "nothing");
    for (error, deadline_millis, expected) in [
        (UpstreamError::Deadline, 100, "error"),
        (UpstreamError::Deadline, 50, "abandoned"),
        (UpstreamError::Unreachable, 50, "error"),
        (UpstreamError::BodyTooLong, 50, "nothing"),
    ] {
        let mut sample = begin();
        sample.classify::<()>(&Err(error), Some(Duration::from_millis(deadline_millis)));
        assert_eq!(counted(&sample, COMPLETE), expected, "{error:?}");
    }
}

#[test]
fn duration_counts_within_its_epoch() {
    let is_long = |stats: VersionStats| stats.duration.quantile(1.0).map(|time| time >= TIME);
    let sample = responded(200, Expected::Response);
    assert_eq!((stats(&sample).requests, is_long(stats(&sample))), (0, Some(true)), "in flight");
    sample.rollout.apply(Directive { epoch: 1, ..Directive::default() });
    sample.count(&COMPLETE);
    assert_eq!((stats(&sample).requests, is_long(stats(&sample))), (1, None));
}
