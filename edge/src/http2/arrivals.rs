//! Starts the streams that arrive together in time slices.
//!
//! Each stream is a task, and a core runs its tasks in order. A few connections could otherwise put
//! thousands of them before another client's one request.

use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Context;

use tollgate_runtime::time_slice::NextSlice;

use super::stream::{Accepted, STREAM_BYTES, Streams};
use crate::decide::Decide;

/// The memory of the streams that start in one slice: 16 with short heads, or 3 with the longest.
const SLICE_BYTES: usize = 17 * STREAM_BYTES;

/// The streams of one connection that have their memory, and no task yet.
#[derive(Default)]
pub(super) struct Arrivals {
    waiting: VecDeque<Accepted>,
    /// The memory of the streams that have started since the connection's task last paused.
    started_bytes: usize,
    next_slice: NextSlice,
}

impl Arrivals {
    /// Starts the stream, unless many have just started.
    #[inline]
    pub(super) fn add<D: Decide>(&mut self, stream: Accepted, streams: &Rc<Streams<D>>) {
        self.started_bytes += stream.bytes();
        if self.waiting.is_empty() && self.started_bytes <= SLICE_BYTES {
            streams.start(stream);
        } else {
            self.waiting.push_back(stream);
        }
    }

    /// Starts waiting streams whenever the connection gets a slice. Its task calls this last.
    #[inline]
    pub(super) fn poll<D: Decide>(&mut self, cx: &mut Context<'_>, streams: &Rc<Streams<D>>) {
        while !self.waiting.is_empty() && self.next_slice.poll(cx).is_ready() {
            let mut bytes = 0;
            while bytes < SLICE_BYTES
                && let Some(stream) = self.waiting.pop_front()
            {
                bytes += stream.bytes();
                streams.start(stream);
            }
            if self.waiting.is_empty() {
                self.waiting.shrink_to_fit();
            }
        }
        self.started_bytes = 0;
    }
}
