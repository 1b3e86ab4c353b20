//! A service that counts hits, and the loads that it is measured at.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;

use super::KEYS;
use super::lines::LineClient;
use crate::load::bodies::Bodies;
use crate::load::callers::{self, Caller, Pace, RUN_TIME_MAX, RunLength};
use crate::load::drive::{ConnectionPool, Shape};
use crate::load::method::Method;
use crate::load::outcome::Outcome;
use crate::load::picker::{Order, Picker};

/// The connections and calls of [`Load::Full`], over all addresses of a service.
const FULL: Shape = Shape { connections: 12, streams: 16 };

/// A running service.
pub(crate) struct Service {
    pub(crate) name: String,
    /// The version and origin of its binaries.
    pub(crate) build: String,
    /// Calls are spread over these.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The processes whose CPU time and memory count.
    pub(crate) pids: Vec<u32>,
    pub(crate) protocol: Protocol,
}

/// How a service is asked.
pub(crate) enum Protocol {
    Grpc(Method, Arc<Bodies>),
    /// Redis's inline `INCR`, followed by these commands. Each call in flight has a connection.
    Lines(&'static str),
}

/// Connections times calls in flight on each, or a fixed rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// One call at a time, to each address in turn.
    #[value(name = "1x1")]
    Lone,
    /// One call at a time, to the first address.
    #[value(name = "1x1-first")]
    LoneToFirst,
    #[value(name = "3x1")]
    Light,
    #[value(name = "2000/s")]
    Paced,
    #[value(name = "12x16")]
    Full,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

/// The connections to one service.
pub(super) struct Connected<'a> {
    pub(super) service: &'a Service,
    pools: Vec<ConnectionPool>,
    lines: Vec<LineClient>,
}

impl Service {
    /// Connects, and creates every client's counter.
    pub(super) async fn connect(&self) -> anyhow::Result<Connected<'_>> {
        let mut connected = Connected { service: self, pools: Vec::new(), lines: Vec::new() };
        for &address in self.addresses.iter().cycle().take(FULL.connections) {
            match self.protocol {
                Protocol::Grpc(method, _) => {
                    let shape = Shape { connections: 1, ..FULL };
                    connected.pools.push(ConnectionPool::connect(address, method, shape).await?);
                }
                Protocol::Lines(after) => {
                    for _ in 0..FULL.streams {
                        connected.lines.push(LineClient::connect(address, after).await?);
                    }
                }
            }
        }
        let pace = Pace::ClosedLoop(RunLength::Calls(KEYS.into()));
        connected.send(Load::Full, pace, Order::RoundRobin, 0).await?.check(Code::Ok)?;
        Ok(connected)
    }
}

impl Connected<'_> {
    pub(super) async fn run(
        &self,
        load: Load,
        time: Duration,
        round: u32,
    ) -> anyhow::Result<Outcome> {
        let pace = match load {
            Load::Paced => Pace::OpenLoop { per_second: 2_000, time },
            _ => Pace::ClosedLoop(RunLength::Time(time)),
        };
        self.send(load, pace, Order::Random, round).await
    }

    async fn send(
        &self,
        load: Load,
        pace: Pace,
        order: Order,
        round: u32,
    ) -> anyhow::Result<Outcome> {
        let count = match load {
            Load::Lone => self.service.addresses.len(),
            Load::LoneToFirst => 1,
            Load::Light => 3,
            Load::Paced | Load::Full => FULL.connections * FULL.streams,
        };
        let seeds = (u64::from(round) << 8..).take(count);
        if let Protocol::Grpc(_, bodies) = &self.service.protocol {
            let pools = self.pools.iter().cycle().zip(seeds);
            let callers = pools.flat_map(|(pool, seed)| pool.callers(bodies, order, seed, 1));
            return run(callers.collect(), load, pace).await;
        }
        let callers = self.lines.iter().zip(seeds);
        let callers = callers.map(|(client, seed)| client.caller(Picker::new(order, seed << 32)));
        run(callers.collect(), load, pace).await
    }
}

async fn run(all: Vec<impl Caller>, load: Load, pace: Pace) -> anyhow::Result<Outcome> {
    match load {
        Load::Lone => callers::run([InTurn(all)], pace, RUN_TIME_MAX).await,
        _ => callers::run(all, pace, RUN_TIME_MAX).await,
    }
}

/// One caller that uses several connections in turn.
struct InTurn<C>(Vec<C>);

impl<C: Caller> Caller for InTurn<C> {
    type Error = C::Error;

    fn call(&mut self, number: u64) -> impl Future<Output = Result<Code, C::Error>> + Send {
        let at = number as usize % self.0.len();
        self.0[at].call(number)
    }
}
