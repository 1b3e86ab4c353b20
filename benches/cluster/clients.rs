//! The connections to each node, and the callers that share them.

use std::net::SocketAddr;
use std::sync::Arc;

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_client::{Check, Client, Decide as _, Error, Transport};

use super::cases::{Api, Requests};
use crate::load::callers::{self, Caller, Pace, RUN_TIME_MAX};
use crate::load::client::client;
use crate::load::drive::{ConnectionPool, Shape};
use crate::load::method::RLS;
use crate::load::outcome::Outcome;
use crate::load::picker::{Order, Picker};

/// Connections to each node for calls of the rate-limit protocol, and as many streams, each with a
/// connection of its own. A node takes 256 checks of a stream at once.
const CONNECTIONS: usize = 4;

/// Calls in flight over all nodes.
const CALLS: usize = 192;

/// Checks in flight over all streams.
const CHECKS: usize = 960;

/// All connections to one node.
#[derive(Debug)]
pub(crate) struct NodeClient {
    pub(crate) pool: ConnectionPool,
    streams: Vec<Client>,
}

impl NodeClient {
    pub(crate) async fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let shape = Shape { connections: CONNECTIONS, streams: CALLS / CONNECTIONS };
        let pool = ConnectionPool::connect(address, RLS, shape).await?;
        let streams = (0..CONNECTIONS).map(|_| client(address, Transport::Stream));
        Ok(Self { pool, streams: streams.collect::<Result<_, _>>()? })
    }
}

/// A part of the load: which requests go to which node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share<'a> {
    pub(crate) node: &'a NodeClient,
    pub(crate) order: Order,
}

/// Runs all shares concurrently, with equal numbers of callers.
pub(crate) async fn run(
    api: Api,
    requests: &Requests,
    shares: &[Share<'_>],
    pace: Pace,
    seed: u64,
) -> anyhow::Result<Outcome> {
    let numbered = shares.iter().zip(seed.wrapping_shl(8)..);
    match api {
        Api::Rls => {
            let each = CALLS / shares.len().max(1);
            let callers = numbered.flat_map(|(share, seed)| {
                share.node.pool.callers(&requests.bodies, share.order, seed, each)
            });
            callers::run(callers, pace, RUN_TIME_MAX).await
        }
        Api::Stream => {
            let each = CHECKS / shares.len().max(1);
            let callers = numbered.flat_map(|(share, seed)| share.streamers(requests, seed, each));
            callers::run(callers, pace, RUN_TIME_MAX).await
        }
    }
}

impl Share<'_> {
    /// Makes `count` callers, spread evenly over the streams.
    fn streamers(
        &self,
        requests: &Requests,
        seed: u64,
        count: usize,
    ) -> impl Iterator<Item = Streamer> {
        let clients = self.node.streams.iter().cycle().take(count);
        clients.enumerate().map(move |(index, client)| Streamer {
            client: client.clone(),
            checks: Arc::clone(&requests.checks),
            picks: Picker::new(self.order, seed.wrapping_shl(32) ^ index as u64),
        })
    }
}

/// Has one check in flight on a stream that it shares with others.
struct Streamer {
    client: Client,
    checks: Arc<Vec<Check>>,
    picks: Picker,
}

impl Caller for Streamer {
    type Error = Error;

    async fn call(&mut self, number: u64) -> Result<Code, Error> {
        let position = self.picks.next(number, self.checks.len() as u64);
        let check = usize::try_from(position).ok().and_then(|position| self.checks.get(position));
        let Some(check) = check else { return Ok(Code::Unknown) };
        let decision = self.client.check(check).await?;
        Ok(if decision.allowed() { Code::Ok } else { Code::OverLimit })
    }
}
