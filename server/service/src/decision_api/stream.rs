//! Streams of checks, which are decided as they come. `CheckStream` answers them in their order.
//!
//! On a local ledger one check runs at a time: the next is read once the transport has taken the
//! last response. On a replicated one checks wait concurrently, within bounds. Either way a caller
//! that does not read gets backpressure. The stream ends with its caller, on idle timeout or on
//! drain. Its end means that unanswered checks were not executed, so those in flight are answered
//! first.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, FuturesUnordered};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use http::HeaderValue;
use prost::Message as _;
use tokio::time::Sleep;
use tollgate_proto::v1::{self, CheckStreamRequest, CheckStreamResponse};
use tollgate_runtime::boxed::pin_in_place;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::time_slice::{self, NextSlice};
use tonic::Status;

use super::batch::decision_count;
use super::{CallContext, DecisionApi, DecisionApiError};

/// Decisions per time slice, before yielding to the core's other connections.
const SLICE_DECISIONS: usize = time_slice::SLICE_DECISIONS;

/// Checks that are still answered once the drain has started: those that were on their way.
const DRAIN_CHECKS: u32 = 1_000;

/// Stop reading at this many bytes in flight, so that a stream holds few large messages.
const IN_FLIGHT_BYTES_MAX: usize = 1_024 * 1_024;

/// A check as a stream carries it.
pub trait StreamCheck: Send + Sync + Unpin + 'static {
    type Response: Send + Unpin;

    /// Whether the responses keep the order of the checks.
    const IS_ORDERED: bool = true;

    /// Whether a check may wait even with a local ledger.
    const MAY_WAIT: bool = false;

    /// Maximum checks in flight: enough that the ledger's round trip does not limit a caller.
    const IN_FLIGHT_MAX: usize = 256;

    fn decision_count(&self) -> usize;

    /// The length of its message.
    fn bytes(&self) -> usize;

    /// The response that reports a failure.
    fn fail(&self, failure: &DecisionApiError) -> Self::Response;

    /// Decides it.
    fn answer(
        &self,
        api: &DecisionApi,
        authorization: Option<&HeaderValue>,
    ) -> impl Future<Output = Self::Response> + Send;
}

/// A check in flight, and the bytes of its message.
type Pending<R> = BoxFuture<'static, (usize, R)>;

/// The answers of one stream.
pub struct ResponseStream<S, C: StreamCheck> {
    api: Arc<DecisionApi>,
    checks: S,
    /// The checks that wait, in one of the two as [`StreamCheck::IS_ORDERED`] says.
    ordered: FuturesOrdered<Pending<C::Response>>,
    unordered: FuturesUnordered<Pending<C::Response>>,
    pending_bytes: usize,
    authorization: Option<HeaderValue>,
    idle_max: Duration,
    /// The idle timer, created when there is nothing to do.
    idle: Option<Pin<Box<Sleep>>>,
    draining: DrainSignal,
    drained: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Checks still accepted during the drain.
    drain_budget: u32,
    /// Decisions made in this time slice.
    slice_used: usize,
    next_slice: NextSlice,
    /// Closes the stream once every check in flight is answered.
    close: Option<CloseReason>,
    is_closed: bool,
}

enum CloseReason {
    /// The caller closed its side.
    Finished,
    /// The caller's messages broke off.
    Broken(Status),
    /// The node closed it, on drain or idle timeout.
    Shutdown,
}

impl<S, C: StreamCheck> ResponseStream<S, C> {
    pub(super) fn new(
        api: DecisionApi,
        checks: S,
        authorization: Option<HeaderValue>,
        draining: DrainSignal,
        idle_max: Duration,
    ) -> Self {
        let drained = Box::pin(draining.started());
        Self {
            api: Arc::new(api),
            checks,
            ordered: FuturesOrdered::new(),
            unordered: FuturesUnordered::new(),
            pending_bytes: 0,
            authorization,
            idle_max,
            idle: None,
            draining,
            drained,
            drain_budget: DRAIN_CHECKS,
            slice_used: 0,
            next_slice: NextSlice::default(),
            close: None,
            is_closed: false,
        }
    }

    /// Starts a check and returns its response if that is ready immediately.
    fn start_check(&mut self, check: C) -> Option<C::Response> {
        if !C::MAY_WAIT && !self.api.may_wait() {
            let response = check.answer(&self.api, self.authorization.as_ref()).now_or_never();
            return Some(response.unwrap_or_else(|| check.fail(&DecisionApiError::Internal)));
        }
        let bytes = check.bytes();
        let (api, authorization) = (Arc::clone(&self.api), self.authorization.clone());
        let reply = || async move { (bytes, check.answer(&api, authorization.as_ref()).await) };
        self.pending_bytes += bytes;
        match C::IS_ORDERED {
            true => self.ordered.push_back(pin_in_place(reply)),
            false => self.unordered.push(pin_in_place(reply)),
        }
        None
    }

