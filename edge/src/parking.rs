//! Frees the buffers of idle HTTP/1 connections.
//!
//! hyper keeps 16 KiB of buffers for as long as its connection exists. So an idle one is *parked*:
//! taken apart, and built again whenever its task wakes. The socket and the timers keep the waker
//! of hyper's last poll. A bounded number of busy connections skip that work between requests.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::body::Incoming;
use hyper::rt::{Read, Write};
use hyper::server::conn::http1::{Builder, Parts, UpgradeableConnection};
use hyper::service::HttpService;

use crate::framing::{FramingState, HEADERS_MAX};
use crate::response::ResponseBody;

/// Connections of one core that keep their buffers between requests: about 2 MiB.
pub(crate) const WARM_MAX: usize = 128;

/// hyper's buffer space for the bytes after a head.
const BUFFER_BYTES: usize = 32 * 1024;

/// hyper's connection, which exists only while it has work.
pub(crate) struct ParkingConnection<I, S: HttpService<Incoming>> {
    state: State<I, S>,
    framing: Arc<FramingState>,
    head_bytes_max: usize,
    slots: WarmSlots,
    slot: Option<WarmSlot>,
    /// The connection's requests when it was last idle.
    requests: u64,
    is_closing: bool,
}

enum State<I, S: HttpService<Incoming>> {
    Running(Box<UpgradeableConnection<I, S>>),
    Parked(I, S),
    Closed,
}

/// Counts the warm connections of one core.
#[derive(Clone, Debug, Default)]
pub(crate) struct WarmSlots(Rc<Cell<usize>>);

/// Lets one connection keep its buffers.
struct WarmSlot(WarmSlots);

impl<I, S> ParkingConnection<I, S>
where
    I: Read + Write + Unpin + Send + 'static,
    S: HttpService<Incoming, ResBody = ResponseBody>,
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// `framing` is the state of `io`.
    pub(crate) const fn new(
        io: I,
        service: S,
        framing: Arc<FramingState>,
        head_bytes_max: usize,
        slots: WarmSlots,
    ) -> Self {
        let state = State::Parked(io, service);
        Self { state, framing, head_bytes_max, slots, slot: None, requests: 0, is_closing: false }
    }

    /// Serves requests until the connection closes or is upgraded.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        if matches!(self.state, State::Parked(..)) {
            self.unpark();
        }
        let polled = self.poll_hyper(cx);
        if polled.is_ready() || !self.framing.is_idle() || self.is_closing || self.stays_warm() {
            return polled;
        }
        self.park(cx)
    }

    /// Closes the connection after its current response.
    pub(crate) fn graceful_shutdown(&mut self) {
        self.is_closing = true;
        self.unpark();
        if let State::Running(connection) = &mut self.state {
            Pin::new(&mut **connection).graceful_shutdown();
        }
    }

    fn poll_hyper(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        match &mut self.state {
            State::Running(connection) => Pin::new(&mut **connection).poll(cx),
            State::Parked(..) | State::Closed => Poll::Ready(Ok(())),
        }
    }

    /// Whether an idle connection keeps its buffers: until its task wakes without a request, at the
    /// next tick of its read timer.
    fn stays_warm(&mut self) -> bool {
        let requests = self.framing.requests();
        if std::mem::replace(&mut self.requests, requests) == requests {
            self.slot = None;
        } else if self.slot.is_none() {
            self.slot = self.slots.acquire();
        }
        self.slot.is_some()
    }

    #[inline(never)]
    fn park(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        // After a response, hyper does not read again unless it is polled.
        if !self.framing.is_at_rest()
            && let Poll::Ready(result) = self.poll_hyper(cx)
        {
            return Poll::Ready(result);
        }
        if !self.framing.is_at_rest() {
            return Poll::Pending;
        }
        if let State::Running(connection) = std::mem::replace(&mut self.state, State::Closed)
            && let Some(Parts { io, service, read_buf, .. }) = connection.into_parts()
            // At rest, hyper has at most an empty line. Any other bytes would be lost, and what
            // follows them would be read as a request.
            && read_buf.trim_ascii().is_empty()
        {
            self.state = State::Parked(io, service);
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    #[inline(never)]
    fn unpark(&mut self) {
        self.state = match std::mem::replace(&mut self.state, State::Closed) {
            State::Parked(io, service) => {
                let mut builder = Builder::new();
                builder.max_headers(HEADERS_MAX).max_buf_size(self.head_bytes_max + BUFFER_BYTES);
                State::Running(Box::new(builder.serve_connection(io, service).with_upgrades()))
            }
            other => other,
        };
    }
}

impl WarmSlots {
    fn acquire(&self) -> Option<WarmSlot> {
        let taken = self.0.get();
        if taken >= WARM_MAX {
            return None;
        }
        self.0.set(taken + 1);
        Some(WarmSlot(self.clone()))
    }
}

impl Drop for WarmSlot {
    fn drop(&mut self) {
        let WarmSlots(taken) = &self.0;
        taken.set(taken.get() - 1);
    }
}
