//! Floods with which one caller tries to take an edge from the others.
//!
//! Each aims at another resource of a [`Site`]. All come from [`ADDRESS`], have a fixed number of
//! connections, and end when they are dropped.

mod http1;
mod http2;
mod site;

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};

pub use self::http1::request;
use self::http2::{Streams, Upload};
pub use self::site::{Backends, MEMORY_BYTES, OPEN_FILES, Site, chat_body};
use crate::http;
use crate::wait::{self, Probe};

/// The address from which every flood comes.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// The time between two attempts of a connection or stream that holds nothing.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The connections of a flood that sends one request after the other.
const BUSY_CONNECTIONS: usize = 64;

/// A little less than the longest head that the edge accepts.
const LONG_BYTES: usize = 30_000;

/// What a flood sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The neighbour's own request, as fast as it is answered.
    Ordinary,
    /// Bodies of 10 MiB that lack their last byte.
    StalledBodies,
    /// Bodies of 19 KB that inflate to almost 10 MiB of JSON.
    GzipBombs,
    /// Queries with thousands of parameters.
    LongQueries,
    /// More connections than the listener accepts, each with a request that is never answered.
    Connections,
    /// HTTP/2 streams that are never answered.
    Streams,
    /// The same with long heads.
    LongHeads,
    /// HTTP/2 uploads that the upstream does not read.
    UnreadUploads,
    /// Long HTTP/2 responses that the sender does not read.
    UnreadResponses,
    /// More requests than may wait for a rate limit.
    RateQueue,
    /// More requests than may wait for a concurrency limit.
    SlotQueue,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Self; 11] = [
        Self::Ordinary,
        Self::StalledBodies,
        Self::GzipBombs,
        Self::LongQueries,
        Self::Connections,
        Self::Streams,
        Self::LongHeads,
        Self::UnreadUploads,
        Self::UnreadResponses,
        Self::RateQueue,
        Self::SlotQueue,
    ];
}

/// Who sends a flood.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sender {
    /// A customer with this API key.
    Customer(String),
    /// Somebody without a credential, on routes that need one.
    Stranger,
    /// Somebody without a credential, on routes that need none.
    Anonymous,
}

impl Sender {
    /// The path of one of the site's routes, for this sender.
    #[must_use]
    pub fn path(&self, route: &str) -> String {
        match self {
            Self::Customer(_) | Self::Stranger => format!("/private/{route}"),
            Self::Anonymous => format!("/public/{route}"),
        }
    }

    fn headers(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::Customer(key) => vec![("x-api-key", key.clone())],
            Self::Stranger | Self::Anonymous => Vec::new(),
        }
    }
}

/// A running flood.
#[derive(Debug)]
pub struct Flood {
    progress: Arc<Progress>,
    /// The requests that it tries to keep in flight.
    width: u64,
    /// Sending can keep a thread busy for seconds, which must not delay a neighbour or an upstream.
    runtime: Option<Runtime>,
}

#[derive(Debug, Default)]
struct Progress {
    /// Requests that have been sent or turned away for the first time.
    begun: AtomicU64,
    answered: AtomicU64,
}

impl Flood {
    /// Starts a flood against a site's edge.
    ///
    /// # Errors
    /// When its requests cannot be built, or its thread cannot start.
    pub fn start(edge: SocketAddr, kind: Kind, sender: &Sender) -> anyhow::Result<Self> {
        tollgate_runtime::files::raise();
        let streams = |route, connections, upload| Streams {
            path: sender.path(route),
            headers: sender.headers(),
            connections,
            upload,
        };
        let repeat = |route: &str, headers: &[(&str, &str)], body: &[u8]| {
            Self::repeat(edge, &request(sender, route, headers, body), BUSY_CONNECTIONS)
        };
        match kind {
            Kind::Ordinary => repeat("chat", &[], &chat_body()),
            Kind::StalledBodies => {
                let whole = request(sender, "chat", &[], &vec![b' '; 10 << 20]);
                Self::repeat(edge, &whole.slice(..whole.len() - 1), BUSY_CONNECTIONS)
            }
            Kind::GzipBombs => repeat("chat", &[("content-encoding", "gzip")], &gzip_bomb()?),
            Kind::LongQueries => repeat(&format!("search?{}", query(LONG_BYTES)), &[], &[]),
            Kind::Connections => Self::repeat(edge, &request(sender, "stalled", &[], &[]), 1_200),
            Kind::Streams => streams("stalled", 20, Upload::None).start(edge),
            Kind::LongHeads => {
                let mut streams = streams("stalled", 20, Upload::None);
                streams.headers.push(("x-padding", "x".repeat(LONG_BYTES)));
                streams.start(edge)
            }
            Kind::UnreadUploads => streams("stalled", 20, Upload::Endless).start(edge),
            Kind::UnreadResponses => streams("download", 20, Upload::None).start(edge),
            Kind::RateQueue => streams("paced", 50, Upload::None).start(edge),
            Kind::SlotQueue => streams("serial", 50, Upload::Stalled).start(edge),
        }
    }

    /// Sends these bytes on so many HTTP/1 connections, and again after each answer.
    ///
    /// # Errors
    /// When its thread cannot start.
    pub fn repeat(edge: SocketAddr, request: &Bytes, connections: usize) -> anyhow::Result<Self> {
        let progress = Arc::<Progress>::default();
        let mut tasks = Vec::new();
        for number in 0..connections {
            // Retries that came all at once would only fill the kernel's queue.
            let offset = RETRY_INTERVAL.mul_f64(number as f64 / connections as f64);
            tasks.push(http1::repeat(edge, request.clone(), offset, Arc::clone(&progress)));
        }
        Self::run(tasks, progress, connections)
    }

    fn run(
        tasks: Vec<impl Future<Output = ()> + Send + 'static>,
        progress: Arc<Progress>,
        width: usize,
    ) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        for task in tasks {
            runtime.spawn(task);
        }
        Ok(Self { progress, width: width as u64, runtime: Some(runtime) })
    }

    /// Waits until it has tried each of its connections and streams.
    ///
    /// # Errors
    /// When that takes a minute.
    pub async fn wait_for_full_strength(&self) -> anyhow::Result<()> {
        wait::until("the whole flood", Duration::from_secs(60), async || {
            let begun = self.progress.begun.load(Ordering::Relaxed);
            if begun >= self.width {
                return Probe::Ready(());
            }
            Probe::NotYet(format!("{begun} of {} requests", self.width))
        })
        .await
    }

    /// The responses so far, whatever their status.
    #[must_use]
    pub fn answered(&self) -> u64 {
        self.progress.answered.load(Ordering::Relaxed)
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        // Async code may not wait for a runtime's end.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// A body of 19 KB that inflates to JSON with 900,000 members.
///
/// # Errors
/// When it cannot be compressed.
pub fn gzip_bomb() -> anyhow::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    write!(encoder, r#"{{"model":"a"{}}}"#, r#","\u00e9":1"#.repeat(900_000))?;
    Ok(encoder.finish()?)
}

/// A query of this length, whose parameters are short and need decoding.
#[must_use]
pub fn query(bytes: usize) -> String {
    "%61=1&".repeat(bytes / 6)
}

async fn connect(edge: SocketAddr) -> anyhow::Result<TcpStream> {
    let stream = http::connect_from(ADDRESS, edge).await?;
    stream.set_nodelay(true)?;
    // Closed connections must not keep their ports.
    stream.set_zero_linger()?;
    Ok(stream)
}
