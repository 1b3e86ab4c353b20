//! The connections to one peer, shared by all groups: bulk (entries and batches), control (which
//! must not queue behind them) and snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_proto::peer::peer_client::PeerClient;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use super::backoff::{DialBackoff, DialStats};
use super::refusals::RefusalStats;
use super::secret::SecretInterceptor;
use super::transport::{BoxIo, Dial};
use crate::types::NodeId;

/// Bytes of a message, at most: a log message is capped at one mebibyte unless one entry is longer.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// How long a peer must report that it does not reach this node until operators see it: the report
/// is of the peer's last round of calls, and this node may have started since.
const ONE_WAY_MIN: Duration = Duration::from_secs(5);

/// Longest wait for a connection.
pub const DIAL_TIMEOUT: Duration = Duration::from_millis(500);

/// An idle connection is pinged this often, and closed without a reply within
/// [`KEEPALIVE_TIMEOUT`]: one that a partition cut would come back as late as TCP likes.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// See [`KEEPALIVE_INTERVAL`].
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Flow-control window per stream: two messages.
pub(super) const STREAM_WINDOW: u32 = 2 << 20;

/// Flow-control window per connection, shared by its groups.
pub(super) const CONNECTION_WINDOW: u32 = 8 << 20;

/// A client of one connection.
pub(crate) type Client = PeerClient<InterceptedService<Channel, SecretInterceptor>>;

/// The connections to one peer, opened and reopened on demand.
pub(crate) struct Peer {
    pub(crate) bulk: Client,
    pub(crate) control: Client,
    pub(crate) snapshot: Client,
    dial_error: LastDialError,
}

/// The last dial's error; `None` if it succeeded.
type LastDialError = Arc<Mutex<Option<String>>>;

impl Peer {
    /// A human-readable dial error; `None` if connected or never dialed.
    pub(crate) fn dial_error(&self) -> Option<String> {
        self.dial_error.lock().clone()
    }
}

/// The connections to all peers.
pub(crate) struct PeerPool {
    dial: Arc<dyn Dial>,
    clock: Arc<dyn Clock>,
    interceptor: SecretInterceptor,
    pub(crate) dial_stats: Arc<DialStats>,
    /// What this node and its peers refused each other.
    pub(crate) refusals: Arc<RefusalStats>,
    /// The results of the last hello round.
    pub(crate) contacts: Mutex<Contacts>,
    /// Since when each peer reports that it does not reach this node.
    one_way: Mutex<BTreeMap<String, Monotonic>>,
    /// By address: as many as members and configured peers name.
    open: Mutex<BTreeMap<String, Arc<Peer>>>,
}

impl PeerPool {
    pub(crate) fn new(
        dial: Arc<dyn Dial>,
        clock: Arc<dyn Clock>,
        interceptor: SecretInterceptor,
    ) -> Self {
        let (dial_stats, refusals) = (Arc::default(), Arc::default());
        let (contacts, one_way, open) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { dial, clock, interceptor, dial_stats, refusals, contacts, one_way, open }
    }

    /// Notes whether the peer `name` reports that it does not reach this node. True once it has
    /// done so for [`ONE_WAY_MIN`].
    pub(crate) fn note_one_way(&self, name: &str, is_reported: bool) -> bool {
        let (mut one_way, now) = (self.one_way.lock(), self.clock.monotonic());
        if !is_reported {
            one_way.remove(name);
            return false;
        }
        now.since(*one_way.entry(name.to_owned()).or_insert(now)) >= ONE_WAY_MIN
    }

    /// The connections to `address`.
    pub(crate) fn at(&self, address: &str) -> Arc<Peer> {
        let mut open = self.open.lock();
        if let Some(peer) = open.get(address) {
            return Arc::clone(peer);
        }
        let dial_error = LastDialError::default();
        let peer = Arc::new(Peer {
            bulk: self.connection(address, &dial_error),
            control: self.connection(address, &dial_error),
            snapshot: self.connection(address, &dial_error),
            dial_error,
        });
        open.insert(address.to_owned(), Arc::clone(&peer));
        peer
    }

    fn connection(&self, address: &str, dial_error: &LastDialError) -> Client {
        let backoff =
            Arc::new(DialBackoff::new(Arc::clone(&self.clock), Arc::clone(&self.dial_stats)));
        let (dial, dial_error) = (Arc::clone(&self.dial), Arc::clone(dial_error));
        let address = address.to_owned();
        let connector = tower::service_fn(move |_: Uri| {
            let (backoff, dial) = (Arc::clone(&backoff), Arc::clone(&dial));
            connect(backoff, dial, address.clone(), Arc::clone(&dial_error))
        });
        // The connector has the address; the authority is a placeholder.
        let channel = Endpoint::from_static("http://peer.tollgate")
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .connect_with_connector_lazy(connector);
        PeerClient::with_interceptor(channel, self.interceptor.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

async fn connect(
    backoff: Arc<DialBackoff>,
    dial: Arc<dyn Dial>,
    address: String,
    dial_error: LastDialError,
) -> io::Result<TokioIo<BoxIo>> {
    backoff.try_acquire()?;
    let dialed = tokio::time::timeout(DIAL_TIMEOUT, dial.dial(address.clone())).await;
    let dialed = dialed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    *dial_error.lock() = dialed.as_ref().err().map(|error| describe_error(&address, error));
    let io = dialed?;
    backoff.reset();
    Ok(TokioIo::new(io))
}

fn describe_error(address: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => format!(
            "the name in {address} does not resolve ({error}): correct it in cluster.members, or where \
             names are kept"
        ),
        io::ErrorKind::ConnectionRefused => format!("nobody listens at {address}"),
        io::ErrorKind::TimedOut => format!("{address} does not answer"),
        _ => format!("{address}: {error}"),
    }
}

/// The result of the last discovery round among the listed nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contacts {
    /// Nodes that did not respond, with the reason; may include this one.
    pub unreachable: BTreeMap<String, String>,
    /// Nodes that respond but cannot reach this one, with the reason they report.
    pub one_way: BTreeMap<String, String>,
    /// The starts that answered.
    pub incarnations: BTreeSet<NodeId>,
}
