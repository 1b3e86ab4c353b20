//! Starts the streams that arrive together in time slices.
//!
//! Each stream is a task, and a core runs its tasks in order. A few connections could otherwise put
//! thousands of them before another client's one request.

use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Context;

use tollgate_runtime::share::CallerId;
use tollgate_runtime::time_slice::NextSlice;

use super::stream::{Accepted, STREAM_BYTES, Streams};
use crate::decide::Decide;

/// The memory of the streams that start in one slice: 16 with short heads, or 3 with the longest.
const SLICE_BYTES: usize = 18 * STREAM_BYTES;

/// The streams of one connection that have their memory, and no task yet.
pub(super) struct Arrivals {
    waiting: VecDeque<Accepted>,
    /// Their memory, until the last one has started.
    bytes: usize,
    next_slice: NextSlice,
}

impl Arrivals {
    pub(super) fn new(peer: CallerId) -> Self {
        Self { waiting: VecDeque::new(), bytes: 0, next_slice: NextSlice::of(peer) }
    }

    #[inline]
    pub(super) fn add(&mut self, stream: Accepted) {
        self.bytes = self.bytes.saturating_add(stream.bytes());
        self.waiting.push_back(stream);
    }

    /// Starts a few streams at once, and more whenever the connection gets a slice.
    #[inline]
    pub(super) fn poll<D: Decide>(&mut self, cx: &mut Context<'_>, streams: &Rc<Streams<D>>) {
        let is_burst = self.bytes > SLICE_BYTES;
        while !self.waiting.is_empty() {
            if is_burst && self.next_slice.poll(cx).is_pending() {
                return;
            }
            let mut started = 0;
            while started < SLICE_BYTES
                && let Some(stream) = self.waiting.pop_front()
            {
                started += stream.bytes();
                streams.start(stream);
            }
        }
        self.bytes = 0;
        if is_burst {
            self.waiting.shrink_to_fit();
        }
    }
}
