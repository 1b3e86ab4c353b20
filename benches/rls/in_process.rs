//! The cost of a decision without the network: the adapter is called in-process with decoded
//! messages.
//!
//! This isolates the difference between the two servers from socket and machine noise; the minimum
//! of many short measurements is close to the true cost.

use std::hint::black_box;
use std::sync::Arc;

use anyhow::{Context, ensure};
use futures_util::FutureExt as _;
use serde::Serialize;
use tollgate_benches::clock::Stopwatch;
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_proto::ratelimit::Bounds;
use tollgate_proto::rls::{RateLimitRequest, RateLimitResponse};
use tollgate_runtime::clock::SystemClock;
use tollgate_service::CallInfo;
use tollgate_service::decide::{ActiveConfig, Decider};
use tollgate_service::error::CallError;
use tollgate_service::grpc::RateLimit;
use tollgate_telemetry::activity::{Api, EventQueue};

use super::cases::{LIMITS, requests};

/// Its `--case` name.
pub(crate) const NAME: &str = "in-process";

/// Measurements per case.
const ROUNDS: usize = 1_000;

/// Calls per measurement: under a millisecond, so that many run uninterrupted.
const CALLS: usize = 500;

/// Bounds that no case reaches.
const BOUNDS: Bounds = Bounds {
    descriptors_max: 100,
    entries_max: 32,
    domain_bytes_max: 1_000,
    key_bytes_max: 1_000,
    value_bytes_max: 10_000,
};

/// The result for one case.
#[derive(Debug, Serialize)]
pub(crate) struct InProcess {
    pub(crate) case: &'static str,
    /// From the fastest measurement.
    pub(crate) nanos_per_decision: f64,
}

/// Measures one case.
pub(crate) fn measure(case: &'static str) -> anyhow::Result<InProcess> {
    let service = service(decider()?);
    let (messages, expected) = requests(case).with_context(|| format!("no case {case}"))?;
    for message in &messages {
        let response = call(&service, message)?;
        ensure!(response.overall_code() == expected, "{case}: {response:?}");
    }
    let mut messages = messages.iter().cycle();
    let mut least = f64::INFINITY;
    for _ in 0..ROUNDS {
        let stopwatch = Stopwatch::start();
        for message in messages.by_ref().take(CALLS) {
            black_box(call(&service, black_box(message)).is_ok());
        }
        least = least.min(stopwatch.elapsed().as_secs_f64() * 1e9 / CALLS as f64);
    }
    Ok(InProcess { case, nanos_per_decision: least })
}

/// Calls the service, which never waits on a single node.
pub(crate) fn call(
    service: &RateLimit,
    message: &RateLimitRequest,
) -> Result<RateLimitResponse, CallError> {
    let waits = || Err(CallError::Malformed("a lone node waits".to_owned()));
    service.answer(message, CallInfo::default()).now_or_never().unwrap_or_else(waits)
}

/// The service as a node would build it.
pub(crate) fn service(decider: Arc<Decider>) -> RateLimit {
    RateLimit::new(decider, BOUNDS, Api::Rls)
}

/// A node's decider with the cases' limits.
pub(crate) fn decider() -> anyhow::Result<Arc<Decider>> {
    let files = tempfile::tempdir().context("a temporary directory")?;
    std::fs::write(files.path().join("bench.yaml"), LIMITS)?;
    let text = format!("ratelimit_files: [{:?}]", files.path());
    let config = Config::parse("bench", &text, files.path())?;
    let secret = KeySecret::new([9; 16]);
    let active = ActiveConfig::new(config.domains()?, ResponseOptions::default(), &secret);
    let bounds = store::Bounds { keys_max: 1 << 20, bytes_max: 1 << 30 };
    let decider = Decider::new(active, secret, bounds, Arc::new(SystemClock::start()));
    decider.activity().enable(EventQueue::new(Arc::clone(decider.clock())));
    Ok(Arc::new(decider))
}
