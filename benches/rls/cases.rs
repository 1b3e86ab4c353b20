//! Benchmark cases: the requests, and the response that Tollgate must give.
//!
//! The limits they match are in `limits.yaml` beside this file.

use std::num::NonZeroUsize;
use std::ops::Range;

use anyhow::{Context as _, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::RateLimitRequest;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_proto::rls::RateLimitResponse;
use tollgate_tests::rls;

use crate::load::drive::Shape;
use crate::load::method::RLS;
use crate::load::node::{DECIDE, NodeSpec};
use crate::load::process::ServerProcess;
use crate::load::workload::Workload;

/// The limits for the cases' domain.
pub(crate) const LIMITS: &str = include_str!("limits.yaml");

/// The cases' names, in the order they run.
pub(crate) const NAMES: [&str; 7] = [
    "one-key-ok",
    "one-key-over",
    "100k-keys-ok",
    "4-descriptors-ok",
    "wildcard-nested",
    "sliding-window",
    "token-bucket",
];

const DOMAIN: &str = "bench";
const MANY_KEYS: u32 = 100_000;

/// A node with the cases' limits. It has room for twice the keys of any case, so none is evicted.
pub(crate) fn node(workers: NonZeroUsize) -> NodeSpec {
    let sections = "counter_store: {max_counters: 2000000}\nratelimit_files: [limits.yaml]\n";
    NodeSpec { files: &[("limits.yaml", LIMITS)], ..NodeSpec::new(workers, DECIDE, sections) }
}

/// One kind of request.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) workload: Workload,
    /// Number of statuses in a response.
    descriptors: usize,
}

impl Case {
    pub(crate) fn named(name: &'static str) -> Option<Self> {
        let (requests, expected) = requests(name)?;
        let descriptors = requests.first().map_or(0, |request| request.descriptors.len());
        Some(Self { name, workload: Workload::new(RLS, requests, expected), descriptors })
    }

    /// Checks one full response, then sends every request once, so that all buckets exist.
    pub(crate) async fn prefill(
        &self,
        workload: &Workload,
        server: &ServerProcess,
    ) -> anyhow::Result<()> {
        let response: RateLimitResponse = workload.response(server).await.context(self.name)?;
        ensure!(response.statuses.len() == self.descriptors, "{}: {response:?}", self.name);
        let pool = workload.connect(server, Shape::PROXY).await?;
        workload.send(&pool, workload.bodies.count()).await.context(self.name)
    }
}

/// The requests of the case of that name, and what Tollgate must answer to each of them.
pub(crate) fn requests(name: &str) -> Option<(Vec<RateLimitRequest>, Code)> {
    Some(match name {
        "one-key-ok" => (vec![request([&[("remote_address", "203.0.113.7")]])], Code::Ok),
        "one-key-over" => (vec![request([&[("blocked", "203.0.113.7")]])], Code::OverLimit),
        "100k-keys-ok" => (many("remote_address"), Code::Ok),
        "4-descriptors-ok" => (vec![four_descriptors()], Code::Ok),
        "wildcard-nested" => (vec![nested()], Code::Ok),
        "sliding-window" => (many("sliding"), Code::Ok),
        "token-bucket" => (many("bucket"), Code::Ok),
        _ => return None,
    })
}

/// Requests of the keys numbered `range`, all different: one address each.
pub(crate) fn addresses(key: &str, range: Range<u32>) -> Vec<RateLimitRequest> {
    let request = |index: u32| {
        let [_, high, middle, low] = index.to_be_bytes();
        request([&[(key, &format!("10.{high}.{middle}.{low}"))]])
    };
    range.map(request).collect()
}

fn many(key: &str) -> Vec<RateLimitRequest> {
    addresses(key, 0..MANY_KEYS)
}

/// The request of a proxy that limits the route, the client, the endpoint and the tenant at once.
fn four_descriptors() -> RateLimitRequest {
    request([
        &[("generic_key", "orders")],
        &[("remote_address", "203.0.113.7")],
        &[("path", "/api/v2/orders"), ("method", "POST")],
        &[("x-tenant", "acme")],
    ])
}

fn nested() -> RateLimitRequest {
    request([&[("region", "eu-west-1"), ("route", "/api/v2/orders"), ("account", "acme")]])
}

/// A request of some descriptors, each a list of keys and values.
fn request<const N: usize>(descriptors: [&[(&str, &str)]; N]) -> RateLimitRequest {
    rls::requests(DOMAIN, descriptors.map(rls::descriptor).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_has_its_case() {
        for name in NAMES {
            let case = Case::named(name).unwrap();
            assert!(case.descriptors > 0, "{name} asks for something");
            assert!(case.workload.bodies.first().len() > 5, "{name} has a body");
        }
    }

    #[test]
    fn generated_keys_are_all_distinct() {
        let requests = many("key");
        let values = requests.iter().map(|request| &request.descriptors[0].entries[0].value);
        assert_eq!(values.collect::<std::collections::HashSet<_>>().len(), 100_000);
    }

    #[test]
    fn config_sets_workers_and_limits() {
        let NodeSpec { config, files, .. } = node(NonZeroUsize::new(3).unwrap());
        let start = "node: {workers: 3, shutdown_delay: 0s}\nlisteners: {grpc: {";
        assert!(config.starts_with(start), "{config}");
        assert!(config.contains(&format!("\nratelimit_files: [{}]\n", files[0].0)), "{config}");
    }

    #[test]
    fn limits_use_the_requested_domain() {
        assert!(LIMITS.contains(&format!("\ndomain: {DOMAIN}\n")));
    }
}
