//! A client that loads every listener at once: long batches, endless new keys, uncommitted
//! reservations and idle connections.
//!
//! It is bounded in connections, and keeps one call in flight on each of them. Its answers are only
//! counted.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::Method;
use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio::task::JoinSet;
use tollgate_client::{Check, Client, Decide as _};

use crate::http as client;

/// The section with the limit that the client spends.
pub const SECTION: &str = "limits: {greedy: {by: [user], limit: 1000000000, window: 365d}}\n";

/// As many checks as a batch may have.
const BATCH: u64 = 1_000;

/// Keys that its long batches are about.
const KEYS: u64 = 10_000;

/// Long, so that the client's calls stay queued.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A source address distinct from other callers', for idle connections.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The addresses that the client calls.
#[derive(Clone, Copy, Debug)]
pub struct Listeners {
    /// gRPC.
    pub decide: SocketAddr,
    /// HTTP for callers.
    pub http: SocketAddr,
    /// HTTP for operators.
    pub admin: SocketAddr,
    /// The edge.
    pub edge: SocketAddr,
}

/// How much load the client generates.
#[derive(Clone, Copy, Debug)]
pub struct Intensity {
    /// Connections per kind of call.
    pub callers: usize,
    /// Idle connections per listener.
    pub silent: usize,
}

/// A kind of call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Batches of a thousand checks over gRPC.
    Batches,
    /// Batches over HTTP.
    HttpBatches,
    /// Batches about keys that nobody has used.
    NewKeys,
    /// Reservations.
    Reservations,
    /// Pages of the admin listener.
    Pages,
    /// Requests to the edge.
    Requests,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Self; 6] = [
        Self::Batches,
        Self::HttpBatches,
        Self::NewKeys,
        Self::Reservations,
        Self::Pages,
        Self::Requests,
    ];
}

/// The caller; it goes away when it is dropped.
#[derive(Debug)]
pub struct GreedyClient {
    completed: Arc<[AtomicU64; Kind::ALL.len()]>,
    _tasks: JoinSet<()>,
}

impl GreedyClient {
    /// Starts the load.
    ///
    /// # Errors
    /// When an address is no endpoint.
    pub fn start(at: Listeners, intensity: Intensity) -> anyhow::Result<Self> {
        let completed = Arc::<[AtomicU64; Kind::ALL.len()]>::default();
        let mut tasks = JoinSet::new();
        for caller in 0..intensity.callers {
            for kind in Kind::ALL {
                // Each has a connection of its own.
                let endpoint = format!("http://{}", at.decide);
                let client = Client::builder().endpoint(endpoint).timeout(TIMEOUT).attempts_max(1);
                let worker = Worker { at, kind, caller: caller as u64, client: client.build()? };
                tasks.spawn(worker.call(Arc::clone(&completed)));
            }
        }
        for listener in [at.decide, at.http, at.admin, at.edge] {
            for _ in 0..intensity.silent {
                tasks.spawn(hold_idle(listener));
            }
        }
        Ok(Self { completed, _tasks: tasks })
    }

    /// Calls of each kind that got any response.
    #[must_use]
    pub fn completed(&self) -> [(Kind, u64); Kind::ALL.len()] {
        Kind::ALL.map(|kind| (kind, self.completed[kind as usize].load(Ordering::Relaxed)))
    }
}

/// The load on one connection.
struct Worker {
    at: Listeners,
    kind: Kind,
    caller: u64,
    client: Client,
}

impl Worker {
    async fn call(self, completed: Arc<[AtomicU64; Kind::ALL.len()]>) {
        for number in 0..=u64::MAX {
            if self.call_once(number).await {
                completed[self.kind as usize].fetch_add(1, Ordering::Relaxed);
            }
            // A refusal may return without waiting, so yield to other tasks.
            tokio::task::yield_now().await;
        }
    }

    async fn call_once(&self, number: u64) -> bool {
        let first = number * BATCH;
        let reused_key = |key: u64| format!("{}", (first + key) % KEYS);
        match self.kind {
            Kind::Batches => self.batch(reused_key).await,
            Kind::NewKeys => self.batch(|key| format!("{}-{}", self.caller, first + key)).await,
            Kind::HttpBatches => {
                let check = |key| json!({"subject": subject(&reused_key(key))});
                let checks: Vec<_> = (0..BATCH).map(check).collect();
                self.post("/v1/check/batch", &json!({"checks": checks})).await
            }
            Kind::Reservations => {
                let body = json!({"subject": subject(&reused_key(0)), "hold_for_seconds": 3_600});
                self.post("/v1/reserve", &body).await
            }
            Kind::Pages => client::get(self.at.admin, "/metrics", &[]).await.is_ok(),
            Kind::Requests => client::get(self.at.edge, "/", &[]).await.is_ok(),
        }
    }

    async fn batch(&self, user: impl Fn(u64) -> String) -> bool {
        let check = |key| Check::limit("greedy").value("user", user(key));
        let checks: Vec<_> = (0..BATCH).map(check).collect();
        self.client.check_batch(&checks).await.is_ok()
    }

    async fn post(&self, path: &str, body: &serde_json::Value) -> bool {
        let body = body.to_string().into();
        client::send(self.at.http, Method::POST, path, &[], body).await.is_ok()
    }
}

fn subject(user: &str) -> serde_json::Value {
    json!({"limit": {"name": "greedy", "values": {"user": user}}})
}

/// Holds a connection for as long as the node has it.
async fn hold_idle(listener: SocketAddr) {
    let Ok(mut stream) = client::connect_from(ADDRESS, listener).await else { return };
    // Whatever the node sends, and however it ends this, is all the same.
    let mut received = [0; 64];
    while stream.read(&mut received).await.is_ok_and(|count| count > 0) {}
}
