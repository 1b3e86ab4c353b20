//! The client modes, each with its concurrency.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_service_client::RateLimitServiceClient;
use envoy_types::pb::envoy::service::ratelimit::v3::{RateLimitRequest, rate_limit_response::Code};
use tollgate_client::{Check, Client, Decide as _, Decision, Transport};
use tollgate_tests::rls;
use tonic::transport::{Channel, Endpoint};

use super::KEYS;
use crate::load::client::client;

/// The limit under test; it is never reached.
pub(crate) const LIMIT: &str = "bench";

/// Checks in a batch.
const BATCH: u64 = 100;

/// A client mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Case {
    /// The rate-limit protocol, one call per decision: the baseline.
    Rls,
    /// The client crate, a call a decision.
    Unary,
    /// The client crate, 100 decisions a call.
    Batch,
    /// The client crate, all decisions over one stream.
    Stream,
}

impl Case {
    pub(crate) const ALL: [Self; 4] = [Self::Rls, Self::Unary, Self::Batch, Self::Stream];
    pub(crate) const NAMES: [&str; 4] = ["rls", "unary", "batch", "stream"];

    pub(crate) const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Calls that wait for their answers at the same time: 64 for single decisions, so that neither
    /// side runs dry, and as many decisions in batches.
    pub(crate) const fn concurrency(self) -> u64 {
        match self {
            Self::Rls | Self::Unary | Self::Stream => 64,
            Self::Batch => 4,
        }
    }
}

/// A connected client.
pub(crate) enum Load {
    Rls(RateLimitServiceClient<Channel>),
    Client(Client),
    Batches(Client),
}

impl Load {
    pub(crate) async fn connect(case: Case, address: SocketAddr) -> anyhow::Result<Self> {
        let client = |transport| client(address, transport);
        Ok(match case {
            Case::Rls => {
                let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
                Self::Rls(RateLimitServiceClient::new(channel))
            }
            Case::Unary => Self::Client(client(Transport::Calls)?),
            Case::Stream => Self::Client(client(Transport::Stream)?),
            Case::Batch => Self::Batches(client(Transport::Calls)?),
        })
    }

    fn concurrency(&self) -> u64 {
        match self {
            Self::Rls(_) => Case::Rls.concurrency(),
            Self::Client(_) => Case::Unary.concurrency(),
            Self::Batches(_) => Case::Batch.concurrency(),
        }
    }

    /// Requests at least so many decisions, all of which must allow; returns how many were made.
    pub(crate) async fn run(&self, decisions: u64) -> anyhow::Result<u64> {
        let each = decisions.div_ceil(self.concurrency());
        let workers = (0..self.concurrency()).map(|worker| self.send(worker * each, each));
        let counts = futures_util::future::try_join_all(workers).await?;
        Ok(counts.into_iter().sum())
    }

    async fn send(&self, first: u64, count: u64) -> anyhow::Result<u64> {
        match self {
            Self::Rls(client) => {
                let mut client = client.clone();
                for number in first..first + count {
                    let response = client.should_rate_limit(request(number)).await?.into_inner();
                    ensure!(response.overall_code() == Code::Ok, "{response:?}");
                }
                Ok(count)
            }
            Self::Client(client) => {
                for number in first..first + count {
                    expect_allowed(&client.check(&check(number)).await?)?;
                }
                Ok(count)
            }
            Self::Batches(client) => {
                let batches = count.div_ceil(BATCH);
                for batch in 0..batches {
                    let start = first + batch * BATCH;
                    let checks: Vec<_> = (start..start + BATCH).map(check).collect();
                    for decision in client.check_batch(&checks).await? {
                        expect_allowed(&decision?)?;
                    }
                }
                Ok(batches * BATCH)
            }
        }
    }
}

fn expect_allowed(decision: &Decision) -> anyhow::Result<()> {
    ensure!(decision.allowed(), "{decision:?}");
    decision.remaining().context("a limit that was not counted").map(drop)
}

fn key(number: u64) -> String {
    format!("client-{}", number % KEYS)
}

fn check(number: u64) -> Check {
    Check::limit(LIMIT).value("client", key(number))
}

fn request(number: u64) -> RateLimitRequest {
    rls::request("tollgate", &[("limit", LIMIT), ("client", &key(number))])
}
