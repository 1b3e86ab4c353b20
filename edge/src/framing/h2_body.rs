//! The body of an HTTP/2 request or response, whose waiting frames its connection can merge.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes};
use h2::{Reason, RecvStream, SendStream};
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tollgate_runtime::share::{CallerId, Permit, ShortageError};

use crate::framing::PollFrame;

/// Bytes of merged data that a reader gets at once.
const CHUNK_BYTES: usize = 16 * 1024;

/// A body whose window opens as it is read. Clones share their position.
#[derive(Clone, Debug)]
pub struct Http2Body(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    stream: RecvStream,
    /// Data that comes before the stream's, and still counts against the window.
    merged: VecDeque<Vec<u8>>,
    /// The bytes that remain, if the message has a length.
    remaining: Option<u64>,
    is_wanted: bool,
    /// The task that waits for the other clones to be dropped.
    heir: Option<Waker>,
    /// Counts the data that has arrived and is not read, if anybody does.
    unread: Option<Permit>,
    /// Whether that data was beyond its caller's share, so that the body has failed.
    is_dropped: bool,
}

/// The bodies of one connection.
#[derive(Debug, Default)]
pub struct OpenBodies {
    all: RefCell<Vec<Weak<Mutex<State>>>>,
    /// The latest DATA frames in a row that were shorter than any gRPC message.
    pub fragments: Cell<usize>,
}

impl OpenBodies {
    /// The body of the message with these headers. `unread` grows to the bytes that wait for their
    /// reader.
    pub fn open(
        &self,
        stream: RecvStream,
        headers: &HeaderMap,
        unread: Option<Permit>,
    ) -> Http2Body {
        let remaining = headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
        let state = State {
            stream,
            merged: VecDeque::new(),
            remaining,
            is_wanted: false,
            heir: None,
            unread,
            is_dropped: false,
        };
        let state = Arc::new(Mutex::new(state));
        let mut all = self.all.borrow_mut();
        if all.len() == all.capacity() {
            all.retain(|body| body.strong_count() > 0);
        }
        all.push(Arc::downgrade(&state));
        Http2Body(state)
    }

    /// Counts the data that waits for its reader. Call it after the connection has read.
    ///
    /// A window that was granted cannot be taken back, and all windows together are far larger than
    /// the memory. So a body fails if its data is beyond its caller's share.
    pub(crate) fn count_unread(&self) {
        let mut all = self.all.borrow_mut();
        all.retain(|body| {
            let Some(body) = body.upgrade() else { return false };
            body.lock().count_unread();
            true
        });
    }

    /// Takes the waiting frames out of `h2`, without opening any window.
    pub(super) fn merge_frames(&self) {
        for body in self.all.borrow().iter().filter_map(Weak::upgrade) {
            body.lock().merge_frames();
        }
    }
}

impl State {
    fn count_unread(&mut self) {
        let Some(unread) = &mut self.unread else { return };
        let bytes = self.stream.flow_control().used_capacity();
        self.is_dropped |= unread.resize(bytes).is_err();
        if self.is_dropped && bytes > 0 {
            // The arrival of this data has woken any task that waits for it.
            self.merge_frames();
            self.merged.clear();
            let _ = self.stream.flow_control().release_capacity(bytes);
            self.unread = self.unread.as_ref().map(Permit::sibling);
        }
    }

    fn merge_frames(&mut self) {
        let mut bytes: usize = self.merged.iter().map(Vec::len).sum();
        // A poll without data would replace the reader's waker.
        let cx = &mut Context::from_waker(Waker::noop());
        while bytes < self.stream.flow_control().used_capacity()
            && let Poll::Ready(Some(Ok(data))) = self.stream.poll_data(cx)
        {
            bytes += data.len();
            match self.merged.back_mut().filter(|last| last.len() + data.len() <= CHUNK_BYTES) {
                Some(last) => last.extend_from_slice(&data),
                None => self.merged.push_back(data.to_vec()),
            }
        }
    }
}

impl Http2Body {
    /// Whether anybody has begun to read the body.
    pub(crate) fn is_wanted(&self) -> bool {
        self.0.lock().is_wanted
    }

    /// Whether the body has failed because its data was beyond its caller's share.
    pub(crate) fn is_dropped(&self) -> bool {
        self.0.lock().is_dropped
    }

    /// Counts its data for another caller.
    pub(crate) fn transfer(&self, caller: CallerId) -> Result<(), ShortageError> {
        self.0.lock().unread.as_mut().map_or(Ok(()), |unread| unread.transfer(caller))
    }

    /// Polls until no other clone can read the body.
    pub(crate) fn poll_unshared(&self, cx: &Context<'_>) -> Poll<()> {
        if Arc::strong_count(&self.0) == 1 {
            return Poll::Ready(());
        }
        self.0.lock().heir = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Http2Body {
    fn drop(&mut self) {
        let heir = self.0.lock().heir.take();
        if let Some(heir) = heir {
            heir.wake();
        }
    }
}

impl Body for Http2Body {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<h2::Error> {
        let State { stream, merged, remaining, is_wanted, unread, is_dropped, .. } =
            &mut *self.0.lock();
        *is_wanted = true;
        if *is_dropped {
            return Poll::Ready(Some(Err(Reason::ENHANCE_YOUR_CALM.into())));
        }
        let data = match merged.pop_front() {
            Some(data) => Some(Bytes::from(data)),
            None => ready!(stream.poll_data(cx)?),
        };
        let Some(data) = data else {
            return Poll::Ready(ready!(stream.poll_trailers(cx)?).map(Frame::trailers).map(Ok));
        };
        let _ = stream.flow_control().release_capacity(data.len());
        if let Some(unread) = unread {
            let _ = unread.resize(unread.amount().saturating_sub(data.len()));
        }
        *remaining = remaining.map(|left| left.saturating_sub(data.len() as u64));
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.lock();
        !state.is_dropped && state.merged.is_empty() && state.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().remaining.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

/// Polls until a stream may send; false if it has closed. Call it only with data in hand, or an idle
/// stream would hold a part of the connection's window.
pub(crate) fn poll_window(stream: &mut SendStream<impl Buf>, cx: &mut Context<'_>) -> Poll<bool> {
    // `h2` asks for the rest when it gets the data.
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        if !matches!(ready!(stream.poll_capacity(cx)), Some(Ok(_))) {
            return Poll::Ready(false);
        }
    }
    Poll::Ready(true)
}
