//! Encodes a view as frames, a few ahead of the sender.

use bytes::Bytes;
use futures_util::{Stream, stream};
use tokio::sync::mpsc;

use super::frame::{FrameKind, StreamHash, encode_frame};
use super::{BlockingExecutor, GroupRef, SnapshotData, header};
use crate::machine::{StateChunks, StateView};
use crate::types::SnapshotMeta;

/// Frames that are written ahead of the one that is being sent.
const FRAMES_AHEAD: usize = 8;

/// Bytes of counters in a frame. Encoding or decoding them takes a fraction of a millisecond, and a
/// call may wait that long for a busy core at each of its steps.
const FRAME_BYTES: usize = 16 << 10;

/// The frames of a snapshot.
pub struct SnapshotEncoder {
    next: Next,
    parts: StateChunks,
    hash: StreamHash,
    chunks: u64,
    bytes: u64,
}

enum Next {
    Header(Bytes),
    Chunk,
    Done,
}

impl SnapshotEncoder {
    /// Encodes this state, whose position is in `meta`.
    pub fn new(owner: GroupRef, meta: &SnapshotMeta, view: StateView) -> Self {
        let next = Next::Header(header::encode(owner, meta));
        let parts = view.into_chunks(FRAME_BYTES);
        Self { next, parts, hash: StreamHash::new(), chunks: 0, bytes: 0 }
    }

    fn chunk(&mut self, part: &Bytes) -> Bytes {
        let frame = encode_frame(FrameKind::Chunk, &[&self.chunks.to_le_bytes(), part]);
        self.chunks += 1;
        self.bytes = self.bytes.saturating_add(part.len() as u64);
        frame
    }

    fn trailer(&self) -> Bytes {
        let [chunks, bytes] = [self.chunks.to_le_bytes(), self.bytes.to_le_bytes()];
        encode_frame(FrameKind::Trailer, &[&chunks, &bytes, &self.hash.finish().to_le_bytes()])
    }
}

impl Iterator for SnapshotEncoder {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        // Otherwise threads with calls wait for the rest of a time slice, even if this one has a
        // low priority. A low priority would also starve the snapshot on a busy machine.
        std::thread::yield_now();
        let frame = match std::mem::replace(&mut self.next, Next::Chunk) {
            Next::Header(header) => header,
            Next::Chunk => match self.parts.next() {
                Some(part) => self.chunk(&part),
                None => {
                    self.next = Next::Done;
                    return Some(self.trailer());
                }
            },
            Next::Done => {
                self.next = Next::Done;
                return None;
            }
        };
        self.hash.add(&frame);
        Some(frame)
    }
}

/// Streams a snapshot's frames as they are encoded. Dropping the stream stops the work.
pub fn send(
    owner: GroupRef,
    meta: &SnapshotMeta,
    data: SnapshotData,
    executor: BlockingExecutor,
) -> impl Stream<Item = Bytes> + Send + Unpin + use<> {
    let mut encoder = SnapshotEncoder::new(owner, meta, data.into_view());
    let (frames, receiver) = mpsc::channel(FRAMES_AHEAD);
    let inline = match executor {
        BlockingExecutor::Inline => Some(encoder),
        BlockingExecutor::ThreadPool => {
            tokio::task::spawn_blocking(move || {
                encoder.try_for_each(|frame| frames.blocking_send(frame))
            });
            None
        }
    };
    Box::pin(stream::unfold((inline, receiver), |(mut inline, mut receiver)| async move {
        let frame = match &mut inline {
            Some(encoder) => {
                tokio::task::yield_now().await;
                encoder.next()
            }
            None => receiver.recv().await,
        };
        frame.map(|frame| (frame, (inline, receiver)))
    }))
}
