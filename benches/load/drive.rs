//! The load driver: a pool of HTTP/2 connections with a fixed number of calls in flight on each.
//!
//! Everything runs on the caller's runtime, which should be current-thread.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use h2::client::SendRequest;
use http::Request;
use prost::Message;
use tokio::task::JoinSet;

use super::bodies::Bodies;
use super::call::{connect, exchange, request};
use super::callers::{self, Caller, Pace, RunLength, with_timeout};
use super::method::Method;
use super::outcome::Outcome;
use super::picker::{Order, Picker};
use super::response::{CallError, message};

/// Connections are local: one that is not there within this time will not come.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

/// The concurrency of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) connections: usize,
    /// Calls in flight on each connection.
    pub(crate) streams: usize,
}

impl Shape {
    /// One call at a time.
    pub(crate) const SERIAL: Self = Self { connections: 1, streams: 1 };
    /// The connections of one busy proxy.
    pub(crate) const PROXY: Self = Self { connections: 8, streams: 16 };
}

impl fmt::Display for Shape {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}x{}", self.connections, self.streams)
    }
}

/// One run's work.
#[derive(Clone, Debug)]
pub(crate) struct RunSpec {
    pub(crate) bodies: Arc<Bodies>,
    pub(crate) order: Order,
    pub(crate) length: RunLength,
    pub(crate) seed: u64,
    /// After this time the run fails.
    pub(crate) time_max: Duration,
}

/// Connected and ready; its connections end when it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPool {
    senders: Vec<SendRequest<Bytes>>,
    streams: usize,
    method: Method,
    request: Request<()>,
    /// The tasks that move the connections' frames; dropping the set ends them.
    _connections: JoinSet<()>,
}

impl ConnectionPool {
    /// Opens the connections, each with `TCP_NODELAY`.
    pub(crate) async fn connect(
        address: SocketAddr,
        method: Method,
        shape: Shape,
    ) -> anyhow::Result<Self> {
        let request = request(address, method.path)?;
        let mut connections = JoinSet::new();
        let senders = with_timeout(CONNECT_TIME_MAX, async {
            let mut senders = Vec::with_capacity(shape.connections);
            for _ in 0..shape.connections {
                senders.push(connect(address, &mut connections).await?);
            }
            Ok(senders)
        })
        .await
        .with_context(|| format!("connecting to {address}"))?;
        let streams = shape.streams;
        Ok(Self { senders, streams, method, request, _connections: connections })
    }

    /// Sends this token with every call.
    pub(crate) fn with_token(mut self, token: &str) -> anyhow::Result<Self> {
        self.request.headers_mut().insert("authorization", format!("Bearer {token}").parse()?);
        Ok(self)
    }

    /// One call, outside of any measurement, and its whole answer.
    pub(crate) async fn call_once<M: Message + Default>(
        &self,
        body: Bytes,
        time_max: Duration,
    ) -> anyhow::Result<M> {
        let mut sender = self.senders.first().cloned().context("the pool has no connection")?;
        with_timeout(time_max, async {
            let framed = exchange(&mut sender, self.request.clone(), body).await?;
            Ok(M::decode(message(&framed)?)?)
        })
        .await
    }

    /// Makes all calls of `work`, as many at once as the shape says.
    pub(crate) async fn run(&self, work: &RunSpec) -> anyhow::Result<Outcome> {
        let count = self.senders.len() * self.streams;
        let callers = self.callers(&work.bodies, work.order, work.seed, count);
        callers::run(callers, Pace::ClosedLoop(work.length), work.time_max).await
    }

    /// Makes `count` callers, spread evenly over the connections.
    pub(crate) fn callers(
        &self,
        bodies: &Arc<Bodies>,
        order: Order,
        seed: u64,
        count: usize,
    ) -> impl Iterator<Item = ProxyCaller> {
        let senders = self.senders.iter().cycle().take(count);
        senders.enumerate().map(move |(index, sender)| ProxyCaller {
            sender: sender.clone(),
            method: self.method,
            request: self.request.clone(),
            bodies: Arc::clone(bodies),
            picks: Picker::new(order, seed.wrapping_shl(32) ^ index as u64),
        })
    }
}

/// A caller that behaves like a proxy.
#[derive(Debug)]
pub(crate) struct ProxyCaller {
    sender: SendRequest<Bytes>,
    method: Method,
    request: Request<()>,
    bodies: Arc<Bodies>,
    picks: Picker,
}

impl Caller for ProxyCaller {
    type Error = CallError;

    async fn call(&mut self, number: u64) -> Result<Code, CallError> {
        let body = self.bodies.at(self.picks.next(number, self.bodies.count()));
        let framed = exchange(&mut self.sender, self.request.clone(), body).await?;
        Ok((self.method.code)(message(&framed)?)?)
    }
}
