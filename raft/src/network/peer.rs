//! The connections to one peer: one for entries and batches, one for what must not wait behind them,
//! one for snapshots. All groups share them.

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

use super::io::{BoxIo, Dial};
use super::pace::{Pace, Tries};
use super::refusals::Refusals;
use super::secret::Showing;
use crate::types::NodeId;

/// Bytes of a message, at most: a log message is capped at one mebibyte unless one entry is longer.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// How long a peer must report that it does not reach this node until operators see it: the report
/// is of the peer's last round of calls, and this node may have started since.
const DEAF_MIN: Duration = Duration::from_secs(5);

/// Longest wait for a connection.
pub const DIAL_TIMEOUT: Duration = Duration::from_millis(500);

/// A silent connection is asked for a sign of life this often, and closed if there is none for
/// [`KEEPALIVE_TIMEOUT`]: one that a partition cut would come back as late as TCP likes.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// See [`KEEPALIVE_INTERVAL`].
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes that one stream may have on the way: two messages.
pub(super) const STREAM_WINDOW: u32 = 2 << 20;

/// Bytes that a connection may have on the way, its groups together.
pub(super) const CONNECTION_WINDOW: u32 = 8 << 20;

/// A client of one connection.
pub(crate) type Client = PeerClient<InterceptedService<Channel, Showing>>;

/// The connections to one peer. They are made when they are needed, and again.
pub(crate) struct Peer {
    pub(crate) bulk: Client,
    pub(crate) beat: Client,
    pub(crate) snapshot: Client,
    unreached: Unreached,
}

/// Why a peer was not reached when it was last dialed; nothing if it was.
type Unreached = Arc<Mutex<Option<String>>>;

impl Peer {
    /// Why there is no connection, for people; nothing if there is one, or was never any need.
    pub(crate) fn unreached(&self) -> Option<String> {
        self.unreached.lock().clone()
    }
}

/// The connections to all peers.
pub(crate) struct Peers {
    dial: Arc<dyn Dial>,
    clock: Arc<dyn Clock>,
    showing: Showing,
    pub(crate) tries: Arc<Tries>,
    /// What this node and its peers refused each other.
    pub(crate) refusals: Arc<Refusals>,
    /// What became of the last round of asking who is there.
    pub(crate) contacts: Mutex<Contacts>,
    /// Since when each peer reports that it does not reach this node.
    deaf: Mutex<BTreeMap<String, Monotonic>>,
    /// By address: as many as members and configured peers name.
    open: Mutex<BTreeMap<String, Arc<Peer>>>,
}

impl Peers {
    pub(crate) fn new(dial: Arc<dyn Dial>, clock: Arc<dyn Clock>, showing: Showing) -> Self {
        let (tries, refusals) = (Arc::default(), Arc::default());
        let (contacts, deaf, open) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { dial, clock, showing, tries, refusals, contacts, deaf, open }
    }

    /// Notes whether the peer `name` reports that it does not reach this node. True once it has
    /// done so for [`DEAF_MIN`].
    pub(crate) fn note_deaf(&self, name: &str, is_reported: bool) -> bool {
        let (mut deaf, now) = (self.deaf.lock(), self.clock.monotonic());
        if !is_reported {
            deaf.remove(name);
            return false;
        }
        now.since(*deaf.entry(name.to_owned()).or_insert(now)) >= DEAF_MIN
    }

    /// The connections to `address`.
    pub(crate) fn at(&self, address: &str) -> Arc<Peer> {
        let mut open = self.open.lock();
        if let Some(peer) = open.get(address) {
            return Arc::clone(peer);
        }
        let unreached = Unreached::default();
        let peer = Arc::new(Peer {
            bulk: self.connection(address, &unreached),
            beat: self.connection(address, &unreached),
            snapshot: self.connection(address, &unreached),
            unreached,
        });
        open.insert(address.to_owned(), Arc::clone(&peer));
        peer
    }

    fn connection(&self, address: &str, unreached: &Unreached) -> Client {
        let pace = Arc::new(Pace::new(Arc::clone(&self.clock), Arc::clone(&self.tries)));
        let (dial, unreached) = (Arc::clone(&self.dial), Arc::clone(unreached));
        let address = address.to_owned();
        let connector = tower::service_fn(move |_: Uri| {
            let (pace, dial) = (Arc::clone(&pace), Arc::clone(&dial));
            connect(pace, dial, address.clone(), Arc::clone(&unreached))
        });
        // The connector knows where; the authority is the same for all.
        let channel = Endpoint::from_static("http://peer.tollgate")
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .connect_with_connector_lazy(connector);
        PeerClient::with_interceptor(channel, self.showing.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

async fn connect(
    pace: Arc<Pace>,
    dial: Arc<dyn Dial>,
    address: String,
    unreached: Unreached,
) -> io::Result<TokioIo<BoxIo>> {
    pace.take()?;
    let dialed = tokio::time::timeout(DIAL_TIMEOUT, dial.dial(address.clone())).await;
    let dialed = dialed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    *unreached.lock() = dialed.as_ref().err().map(|error| why(&address, error));
    let io = dialed?;
    pace.reached();
    Ok(TokioIo::new(io))
}

fn why(address: &str, error: &io::Error) -> String {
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

/// What became of the last round of asking the listed nodes who they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contacts {
    /// Why some did not answer, by their names; this one may be among them.
    pub unheard: BTreeMap<String, String>,
    /// Why some that answer do not hear from this one, as they say, by their names.
    pub deaf: BTreeMap<String, String>,
    /// The starts that answered.
    pub starts: BTreeSet<NodeId>,
}
