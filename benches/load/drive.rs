//! The load driver: a pool of HTTP/2 connections with a fixed number of calls in flight on each.
//!
//! Everything runs on the caller's runtime, which should be current-thread.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use h2::client::SendRequest;
use http::Request;
use prost::Message;
use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::bodies::Bodies;
use crate::call::{connect, exchange, request};
use crate::callers::{self, Caller, Pace};
use crate::method::Method;
use crate::outcome::Outcome;
use crate::picker::Picker;
use crate::response::{CallError, message};

pub use crate::callers::RunLength;
pub use crate::picker::Order;

/// Connections are local: one that is not there within this time will not come.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

/// Why connecting or a run failed.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The path does not make a URI.
    #[error("path {path:?}: {source}")]
    Path {
        /// The path as given.
        path: String,
        /// What the parser says.
        source: http::Error,
    },
    /// A connection was not made.
    #[error("connecting to {address}: {source}")]
    Connect {
        /// The server's address.
        address: SocketAddr,
        /// What the system says.
        source: std::io::Error,
    },
    /// The HTTP/2 preface was not accepted.
    #[error("HTTP/2 with {address}: {source}")]
    Handshake {
        /// The server's address.
        address: SocketAddr,
        /// What the library says.
        source: h2::Error,
    },
    /// The run or the connecting was not done in time.
    #[error("not done after {bound:?}")]
    Deadline {
        /// The time that was allowed.
        bound: Duration,
    },
    /// The pool was made without connections.
    #[error("the fleet has no connection")]
    NoConnection,
    /// A single call failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The histogram was not made.
    #[error("the latency histogram: {0}")]
    Histogram(#[from] hdrhistogram::CreationError),
    /// A caller ended abnormally.
    #[error("a caller ended: {0}")]
    Caller(#[from] tokio::task::JoinError),
}

/// How many connections, and how many calls are in flight on each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Connections.
    pub connections: usize,
    /// Calls in flight on each connection.
    pub streams: usize,
}

/// One run's work.
#[derive(Clone, Debug)]
pub struct RunSpec {
    /// What to send.
    pub bodies: Arc<Bodies>,
    /// In which order.
    pub order: Order,
    /// When it is done.
    pub length: RunLength,
    /// Where the sequence of draws starts.
    pub seed: u64,
    /// After this time the run fails.
    pub time_max: Duration,
}

/// Connected and ready; its connections end when it is dropped.
#[derive(Debug)]
pub struct ConnectionPool {
    senders: Vec<SendRequest<Bytes>>,
    streams: usize,
    method: Method,
    request: Request<()>,
    /// The tasks that move the connections' frames; dropping the set ends them.
    _connections: JoinSet<()>,
}

impl ConnectionPool {
    /// Opens the connections, each with `TCP_NODELAY`.
    pub async fn connect(
        address: SocketAddr,
        method: Method,
        shape: Shape,
    ) -> Result<Self, LoadError> {
        let request = request(address, method.path)
            .map_err(|source| LoadError::Path { path: method.path.to_owned(), source })?;
        let mut connections = JoinSet::new();
        let senders = with_timeout(CONNECT_TIME_MAX, async {
            let mut senders = Vec::with_capacity(shape.connections);
            for _ in 0..shape.connections {
                senders.push(connect(address, &mut connections).await?);
            }
            Ok(senders)
        })
        .await?;
        let streams = shape.streams;
        Ok(Self { senders, streams, method, request, _connections: connections })
    }

    /// One call, outside of any measurement, and its whole answer.
    pub async fn call_once<M: Message + Default>(
        &self,
        body: Bytes,
        time_max: Duration,
    ) -> Result<M, LoadError> {
        let mut sender = self.senders.first().cloned().ok_or(LoadError::NoConnection)?;
        with_timeout(time_max, async {
            let framed = exchange(&mut sender, self.request.clone(), body).await?;
            Ok(M::decode(message(&framed)?).map_err(CallError::from)?)
        })
        .await
    }

    /// Makes all calls of `work`, as many at once as the shape says.
    pub async fn run(&self, work: &RunSpec) -> Result<Outcome, LoadError> {
        let count = self.senders.len() * self.streams;
        let callers = self.callers(&work.bodies, work.order, work.seed, count);
        callers::run(callers, Pace::ClosedLoop(work.length), work.time_max).await
    }

    /// So many callers, spread evenly over the connections.
    pub fn callers(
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

/// Gives up after `time_max`.
pub(crate) async fn with_timeout<T>(
    time_max: Duration,
    work: impl Future<Output = Result<T, LoadError>>,
) -> Result<T, LoadError> {
    timeout(time_max, work).await.unwrap_or(Err(LoadError::Deadline { bound: time_max }))
}

/// A caller that behaves like a proxy.
#[derive(Debug)]
pub struct ProxyCaller {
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
