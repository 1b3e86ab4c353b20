//! The sending half of a call's HTTP/2 stream.
//!
//! `h2` buffers whatever it is given. Data is therefore sent only when the peer's window has room,
//! so that a response that nobody reads stays with its call, which has a budget and a timeout.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::{HeaderMap, Response};
use http_body::Body as _;
use tollgate_listen::budget::BudgetError;
use tonic::body::Body;

use super::executor::CallExecutor;
use super::frame;

/// Sends one call's response. Dropping it before the end resets the stream.
#[derive(Debug)]
pub(super) struct Responder(SendResponse<Bytes>);

/// Why a call ends before its handler does.
#[derive(Debug)]
pub(super) enum Interrupted {
    /// The call would have to wait, and the memory budget is exhausted.
    OverBudget(BudgetError),
    /// The caller has cancelled it, or the connection is gone.
    Reset,
}

impl Responder {
    pub(super) const fn new(stream: SendResponse<Bytes>) -> Self {
        Self(stream)
    }

    /// Awaits the call's handler, unless the call is interrupted.
    pub(super) fn run_handler<'a, F: Future>(
        &'a mut self,
        mut handler: Pin<&'a mut F>,
        calls: &'a CallExecutor,
    ) -> impl Future<Output = Result<F::Output, Interrupted>> {
        let mut was_polled = false;
        poll_fn(move |cx| {
            if let Poll::Ready(output) = handler.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            // Here the caller can still get a status; the executor, which holds the budget, can
            // only reset the stream.
            if !std::mem::replace(&mut was_polled, true) {
                calls.check_capacity().map_err(Interrupted::OverBudget)?;
            }
            self.0.poll_reset(cx).map(|_| Err(Interrupted::Reset))
        })
    }

    /// Sends one message's frame and the status OK. The head reuses the memory of `headers`.
    pub(super) async fn send_frame(
        &mut self,
        headers: HeaderMap,
        data: Bytes,
    ) -> Result<(), h2::Error> {
        let mut stream = self.0.send_response(frame::response_head(headers), false)?;
        send_data(&mut stream, data).await?;
        stream.send_trailers(frame::ok_trailers())
    }

    /// Starts a response whose messages the caller sends.
    pub(super) fn open(&mut self) -> Result<SendStream<Bytes>, h2::Error> {
        self.0.send_response(frame::response_head(HeaderMap::new()), false)
    }

    /// Sends a response of `tonic`.
    pub(super) async fn send(&mut self, response: Response<Body>) -> Result<(), h2::Error> {
        let (head, mut body) = response.into_parts();
        let is_empty = body.is_end_stream();
        let mut stream = self.0.send_response(Response::from_parts(head, ()), is_empty)?;
        if is_empty {
            return Ok(());
        }
        loop {
            let next = poll_fn(|cx| {
                check_not_reset(&mut stream, cx)?;
                Pin::new(&mut body).poll_frame(cx).map(Ok::<_, h2::Error>)
            });
            let frame = match next.await? {
                Some(Ok(frame)) => frame,
                Some(Err(_)) => {
                    stream.send_reset(Reason::INTERNAL_ERROR);
                    return Ok(());
                }
                None => return stream.send_data(Bytes::new(), true),
            };
            match frame.into_data() {
                Ok(data) => send_data(&mut stream, data).await?,
                Err(other) => {
                    return stream.send_trailers(other.into_trailers().unwrap_or_default());
                }
            }
        }
    }
}

/// Sends once the peer's window has room.
pub(super) async fn send_data(
    stream: &mut SendStream<Bytes>,
    data: Bytes,
) -> Result<(), h2::Error> {
    // One byte: a larger claim would hold the connection's window while it waits.
    stream.reserve_capacity(1);
    let has_window = poll_fn(|cx| {
        while stream.capacity() == 0 {
            check_not_reset(stream, cx)?;
            ready!(stream.poll_capacity(cx)).ok_or(Reason::STREAM_CLOSED)??;
        }
        Poll::Ready(Ok::<_, h2::Error>(()))
    });
    has_window.await?;
    stream.send_data(data, false)
}

/// Fails if the peer has reset the stream, and otherwise has the task woken when it does.
fn check_not_reset(stream: &mut SendStream<Bytes>, cx: &mut Context<'_>) -> Result<(), h2::Error> {
    match stream.poll_reset(cx)? {
        Poll::Ready(reason) => Err(reason.into()),
        Poll::Pending => Ok(()),
    }
}
