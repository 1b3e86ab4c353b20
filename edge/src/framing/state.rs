//! State shared between a connection's framing layer and its request handlers.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use tollgate_core::error_code::ErrorCode;
use tollgate_runtime::connections::{Connection, RequestGuard};
use tollgate_runtime::share::CallerId;

use super::RefusedHead;

/// A longer head can have enough parameters and cookies to fill a time slice.
const SHORT_HEAD_BYTES_MAX: usize = 8 * 1_024;

/// Per-connection state. Only one thread uses it; the atomics exist because hyper's upgrades
/// require `Send`.
#[derive(Debug, Default)]
pub(crate) struct FramingState {
    /// Valid heads so far.
    heads: AtomicU64,
    /// The number of heads up to the latest long one.
    long_heads_until: AtomicU64,
    /// Requests whose handling has started.
    started: AtomicU64,
    active: AtomicU32,
    /// The one request that was refused, after which there is none.
    refused: OnceLock<Refusal>,
    is_tunnel: AtomicBool,
    /// Whether hyper's last step was a read that waits for the next request.
    is_waiting: AtomicBool,
    /// Whether it has then flushed all that it wrote.
    is_at_rest: AtomicBool,
    /// Whether the current request waits for its turn.
    is_queued: AtomicBool,
    handle: Connection,
    pub(super) peer: CallerId,
}

#[derive(Debug)]
struct Refusal {
    /// The request's sequence number.
    number: u64,
    refused: ErrorCode,
    /// The salvaged head; `None` if the head was valid.
    head: Option<Box<RefusedHead>>,
}

/// Marks a request as active until its response is written.
#[derive(Debug)]
pub(crate) struct ActiveRequest {
    state: Arc<FramingState>,
    number: u64,
    _in_use: RequestGuard,
}

/// Marks a request as queued.
#[derive(Debug)]
pub(crate) struct QueuedRequest<'a>(&'a FramingState);

impl FramingState {
    /// Creates the state of this connection.
    pub(crate) fn new(handle: Connection, peer: CallerId) -> Self {
        Self { handle, peer, ..Self::default() }
    }

    pub(super) fn count_head(&self, length: usize) {
        let number = self.heads.fetch_add(1, Relaxed);
        if length > SHORT_HEAD_BYTES_MAX {
            self.long_heads_until.store(number + 1, Relaxed);
        }
    }

    /// Records the final refusal. Without a `head`, it applies to the last request's body.
    pub(super) fn refuse(&self, refused: ErrorCode, head: Option<Box<RefusedHead>>) {
        let heads = self.heads.load(Relaxed);
        let number = if head.is_some() { heads } else { heads.saturating_sub(1) };
        let _ = self.refused.set(Refusal { number, refused, head });
    }

    /// Notes a read or write of hyper's; `is_waiting` if it found no byte of the next request.
    pub(super) fn note_io(&self, is_waiting: bool) {
        self.is_waiting.store(is_waiting, Relaxed);
        self.is_at_rest.store(false, Relaxed);
    }

    pub(super) fn note_flush(&self) {
        self.is_at_rest.store(self.is_waiting.load(Relaxed), Relaxed);
    }

    /// Whether hyper has read and written whole messages only, and keeps the connection open.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.is_at_rest.load(Relaxed)
    }

    pub(crate) fn requests(&self) -> u64 {
        self.started.load(Relaxed)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.active.load(Relaxed) == 0
    }

    pub(super) fn is_queued(&self) -> bool {
        self.is_queued.load(Relaxed)
    }

    pub(super) fn is_tunnel(&self) -> bool {
        self.is_tunnel.load(Relaxed)
    }

    /// Starts the next request, in the order in which they were read.
    pub(crate) fn begin(self: &Arc<Self>) -> ActiveRequest {
        self.active.fetch_add(1, Relaxed);
        let number = self.started.fetch_add(1, Relaxed);
        ActiveRequest { number, state: Arc::clone(self), _in_use: self.handle.start_request() }
    }
}

impl ActiveRequest {
    /// Whether its head is long, or one that is pipelined behind it.
    pub(crate) fn is_long(&self) -> bool {
        self.number < self.state.long_heads_until.load(Relaxed)
    }

    /// Why this request was refused, as far as it was read.
    pub(crate) fn refused(&self) -> Option<ErrorCode> {
        self.refusal().map(|refusal| refusal.refused)
    }

    /// The readable part of this request's head, if that was refused.
    pub(crate) fn refused_head(&self) -> Option<&RefusedHead> {
        self.refusal()?.head.as_deref()
    }

    fn refusal(&self) -> Option<&Refusal> {
        self.state.refused.get().filter(|refusal| refusal.number == self.number)
    }

    /// Makes the connection watch for the client's departure until the guard is dropped.
    pub(crate) fn queue(&self) -> QueuedRequest<'_> {
        self.state.is_queued.store(true, Relaxed);
        QueuedRequest(&self.state)
    }

    /// Switches the connection to tunnel mode after the response.
    pub(crate) fn open_tunnel(&self) {
        self.state.is_tunnel.store(true, Relaxed);
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.state.active.fetch_sub(1, Relaxed);
    }
}

impl Drop for QueuedRequest<'_> {
    fn drop(&mut self) {
        self.0.is_queued.store(false, Relaxed);
    }
}
