//! A call's message, which has to be there in time.
//!
//! Only the message is bounded here, so that half-sent ones do not pile up. How long its answer may
//! take is for whoever answers to say. To read a long message is long work: it waits for the turns of its
//! connection.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf as _;
use http_body::{Body, Frame, SizeHint};
use tokio::time::Sleep;
use tollgate_runtime::turns;
use tonic::Status;

/// How long a call may take to send its message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A body that ends as DEADLINE_EXCEEDED if it is not whole in time.
pub struct Arriving<B> {
    body: B,
    /// Made once the message has to be waited for, which most never are.
    timer: Option<Pin<Box<Sleep>>>,
    /// Bytes that have come since the last turn.
    bytes: usize,
    turn: Option<Turn>,
}

/// What waits for a turn.
type Turn = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<B> Arriving<B> {
    /// The message of a call that has just begun.
    pub fn new(body: B) -> Self {
        Self { body, timer: None, bytes: 0, turn: None }
    }
}

impl<B> Body for Arriving<B>
where
    B: Body + Unpin,
    B::Error: Into<tonic::codegen::StdError>,
{
    type Data = B::Data;
    type Error = tonic::codegen::StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, Self::Error>>> {
        let this = self.get_mut();
        if let Some(turn) = &mut this.turn {
            ready!(turn.as_mut().poll(cx));
            this.turn = None;
        }
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            this.bytes += data.map_or(0, |data| data.remaining());
            if this.bytes >= turns::PIECE_BYTES {
                this.bytes = 0;
                this.turn = Some(Box::pin(turns::next()));
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        let timer = || Box::pin(tokio::time::sleep(MESSAGE_TIMEOUT));
        ready!(this.timer.get_or_insert_with(timer).as_mut().poll(cx));
        let late = Status::deadline_exceeded("the message did not arrive in time");
        Poll::Ready(Some(Err(late.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::task::Waker;

    use bytes::Bytes;
    use futures_util::stream;
    use http_body_util::StreamBody;

    use super::*;

    /// How often others can go on while a message of so many frames, each of so many bytes, is taken.
    fn pauses(frames: usize, bytes: usize) -> usize {
        let frame = |_| Ok::<_, Infallible>(Frame::data(Bytes::from(vec![0; bytes])));
        let mut body = Arriving::new(StreamBody::new(stream::iter((0..frames).map(frame))));
        let (mut cx, mut pauses) = (Context::from_waker(Waker::noop()), 0);
        loop {
            match Pin::new(&mut body).poll_frame(&mut cx) {
                Poll::Pending => pauses += 1,
                Poll::Ready(Some(frame)) => assert!(frame.is_ok()),
                Poll::Ready(None) => return pauses,
            }
        }
    }

    #[test]
    fn a_long_message_waits_for_its_turns() {
        assert_eq!(pauses(4, turns::PIECE_BYTES), 4);
        assert_eq!(pauses(2, turns::PIECE_BYTES / 4), 0);
    }
}
