//! The process-wide memory budget for calls in flight.
//!
//! Each message is bounded in bytes and time and each connection in calls, but their product over
//! all connections is far more than a machine has. So whatever a call keeps while it waits is
//! counted against one number for all listeners; a call that is beyond its peer's share of that
//! is refused at once. A call that came whole and is answered at once is never counted and costs
//! nothing here.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_runtime::share::{CallerId, Permit, Pool};
use tollgate_runtime::stream::Peer;
use tollgate_telemetry::metrics;
use tonic::Status;

use crate::events::{self, log};

/// Uncounted bytes per body: the size of an ordinary message, which many clients send just before
/// end-of-stream. A waiting call's fixed overhead covers them.
const FREE_BODY_BYTES: usize = 4 * 1_024;

/// One caller's access to the bytes that calls in flight may hold. The budget lives as long as the
/// process, so calls need no reference counting.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBudget {
    shared: &'static Shared,
    caller: CallerId,
}

#[derive(Debug)]
struct Shared {
    pool: Pool,
    log_throttle: LogThrottle,
}

/// The caller's share of the budget is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "in-flight requests have reached their memory limit; retry later, or raise \
     `bounds.max_in_flight_size`"
)]
pub struct BudgetError;

impl From<BudgetError> for Status {
    fn from(error: BudgetError) -> Self {
        Self::resource_exhausted(error.to_string())
    }
}

impl MemoryBudget {
    /// Creates a budget of `bytes_max` bytes. Call it once per process: it is never freed.
    pub fn new(bytes_max: usize) -> Self {
        let shared = Shared { pool: Pool::new(bytes_max), log_throttle: LogThrottle::default() };
        Self { shared: Box::leak(Box::new(shared)), caller: CallerId::default() }
    }

    /// The same budget, as the calls of this peer use it.
    #[must_use]
    pub fn for_peer(self, peer: Peer) -> Self {
        Self { caller: peer.into(), ..self }
    }

    /// Bytes that all callers hold now.
    pub fn used(&self) -> usize {
        self.shared.pool.used()
    }

    /// A permit for zero bytes.
    pub const fn empty_permit(&self) -> BudgetPermit {
        BudgetPermit { budget: *self, held: None }
    }

    /// Takes `bytes` until the result is dropped.
    ///
    /// # Errors
    /// [`BudgetError`] if they are beyond the caller's share.
    pub fn acquire(&self, bytes: usize) -> Result<BudgetPermit, BudgetError> {
        let mut permit = self.empty_permit();
        permit.grow(bytes)?;
        Ok(permit)
    }

    /// Whether `bytes` more would fit now.
    ///
    /// # Errors
    /// [`BudgetError`] if they would not.
    pub fn check_capacity(&self, bytes: usize) -> Result<(), BudgetError> {
        let fits = self.shared.pool.has_room(self.caller, bytes);
        if fits { Ok(()) } else { Err(self.refuse()) }
    }

    /// Throttles the log, because refused callers can retry at once.
    fn refuse(&self) -> BudgetError {
        metrics::count_over_budget();
        if let Some(number) = self.shared.log_throttle.count() {
            let held = self.used();
            log!(events::NO_ROOM, number, held, "{BudgetError}");
        }
        BudgetError
    }
}

/// A part of the budget, released on drop.
#[derive(Debug)]
pub struct BudgetPermit {
    budget: MemoryBudget,
    held: Option<Permit>,
}

impl BudgetPermit {
    /// Takes `bytes` more.
    ///
    /// # Errors
    /// [`BudgetError`] if they are beyond the caller's share.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), BudgetError> {
        let MemoryBudget { shared, caller } = self.budget;
        let held = self.held.get_or_insert_with(|| shared.pool.permit(caller));
        held.resize(held.amount().saturating_add(bytes)).map_err(|_| self.budget.refuse())
    }

    /// Counts it for the client of a proxy, instead of the proxy.
    ///
    /// # Errors
    /// [`BudgetError`] if it is beyond that caller's share.
    pub fn transfer(&mut self, caller: CallerId) -> Result<(), BudgetError> {
        let Some(held) = &mut self.held else { return Ok(()) };
        held.transfer(caller).map_err(|_| self.budget.refuse())
    }

    /// Releases all bytes.
    pub(crate) fn release(&mut self) {
        self.held = None;
    }

    fn bytes(&self) -> usize {
        self.held.as_ref().map_or(0, Permit::amount)
    }
}

/// A request body whose received bytes count against the budget until it is dropped. Small bodies
/// are exempt, as is the last frame, which readers do not retain.
#[derive(Debug)]
pub struct MeteredBody<B> {
    body: B,
    received: usize,
    /// For gRPC bodies: reserves a message's length as soon as it is declared.
    framing: Option<GrpcFraming>,
    permit: BudgetPermit,
}