    fn has_capacity(&self) -> bool {
        self.ordered.len() + self.unordered.len() < C::IN_FLIGHT_MAX
            && self.pending_bytes < IN_FLIGHT_BYTES_MAX
    }

    /// The next answer of those in flight.
    fn poll_pending(&mut self, cx: &mut Context<'_>) -> Poll<Option<C::Response>> {
        let reply = ready!(match C::IS_ORDERED {
            true => self.ordered.poll_next_unpin(cx),
            false => self.unordered.poll_next_unpin(cx),
        });
        Poll::Ready(reply.map(|(bytes, response)| {
            self.pending_bytes = self.pending_bytes.saturating_sub(bytes);
            response
        }))
    }

    fn finish(&mut self) -> Option<Result<C::Response, Status>> {
        self.is_closed = true;
        match self.close.take()? {
            CloseReason::Finished => None,
            CloseReason::Broken(status) => Some(Err(status)),
            CloseReason::Shutdown => Some(Err(DecisionApiError::StreamEnded.into())),
        }
    }
}

impl StreamCheck for CheckStreamRequest {
    type Response = CheckStreamResponse;

    fn decision_count(&self) -> usize {
        decision_count(self.check.as_ref().and_then(|check| check.subject.as_ref()))
    }

    fn bytes(&self) -> usize {
        self.encoded_len()
    }

    fn fail(&self, failure: &DecisionApiError) -> CheckStreamResponse {
        error_response(self.id, failure)
    }

    async fn answer(
        &self,
        api: &DecisionApi,
        authorization: Option<&HeaderValue>,
    ) -> CheckStreamResponse {
        let Some(check) = &self.check else {
            return self.fail(&api.count_error(v1::FieldErrorKind::Missing.at("check").into()));
        };
        let call = CallContext { authorization, ..CallContext::default() };
        let started = api.shared.decider.clock().monotonic();
        CheckStreamResponse {
            id: self.id,
            result: Some(api.check_item(check, call, started).await),
        }
    }
}

/// The response to the check `id` that reports a failure.
pub(super) fn error_response(id: u64, failure: &DecisionApiError) -> CheckStreamResponse {
    CheckStreamResponse { id, result: Some(v1::batch_error(failure.to_check_error())) }
}

impl<S, C: StreamCheck> ResponseStream<S, C>
where
    S: Stream<Item = Result<C, Status>> + Unpin,
{
    /// Reads checks until one has a response, capacity or the time slice runs out, or none is
    /// ready. Records why the stream ends, if it does.
    fn read_checks(&mut self, cx: &mut Context<'_>) -> Option<C::Response> {
        while self.close.is_none() && self.has_capacity() && self.slice_used < SLICE_DECISIONS {
            if self.draining.has_started() {
                if self.drain_budget == 0 {
                    self.close = Some(CloseReason::Shutdown);
                    break;
                }
                self.drain_budget -= 1;
            }
            match Pin::new(&mut self.checks).poll_next(cx) {
                Poll::Ready(Some(Ok(check))) => {
                    self.slice_used += check.decision_count();
                    self.idle = None;
                    if let Some(response) = self.start_check(check) {
                        return Some(response);
                    }
                }
                Poll::Ready(Some(Err(status))) => self.close = Some(CloseReason::Broken(status)),
                Poll::Ready(None) => self.close = Some(CloseReason::Finished),
                Poll::Pending => {
                    self.slice_used = 0;
                    if self.draining.has_started() || self.drained.as_mut().poll(cx).is_ready() {
                        self.close = Some(CloseReason::Shutdown);
                    }
                    break;
                }
            }
        }
        None
    }
}

impl<S, C: StreamCheck> Stream for ResponseStream<S, C>
where
    S: Stream<Item = Result<C, Status>> + Unpin,
{
    type Item = Result<C::Response, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.is_closed {
            return Poll::Ready(None);
        }
        if this.slice_used >= SLICE_DECISIONS {
            ready!(this.next_slice.poll(cx));
            this.slice_used = 0;
        }
        if let Some(response) = this.read_checks(cx) {
            return Poll::Ready(Some(Ok(response)));
        }
        match this.poll_pending(cx) {
            Poll::Ready(Some(response)) => return Poll::Ready(Some(Ok(response))),
            Poll::Ready(None) => {}
            Poll::Pending => {
                if this.slice_used >= SLICE_DECISIONS {
                    // There may be more to take.
                    cx.waker().wake_by_ref();
                } else {
                    this.slice_used = 0;
                }
                return Poll::Pending;
            }
        }
        if this.close.is_none() {
            let idle_max = this.idle_max;
            let idle = this.idle.get_or_insert_with(|| Box::pin(tokio::time::sleep(idle_max)));
            ready!(idle.as_mut().poll(cx));
            this.close = Some(CloseReason::Shutdown);
        }
        Poll::Ready(this.finish())
    }
}

#[cfg(test)]
#[path = "stream_tests.rs"]
mod tests;
