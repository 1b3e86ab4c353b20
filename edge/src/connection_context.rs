//! State shared by all requests of one downstream connection.

use std::cell::RefCell;
use std::time::Duration;

use crate::client::Client;
use crate::headers::forwarded::Came;
use crate::upstream::Tunnel;

/// One connection, as its requests see it.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) client: Client,
    /// What upstreams are told of it.
    pub(crate) came: Came,
    /// How long its client may send nothing of a body; nothing, where the framing knows.
    pub(crate) silence: Option<Duration>,
    /// Bytes of the head of each request, at most.
    pub(crate) head_bytes_max: usize,
    /// What it carries once it speaks another protocol.
    pub(crate) tunnel: RefCell<Option<Tunnel>>,
}

impl Line {
    /// Where a tunnel stands once there is one.
    pub(crate) const fn tunnel(&self) -> &RefCell<Option<Tunnel>> {
        &self.tunnel
    }
}
