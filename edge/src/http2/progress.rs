//! Detects an HTTP/2 client that does not read its responses.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::time::sleep;

use crate::events::{self, log};

/// Minimum bytes of pending responses that a client must read per stall interval. Opening windows
/// byte by byte does not count as progress.
const PROGRESS_MIN: usize = 4 * 1024;

/// Tracks how much of its responses a client reads. It can close its windows yet ack pings, which
/// socket timeouts miss.
#[derive(Debug, Default)]
pub(super) struct WriteProgress {
    /// Response chunks not yet written.
    pending: Cell<usize>,
    /// Bytes written in this interval; saturated once a whole chunk is written, or nothing is pending.
    bytes: Cell<usize>,
}

/// A part of a response that reports how much of it is written.
#[derive(Debug)]
pub(super) struct TrackedChunk {
    bytes: Bytes,
    progress: Rc<WriteProgress>,
}

impl WriteProgress {
    /// Completes when data was pending for a whole interval with too little progress.
    pub(super) async fn stalled(&self, max: Duration) {
        loop {
            self.bytes.set(if self.pending.get() == 0 { usize::MAX } else { 0 });
            sleep(max).await;
            if self.bytes.get() < PROGRESS_MIN {
                log!(
                    events::CLIENT_STALLED,
                    listener = "edge",
                    "closing an HTTP/2 connection because the client reads too slowly"
                );
                return;
            }
        }
    }

    pub(super) fn track(self: &Rc<Self>, bytes: Bytes) -> TrackedChunk {
        self.pending.set(self.pending.get() + usize::from(!bytes.is_empty()));
        TrackedChunk { bytes, progress: Rc::clone(self) }
    }

    fn chunk_done(&self) {
        self.pending.set(self.pending.get() - 1);
        if self.pending.get() == 0 {
            self.bytes.set(usize::MAX);
        }
    }
}

impl Buf for TrackedChunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        let had_some = !self.bytes.is_empty();
        self.bytes.advance(count);
        self.progress.bytes.set(self.progress.bytes.get().saturating_add(count));
        if had_some && self.bytes.is_empty() {
            self.progress.chunk_done();
            // One paused stream must not end those that the client does read.
            self.progress.bytes.set(usize::MAX);
        }
    }
}

impl Drop for TrackedChunk {
    fn drop(&mut self) {
        if !self.bytes.is_empty() {
            self.progress.chunk_done();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn active_stream_outweighs_paused_one() {
        let progress = Rc::new(WriteProgress::default());
        let _paused = progress.track("unread".into());
        let max = Duration::from_secs(30);
        let mut stalled = pin!(progress.stalled(max));
        for _ in 0..10 {
            assert!(timeout(max / 2, &mut stalled).await.is_err());
            progress.track("read".into()).advance(4);
        }
        assert!(timeout(max * 3, &mut stalled).await.is_ok());
    }
}
