//! Shares an HTTP/1.1 connection between a response and the upload that it has overtaken.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http::StatusCode;
use http_body::{Body, SizeHint};

use super::{Http1Connection, Http1Error};
use crate::framing::PollFrame;
use crate::upstream::early_response::EarlyResponse;
use crate::upstream::pool::Pool;
use crate::upstream::response_body::{BodyError, UpstreamBody};

/// A connection that is read and written by different tasks. It returns to its pool after both.
#[derive(Debug)]
struct Duplex {
    /// `None` only while it is dropped.
    connection: Option<Box<Http1Connection>>,
    pool: Rc<Pool>,
    /// The task that waits for the response's body.
    reader: Option<Waker>,
}

/// The response's body.
#[derive(Debug)]
struct ReadHalf(Rc<RefCell<Duplex>>);

/// Returns the body of a response with this status, and has a task send the rest of the request.
#[cold]
pub(super) fn split(
    connection: Box<Http1Connection>,
    pool: Rc<Pool>,
    status: StatusCode,
) -> UpstreamBody {
    let (upload, is_keep_alive) = (connection.encoder.upload(), connection.decoder.is_keep_alive());
    let shared = Rc::new(RefCell::new(Duplex { connection: Some(connection), pool, reader: None }));
    let body = ReadHalf(Rc::clone(&shared));
    let sending = poll_fn(move |cx| shared.borrow_mut().poll_write(cx));
    // RFC 9112 §9.6: after a response with `Connection: close`, the client closes.
    let is_accepted = is_keep_alive && status.as_u16() < 400;
    UpstreamBody::stream(EarlyResponse::new(body, is_accepted, upload, sending))
}

impl Duplex {
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(connection) = &mut self.connection else { return Poll::Ready(()) };
        match ready!(connection.encoder.poll_write(cx, &mut connection.stream)) {
            // A server that has stopped reading may still complete its response.
            Ok(()) | Err(Http1Error::Io(_)) => {}
            // The server would wait for the rest of the request.
            Err(error) => {
                connection.request_error = Some(error);
                self.reader.take().into_iter().for_each(Waker::wake);
            }
        }
        Poll::Ready(())
    }
}

impl Drop for Duplex {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.release(&self.pool);
        }
    }
}

impl Body for ReadHalf {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<BodyError> {
        let mut shared = self.0.borrow_mut();
        shared.reader = Some(cx.waker().clone());
        let Some(connection) = &mut shared.connection else { return Poll::Ready(None) };
        connection.poll_frame(cx).map_err(BodyError::from)
    }

    fn is_end_stream(&self) -> bool {
        self.0.borrow().connection.as_deref().is_none_or(Http1Connection::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.0.borrow().connection.as_deref().map(Http1Connection::size_hint).unwrap_or_default()
    }
}
