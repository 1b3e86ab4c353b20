//! The node that floods aim at, its upstreams, and the neighbour whom it must go on serving.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::StatusCode;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::http as client;
use crate::tollgate::Tollgate;
use crate::upstream::Upstream;

/// The memory that the node may use.
pub const MEMORY_BYTES: u64 = 512 << 20;

/// The files that the node may open.
pub const OPEN_FILES: usize = 1_024;

/// Requests that the neighbour sends at once, so that most of them have to wait in a queue.
const BURST: usize = 8;

const LIMITS: &str = "
providers: {keys: {api_key: {}}}
limits:
  models: {by: [client, 'body:/model'], rate: 1000000/s}
  searches: {by: [client, 'query:q'], rate: 1000000/s}
  paced: {by: [client], rate: 80/s, burst: 1, wait: 1m}
  serial: {by: [client], concurrent: 1, wait: 30s}
";

/// Each route's path and conditions, and what it does with a request.
const ROUTES: [(&str, &str, &str); 8] = [
    ("plain", "", "upstream: api"),
    ("chat", "", "limits: [models], upstream: api"),
    ("search", ", query: {version: '1'}", "limits: [searches], upstream: api"),
    ("search", "", "limits: [searches], upstream: api"),
    ("stalled", "", "upstream: {service: stalled, timeout: off}"),
    ("download", "", "upstream: downloads"),
    ("paced", "", "limits: [paced], upstream: api"),
    ("serial", "", "limits: [serial], upstream: api"),
];

/// A site's upstreams. They run in the runtime that has started them.
#[derive(Debug)]
pub struct Backends {
    api: Upstream,
    downloads: Upstream,
    /// It accepts connections, and neither reads nor writes.
    stalled: SocketAddr,
    _accepting: JoinSet<()>,
}

impl Backends {
    /// Starts them.
    ///
    /// # Errors
    /// When no port can be had.
    pub async fn start() -> anyhow::Result<Self> {
        let downloads = Upstream::start().await?;
        downloads.set_body(vec![b'x'; 8 << 20]);
        let listener = tollgate_runtime::listen::tcp(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let listener = TcpListener::from_std(listener)?;
        let stalled = listener.local_addr()?;
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut connections = Vec::new();
            while let Ok((connection, _)) = listener.accept().await {
                connections.push(connection);
            }
        });
        Ok(Self { api: Upstream::start().await?, downloads, stalled, _accepting: accepting })
    }

    fn sections(&self) -> String {
        let mut sections = format!("{LIMITS}upstreams:\n");
        for (name, address) in [
            ("api", self.api.address()),
            ("downloads", self.downloads.address()),
            ("stalled", self.stalled),
        ] {
            sections.push_str(&format!("  {name}: {{endpoints: ['{address}']}}\n"));
        }
        sections.push_str("routes:\n");
        for (area, auth) in [("private", "keys"), ("public", "none")] {
            for (number, (path, conditions, action)) in ROUTES.iter().enumerate() {
                let matched = format!("match: {{path: /{area}/{path}{conditions}}}");
                let route = format!("id: {area}-{number}, {matched}, auth: {auth}, {action}");
                sections.push_str(&format!("  - {{{route}}}\n"));
            }
        }
        sections
    }
}

/// A node with one core for its edge, [`MEMORY_BYTES`] and [`OPEN_FILES`].
#[derive(Debug)]
pub struct Site {
    /// The node.
    pub node: Tollgate,
    /// Its edge's address.
    pub edge: SocketAddr,
    /// The API key of the neighbour.
    pub neighbour_key: String,
    /// The API key of another customer.
    pub greedy_key: String,
    _backends: Backends,
}

impl Site {
    /// Starts the node.
    ///
    /// # Errors
    /// When it is not ready in time.
    pub async fn start(backends: Backends) -> anyhow::Result<Self> {
        let node = Tollgate::builder().workers(1).edge("").sections(&backends.sections());
        let node = node.open_files(OPEN_FILES).memory(MEMORY_BYTES).start().await?;
        let create_key = |client: &str| {
            let created = node.run_json(&["keys", "create", "--client", client])?;
            anyhow::Ok(created["key"].as_str().context("no key was printed")?.to_owned())
        };
        let neighbour_key = create_key("neighbour")?;
        let greedy_key = create_key("greedy")?;
        Ok(Self { edge: node.edge_addr()?, node, neighbour_key, greedy_key, _backends: backends })
    }

    /// Checks that the neighbour gets a connection, a buffer and places in both kinds of queue, that
    /// the probes and the admin socket answer, and that no endpoint was blamed.
    ///
    /// # Errors
    /// With the first of these that does not hold.
    pub async fn check(&self) -> anyhow::Result<()> {
        for route in ["chat", "paced", "serial"] {
            let mut requests = JoinSet::new();
            for _ in 0..BURST {
                requests.spawn(Self::post(self.edge, route, self.neighbour_key.clone()));
            }
            while let Some(result) = requests.join_next().await {
                result??;
            }
        }
        for probe in ["/livez", "/readyz"] {
            let status = self.node.admin_get(probe).await?.status;
            ensure!(status == StatusCode::OK, "{probe} answered {status}");
        }
        self.node.run_json(&["keys", "list"])?;
        for event in self.node.log() {
            let name = &event["event"];
            ensure!(name != "accept_failed" && name != "upstream_out", "the node logged {event}");
        }
        Ok(())
    }

    /// Sends [`chat_body`] to a private route, on a new connection.
    ///
    /// # Errors
    /// Unless the answer is 200.
    pub async fn post(edge: SocketAddr, route: &str, key: String) -> anyhow::Result<()> {
        let headers = [("x-api-key", key.as_str()), ("content-type", "application/json")];
        let path = format!("/private/{route}");
        let response = client::post(edge, &path, &headers, chat_body()).await?;
        let status = response.status;
        ensure!(status == StatusCode::OK, "{path} answered {status}: {}", response.text());
        Ok(())
    }
}

/// An ordinary body of 2 KB.
#[must_use]
pub fn chat_body() -> Bytes {
    format!(r#"{{"model":"small","prompt":"{}"}}"#, "x".repeat(2_000)).into()
}