/// How a gRPC body is counted.
#[derive(Debug, Default)]
struct GrpcFraming {
    prefix: Prefix,
    /// Bytes of the current message that have not arrived.
    left: usize,
    /// Whether the body carries many messages, each of which is freed when the next begins.
    is_stream: bool,
}

impl GrpcFraming {
    /// Consumes stream data and returns the bytes held for the incomplete message: its declared
    /// length, or the received part if it can never fit.
    fn feed_stream(&mut self, mut data: &[u8], bytes_max: usize) -> usize {
        loop {
            if self.left > 0 {
                let (taken, rest) = data.split_at(self.left.min(data.len()));
                self.left -= taken.len();
                data = rest;
                if self.left > 0 {
                    let declared = self.prefix.declared();
                    let fits = declared <= bytes_max;
                    return if fits { declared } else { declared - self.left };
                }
                self.prefix = Prefix::default();
            }
            if data.is_empty() {
                return 0;
            }
            let before = self.prefix.count;
            self.prefix.feed(data);
            data = &data[self.prefix.count - before..];
            if self.prefix.count < self.prefix.bytes.len() {
                return 0;
            }
            self.left = self.prefix.declared();
            if self.left == 0 {
                self.prefix = Prefix::default();
            }
        }
    }
}

/// The five bytes before a gRPC message, as far as they have arrived: a flag, and a length.
#[derive(Debug, Default)]
struct Prefix {
    bytes: [u8; 5],
    count: usize,
}

impl Prefix {
    /// Consumes the next bytes of the body.
    fn feed(&mut self, data: &[u8]) {
        for (slot, byte) in self.bytes.iter_mut().skip(self.count).zip(data) {
            *slot = *byte;
            self.count += 1;
        }
    }

    /// The length of the message, once it is known.
    fn declared(&self) -> usize {
        let [_, length @ ..] = self.bytes;
        let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
        if self.count == self.bytes.len() { length } else { 0 }
    }
}

/// Why a body ended early. Its source is what a gRPC service answers with.
#[derive(Debug, thiserror::Error)]
pub enum MeteredError<E: std::error::Error + 'static> {
    /// The process holds too much already.
    #[error("{BudgetError}")]
    Exhausted(#[source] Status),
    /// The body's own error.
    #[error("{0}")]
    Body(#[source] E),
}

impl<B> MeteredBody<B> {
    /// Counts `body` against `budget`.
    pub fn new(body: B, budget: MemoryBudget) -> Self {
        let permit = budget.empty_permit();
        Self { body, received: 0, framing: None, permit }
    }

    /// Counts `body`, which carries a gRPC message, against `budget`: the decoder reserves its
    /// whole length with the first bytes.
    pub fn grpc(body: B, budget: MemoryBudget) -> Self {
        Self { framing: Some(GrpcFraming::default()), ..Self::new(body, budget) }
    }

    /// Counts a gRPC stream; each message is counted like a unary one until it is complete.
    pub fn grpc_stream(body: B, budget: MemoryBudget) -> Self {
        let framing = GrpcFraming { is_stream: true, ..GrpcFraming::default() };
        Self { framing: Some(framing), ..Self::new(body, budget) }
    }

    /// Notes what has arrived and returns what is held of the body now.
    fn record(&mut self, data: &[u8]) -> usize {
        self.received = self.received.saturating_add(data.len());
        let Some(framing) = &mut self.framing else {
            return self.received;
        };
        let bytes_max = self.permit.budget.shared.pool.capacity();
        if framing.is_stream {
            return framing.feed_stream(data, bytes_max);
        }
        framing.prefix.feed(data);
        // A message that can never be held is refused by its length.
        let declared = framing.prefix.declared();
        if declared <= bytes_max { self.received.max(declared) } else { self.received }
    }
}

impl<B> Body for MeteredBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::error::Error + 'static,
{
    type Data = Bytes;
    type Error = MeteredError<B::Error>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.body).poll_frame(cx);
        let Poll::Ready(Some(Ok(frame))) = polled else {
            return polled.map(|end| end.map(|frame| frame.map_err(MeteredError::Body)));
        };
        let size = frame.data_ref().map_or(0, |data| this.record(data));
        let counted = size.saturating_sub(FREE_BODY_BYTES);
        if this.framing.as_ref().is_some_and(|framing| framing.is_stream)
            && counted < this.permit.bytes()
        {
            this.permit.release();
        }
        if counted > this.permit.bytes() && !this.body.is_end_stream() {
            let grown = this.permit.grow(counted - this.permit.bytes());
            grown.map_err(|error| MeteredError::Exhausted(error.into()))?;
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
#[path = "budget_tests.rs"]
mod tests;
