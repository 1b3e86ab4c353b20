//! The cost of a decision without the network: the adapter is called in-process with encoded
//! messages.
//!
//! This isolates the difference between the two servers from socket and machine noise; the minimum
//! of many short measurements is close to the true cost.

use std::hint::black_box;
use std::sync::Arc;

use anyhow::{Context, ensure};
use futures_util::FutureExt as _;
use prost::Message;
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_proto::ratelimit::RequestBounds;
use tollgate_proto::rls::RateLimitResponse;
use tollgate_runtime::clock::SystemClock;
use tollgate_service::CallInfo;
use tollgate_service::decide::Decider;
use tollgate_service::grpc::RateLimit;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::{Api, EventQueue};

use super::cases::{LIMITS, requests};
use crate::load::runner::fastest_nanos;

/// The name for `--case`.
pub(crate) const NAME: &str = "in-process";

/// Calls per measurement: under a millisecond, so that many run uninterrupted.
const CALLS: u32 = 500;

/// Room for a response, as a node reserves it.
const RESPONSE_BYTES: usize = 128;

/// Bounds that no case reaches.
const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 100,
    entries_max: 32,
    domain_bytes_max: 1_000,
    key_bytes_max: 1_000,
    value_bytes_max: 10_000,
};

/// Nanoseconds per decision.
pub(crate) fn measure(case: &'static str) -> anyhow::Result<f64> {
    let service = service(decider()?);
    let (messages, expected) = requests(case).with_context(|| format!("no case {case}"))?;
    let messages: Vec<_> = messages.iter().map(Message::encode_to_vec).collect();
    for message in &messages {
        let response = call(&service, message, CallInfo::default()).context("no decision")?;
        let response = RateLimitResponse::decode(&*response)?;
        ensure!(response.overall_code() == expected, "{case}: {response:?}");
    }
    let mut messages = messages.iter().cycle();
    Ok(fastest_nanos(CALLS, || call(&service, black_box(messages.next()?), CallInfo::default())))
}

/// The encoded response, unless the call fails. It never waits on a single node.
pub(crate) fn call(service: &RateLimit, message: &[u8], call: CallInfo) -> Option<Vec<u8>> {
    let mut response = Vec::with_capacity(RESPONSE_BYTES);
    service
        .answer_encoded(message, call, &http::HeaderMap::new(), &mut response)
        .now_or_never()??
        .ok()?;
    Some(response)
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
    let bounds = store::ShardBounds { keys_max: 1 << 20, bytes_max: 1 << 30 };
    let decider = Decider::new(active, secret, bounds, Arc::new(SystemClock::start()));
    decider.activity().enable(EventQueue::new(Arc::clone(decider.clock())));
    Ok(Arc::new(decider))
}
