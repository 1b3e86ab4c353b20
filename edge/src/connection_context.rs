//! State shared by all requests of one downstream connection.

use std::cell::RefCell;
use std::time::Duration;

use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::share::CallerId;

use crate::client::Downstream;
use crate::framing::InterimWriter;
use crate::headers::forwarded::ForwardedInfo;
use crate::upstream::{Logins, Tunnel};
use crate::watch::WatchPool;

/// One connection, as its requests see it.
#[derive(Debug)]
pub(crate) struct ConnectionContext {
    pub(crate) client: Downstream,
    /// The caller of a request of which nothing is known yet.
    pub(crate) peer: CallerId,
    /// Values for the forwarding headers.
    pub(crate) forwarded: ForwardedInfo,
    /// The request body idle timeout; `None` where the framing layer enforces it.
    pub(crate) body_timeout: Option<Duration>,
    /// Bytes of the head of each request, at most.
    pub(crate) head_bytes_max: usize,
    /// Whether the process is shutting down.
    pub(crate) draining: DrainSignal,
    /// How long requests may finish after a shutdown has begun.
    pub(crate) drain_timeout: Duration,
    /// Sends interim responses to the client.
    pub(crate) interim: InterimWriter,
    /// The upstream connections on which the client is logging in.
    pub(crate) logins: Logins,
    pub(crate) watches: WatchPool,
    /// The tunnel after a protocol upgrade.
    pub(crate) tunnel: RefCell<Option<Box<Tunnel>>>,
}
