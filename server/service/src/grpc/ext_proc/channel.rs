//! The messages of one stream, in both directions.
//!
//! tonic would keep two buffers for each stream, as large as its largest messages.

use std::future::{pending, poll_fn};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::future::LocalBoxFuture;
use h2::SendStream;
use http::HeaderMap;
use http_body::Body as _;
use tokio::time::{sleep, timeout};
use tollgate_auth::{Denial, reasons};
use tollgate_edge::{BufferBudget, BufferError, BufferedBody, EdgeError};
use tollgate_listen::budget::BudgetPermit;
use tollgate_proto::ext_proc::{Message, Reply};
use tollgate_runtime::share::CallerId;
use tonic::Code;

use super::super::frame::{PREFIX_BYTES, STATUS};
use super::super::recv_body::StreamedBody;
use super::super::responder::send_data;
use super::Processor;
use super::charges::Charges;
use super::stop::{Stop, denial_reply, error_reply, frame};
use crate::authorize::envoy_denial;

/// The longest wait for a stream's first message, or for more of a message that has begun.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for Envoy to read a reply.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for Envoy to confirm that it has cut a request.
const CUT_TIMEOUT: Duration = Duration::from_secs(1);

/// Both halves of a stream.
pub(super) struct Channel {
    body: StreamedBody,
    sender: SendStream<Bytes>,
    /// The rest of the latest frame.
    unread: Bytes,
    /// The start of a message that spans frames.
    partial: BufferedBody,
    /// The stream's own memory.
    permit: BudgetPermit,
    /// Completes when the drain time is over.
    drained: LocalBoxFuture<'static, ()>,
    has_begun: bool,
    is_half_closed: bool,
    /// Whether Envoy was told to forward the request.
    pub(super) is_forwarded: bool,
}

impl Channel {
    pub(super) fn new(
        processor: &Processor,
        body: StreamedBody,
        sender: SendStream<Bytes>,
        permit: BudgetPermit,
    ) -> Self {
        let started = processor.draining.started();
        let drain_timeout = processor.service.drain_timeout;
        Self {
            body,
            sender,
            unread: Bytes::new(),
            partial: BufferBudget::new(processor.service.decider.buffers(), CallerId::default())
                .empty(),
            permit,
            drained: Box::pin(async move {
                started.await;
                sleep(drain_timeout).await;
            }),
            has_begun: false,
            is_half_closed: false,
            is_forwarded: false,
        }
    }

    /// Counts the stream and its messages for this caller from now on.
    pub(super) fn identify(&mut self, caller: CallerId) -> Result<(), Stop> {
        self.permit.transfer(caller).map_err(|_| BufferError::Full)?;
        Ok(self.partial.transfer(caller)?)
    }

    /// The next message. Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Result<Message, Stop> {
        loop {
            if let Some(message) = self.take_message()? {
                self.has_begun = true;
                return Ok(message);
            }
            let is_due = !self.has_begun || !self.partial.as_ref().is_empty();
            let late = async move {
                if is_due { Box::pin(sleep(MESSAGE_TIMEOUT)).await } else { pending().await }
            };
            let frame = tokio::select! {
                biased;
                // First, because a fast response always has another frame.
                () = &mut self.drained => {
                    self.drained = Box::pin(pending());
                    return Err(Stop::Drained);
                }
                frame = poll_fn(|cx| std::pin::Pin::new(&mut self.body).poll_frame(cx)) => frame,
                () = late => return Err(Stop::Unreadable),
            };
            self.is_half_closed = frame.is_none();
            let frame = frame.and_then(Result::ok).ok_or(Stop::Closed)?;
            self.unread = frame.into_data().unwrap_or_default();
        }
    }

    /// Takes a message from the bytes that have arrived, or keeps them all.
    fn take_message(&mut self) -> Result<Option<Message>, Stop> {
        if self.partial.as_ref().is_empty() && frame_bytes(&self.unread) <= self.unread.len() {
            let whole = self.unread.split_to(frame_bytes(&self.unread));
            self.release_frame();
            return decode(&whole).map(Some);
        }
        while !self.unread.is_empty() {
            let missing = frame_bytes(self.partial.as_ref()) - self.partial.as_ref().len();
            let length = missing.min(self.unread.len());
            self.partial.push(&self.unread[..length], u64::MAX)?;
            self.unread.advance(length);
            if frame_bytes(self.partial.as_ref()) == self.partial.as_ref().len() {
                let whole = self.partial.take();
                self.release_frame();
                return decode(whole.as_ref()).map(Some);
            }
        }
        Ok(None)
    }

    /// An empty view would still hold the connection's read buffer.
    fn release_frame(&mut self) {
        if self.unread.is_empty() {
            self.unread = Bytes::new();
        }
    }

    pub(super) fn send(
        &mut self,
        reply: &Reply,
    ) -> impl Future<Output = Result<(), Stop>> + use<'_> {
        let data = frame(reply);
        async move {
            let sent = timeout(SEND_TIMEOUT, send_data(&mut self.sender, data)).await;
            sent.ok().and_then(Result::ok).ok_or(Stop::Closed)
        }
    }

    /// Ends the stream, and then the request's charges.
    pub(super) async fn finish(&mut self, stop: Stop, mut charges: Option<Box<Charges>>) {
        let response = match stop {
            Stop::Done => return self.end(Code::Ok),
            Stop::Closed => {
                if let Some(charges) = &mut charges {
                    charges.settle_unless_reported();
                }
                let is_over = self.is_half_closed && self.is_forwarded;
                return self.end(if is_over { Code::Ok } else { Code::Unavailable });
            }
            Stop::Drained => {
                if let Some(charges) = &charges {
                    charges.cut_by_node();
                }
                error_reply(&EdgeError::shutting_down())
            }
            Stop::Unreadable => {
                denial_reply(envoy_denial(&Denial::new(reasons::UNREADABLE_REQUEST)))
            }
            Stop::Respond(response) => *response,
            Stop::Deny(denial) => denial_reply(envoy_denial(&denial)),
            Stop::Fail(error) => error_reply(&error),
        };
        if !self.is_forwarded {
            // The client's next request must find the slot free.
            drop(charges.take());
        }
        let respond = async {
            self.send(&response).await?;
            // Unlike an error, a response also cuts the request under `failure_mode_allow`.
            while self.is_forwarded {
                self.next().await?;
            }
            Ok::<_, Stop>(())
        };
        let is_denied = matches!(timeout(CUT_TIMEOUT, respond).await, Ok(Ok(())));
        self.end(if is_denied { Code::Ok } else { Code::Unavailable });
    }

    fn end(&mut self, code: Code) {
        let trailers = HeaderMap::from_iter([(STATUS, (code as i32).into())]);
        // Envoy may be gone.
        drop(self.sender.send_trailers(trailers));
    }
}

/// The length of the gRPC frame that starts with these bytes, as far as they tell it.
fn frame_bytes(start: &[u8]) -> usize {
    let Some([_, length @ ..]) = start.first_chunk::<PREFIX_BYTES>() else { return PREFIX_BYTES };
    PREFIX_BYTES.saturating_add(u32::from_be_bytes(*length) as usize)
}

fn decode(frame: &[u8]) -> Result<Message, Stop> {
    super::super::frame::single_message(frame).and_then(Message::decode).ok_or(Stop::Unreadable)
}
