//! The measured caller: open loop, at most a few calls per millisecond.

use std::time::Duration;

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_tests::rls::{RateLimitServiceClient, request};
use tonic::Status;
use tonic::transport::Channel;

use crate::load::callers::{self, Caller, Pace};
use crate::load::outcome::Outcome;

/// A limit that the caller never reaches.
pub(crate) const LIMITS: &str = "
domain: honest
descriptors:
  - {key: client, rate_limit: {unit: year, requests_per_unit: 4000000000}}
";

/// Calls that may be in flight on its connection.
const CALLERS: usize = 16;

/// Answers may come so much later than the last call.
const LATE_MAX: Duration = Duration::from_secs(30);

/// The caller's connection.
pub(crate) type Client = RateLimitServiceClient<Channel>;

struct HonestCaller(Client);

impl Caller for HonestCaller {
    type Error = Status;

    async fn call(&mut self, _: u64) -> Result<Code, Status> {
        let response = self.0.should_rate_limit(request("honest", &[("client", "honest")])).await?;
        Ok(response.into_inner().overall_code())
    }
}

/// Makes so many calls a second for so long.
pub(crate) async fn run(
    client: &Client,
    per_second: u64,
    time: Duration,
) -> anyhow::Result<Outcome> {
    let callers = (0..CALLERS).map(|_| HonestCaller(client.clone()));
    callers::run(callers, Pace::OpenLoop { per_second, time }, time + LATE_MAX).await
}
