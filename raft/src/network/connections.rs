//! The connections to one address, shared by all groups: bulk (entries and batches), control (which
//! must not queue behind them) and snapshots.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tollgate_core::time::Clock;
use tollgate_proto::peer::peer_client::PeerClient;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use super::backoff::{DialBackoff, DialStats};
use super::old_handshake::OldHandshake;
use super::transport::{BoxIo, Dial, Target, WrongSecret};
use crate::timing::Timing;

/// Bytes of a message, at most: a log message is capped at one mebibyte unless one entry is longer.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Longest wait for a connection on a fast network.
const DIAL_TIMEOUT: Duration = Duration::from_millis(500);

/// One in so many failing dials waits so many times as long: the peer may be farther away than
/// any round trip that was measured.
const LONG_DIAL_FACTOR: u32 = 4;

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
pub(crate) type Client = PeerClient<InterceptedService<Channel, OldHandshake>>;

/// The connections to one target, opened and reopened on demand.
pub(crate) struct Connections {
    pub(crate) target: Target,
    pub(crate) bulk: Client,
    pub(crate) control: Client,
    pub(crate) snapshot: Client,
    dial_error: LastDialError,
}

/// The last dial's error; `None` if it succeeded.
type LastDialError = Arc<Mutex<Option<DialError>>>;

struct DialError {
    description: String,
    is_wrong_secret: bool,
}

impl Connections {
    /// A human-readable dial error; `None` if connected or never dialed.
    pub(crate) fn dial_error(&self) -> Option<String> {
        self.dial_error.lock().as_ref().map(|error| error.description.clone())
    }

    /// Whether the last dial has found a peer with another secret.
    pub(crate) fn has_wrong_secret(&self) -> bool {
        self.dial_error.lock().as_ref().is_some_and(|error| error.is_wrong_secret)
    }
}

/// Creates [`Connections`].
pub(super) struct Connector {
    pub(super) dial: Arc<dyn Dial>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) old_handshake: OldHandshake,
    pub(super) timing: Arc<Timing>,
    pub(super) stats: Arc<DialStats>,
    /// The runtime of the connections. A status request may be the first to name a peer, on a runtime
    /// that ends soon.
    pub(super) runtime: Handle,
}

impl Connector {
    pub(super) fn connect(&self, target: Target) -> Arc<Connections> {
        let (dial_error, _entered) = (LastDialError::default(), self.runtime.enter());
        Arc::new(Connections {
            bulk: self.client(&target, &dial_error),
            control: self.client(&target, &dial_error),
            snapshot: self.client(&target, &dial_error),
            target,
            dial_error,
        })
    }

    fn client(&self, target: &Target, dial_error: &LastDialError) -> Client {
        let dialer = Arc::new(Dialer {
            dial: Arc::clone(&self.dial),
            target: target.clone(),
            backoff: DialBackoff::new(Arc::clone(&self.clock), Arc::clone(&self.stats)),
            timing: Arc::clone(&self.timing),
            error: Arc::clone(dial_error),
        });
        let connector = tower::service_fn(move |_: Uri| Arc::clone(&dialer).dial());
        // The connector has the address; the authority is a placeholder.
        let channel = Endpoint::from_static("http://peer.tollgate")
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .connect_with_connector_lazy(connector);
        PeerClient::with_interceptor(channel, self.old_handshake.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

/// Opens one connection, and opens it again when it breaks.
struct Dialer {
    dial: Arc<dyn Dial>,
    target: Target,
    backoff: DialBackoff,
    timing: Arc<Timing>,
    error: LastDialError,
}

impl Dialer {
    async fn dial(self: Arc<Self>) -> io::Result<TokioIo<BoxIo>> {
        let attempt = self.backoff.try_acquire()?;
        let factor = if attempt.is_multiple_of(LONG_DIAL_FACTOR) { LONG_DIAL_FACTOR } else { 1 };
        let timeout = self.timing.timeout(DIAL_TIMEOUT * factor);
        let dialed = tokio::time::timeout(timeout, self.dial.dial(self.target.clone())).await;
        let dialed = dialed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        *self.error.lock() = dialed.as_ref().err().map(|error| DialError {
            description: describe_error(&self.target, error),
            is_wrong_secret: error.get_ref().is_some_and(|cause| cause.is::<WrongSecret>()),
        });
        let io = dialed?;
        self.backoff.reset();
        Ok(TokioIo::new(io))
    }
}

fn describe_error(address: &Target, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => {
            format!(
                "cannot resolve {address}: {error}; check DNS and the address in \
                     `cluster.members`"
            )
        }
        io::ErrorKind::ConnectionRefused => format!("connection refused at {address}"),
        io::ErrorKind::TimedOut => format!("connecting to {address} timed out"),
        _ => format!("cannot connect to {address}: {error}"),
    }
}
