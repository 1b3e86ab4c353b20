//! The benchmark cases: a workload and an API.
//!
//! All limits are named, so a request that matches several is atomic. Nothing is ever denied,
//! because denials would come from a node's cache.

use std::sync::Arc;

use envoy_types::pb::envoy::service::ratelimit::v3::RateLimitRequest;
use tollgate_client::{Check, Descriptor};
use tollgate_tests::rls;

use crate::load::bodies::Bodies;

/// The limits of all nodes. The great numbers are never reached; `flood` is of the case of this
/// name.
pub(crate) const LIMITS: &str = "limits:
  client: {by: [tenant, client], limit: 4000000000, window: 365d}
  route: {by: [route], limit: 4000000000, window: 365d}
  ip: {by: [ip], limit: 4000000000, window: 365d}
  global: {limit: 4000000000, window: 365d}
  flood: {by: [flood], limit: 1000, window: 1h}
";

/// The domain of named limits.
const DOMAIN: &str = "tollgate";

/// The key of the entry that names the limit.
const LIMIT: &str = "limit";

/// Clients, each with an address of its own.
const KEYS: usize = 100_000;

/// Routes that they ask for.
const ROUTES: usize = 100;

/// The API that a case uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    /// The rate-limit protocol, a call a decision.
    Rls,
    /// `CheckStream` of the decision API.
    Stream,
}

/// The requests of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Workload {
    /// One limit, the client's, or four: client, route, address, and one for all.
    pub(crate) has_four_limits: bool,
    /// Always the same client, or one of many.
    pub(crate) is_hot: bool,
}

/// A workload over an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) api: Api,
    pub(crate) workload: Workload,
}

const fn case(name: &'static str, api: Api, has_four_limits: bool, is_hot: bool) -> Case {
    Case { name, api, workload: Workload { has_four_limits, is_hot } }
}

/// In the order in which they run.
pub(crate) const CASES: [Case; 8] = [
    case("rls-1-limit", Api::Rls, false, false),
    case("rls-1-limit-hot", Api::Rls, false, true),
    case("rls-4-limits", Api::Rls, true, false),
    case("rls-4-limits-hot", Api::Rls, true, true),
    case("stream-1-limit", Api::Stream, false, false),
    case("stream-1-limit-hot", Api::Stream, false, true),
    case("stream-4-limits", Api::Stream, true, false),
    case("stream-4-limits-hot", Api::Stream, true, true),
];

/// A descriptor: a limit's name, and the values that it counts by.
type DescriptorSpec = (&'static str, Vec<(&'static str, String)>);

/// A workload's requests, prepared for both APIs.
#[derive(Clone, Debug)]
pub(crate) struct Requests {
    pub(crate) bodies: Arc<Bodies>,
    pub(crate) checks: Arc<Vec<Check>>,
}

impl Requests {
    /// Client number `n` belongs to tenant `n`, round and round.
    pub(crate) fn new(workload: Workload, tenants: &[String]) -> Self {
        let count = if workload.is_hot { 1 } else { KEYS };
        let specs_for = |number| {
            let mut specs = all_limits(number, tenants);
            specs.truncate(if workload.has_four_limits { specs.len() } else { 1 });
            specs
        };
        Self::encode(&(0..count).map(specs_for).collect::<Vec<_>>())
    }

    /// Requests of one limit and one key.
    pub(crate) fn single(limit: &'static str, key: &'static str, value: String) -> Self {
        Self::encode(&[vec![(limit, vec![(key, value)])]])
    }

    fn encode(all: &[Vec<DescriptorSpec>]) -> Self {
        let bodies = Bodies::encode(all.iter().map(|specs| message(specs)));
        Self {
            bodies: Arc::new(bodies),
            checks: Arc::new(all.iter().map(|specs| check(specs)).collect()),
        }
    }
}

fn all_limits(number: usize, tenants: &[String]) -> Vec<DescriptorSpec> {
    let tenant = number.checked_rem(tenants.len()).and_then(|at| tenants.get(at));
    let tenant = tenant.cloned().unwrap_or_default();
    let [.., high, middle, low] = number.to_be_bytes();
    vec![
        ("client", vec![("tenant", tenant), ("client", format!("client-{number}"))]),
        ("route", vec![("route", format!("/api/v2/route-{}", number % ROUTES))]),
        ("ip", vec![("ip", format!("10.{high}.{middle}.{low}"))]),
        ("global", Vec::new()),
    ]
}

fn message(specs: &[DescriptorSpec]) -> RateLimitRequest {
    let descriptor = |(limit, values): &DescriptorSpec| {
        let values = values.iter().map(|(key, value)| (*key, value.as_str()));
        rls::descriptor(&std::iter::once((LIMIT, *limit)).chain(values).collect::<Vec<_>>())
    };
    rls::requests(DOMAIN, specs.iter().map(descriptor).collect())
}

fn check(specs: &[DescriptorSpec]) -> Check {
    if let [(limit, values)] = specs {
        let of_limit = Check::limit(*limit);
        return values.iter().fold(of_limit, |check, (key, value)| check.value(*key, value));
    }
    let descriptor = |(limit, values): &DescriptorSpec| {
        let values = values.iter().map(|(key, value)| (*key, value.clone()));
        Descriptor::new(std::iter::once((LIMIT, (*limit).to_owned())).chain(values))
    };
    Check::descriptors(DOMAIN, specs.iter().map(descriptor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workload_has_one_request_per_key() {
        let tenants = ["t".to_owned()];
        for case in CASES {
            let requests = Requests::new(case.workload, &tenants);
            let count = if case.workload.is_hot { 1 } else { KEYS };
            assert_eq!(requests.bodies.count(), count as u64, "{}", case.name);
            assert_eq!(requests.checks.len(), count, "{}", case.name);
        }
    }

    #[test]
    fn four_limits_make_four_descriptors() {
        let specs = all_limits(70_001, &["t".to_owned()]);
        let message = message(&specs);
        assert_eq!(message.descriptors.len(), 4);
        assert_eq!(message.descriptors[2].entries[1].value, "10.1.17.113");
        assert_eq!(message.descriptors[3].entries.len(), 1);
    }
}
