//! Encodes a view as frames.

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::runtime::Handle;

use super::frame::{FrameKind, StreamHash, encode_frame};
use super::priority::{BATCH_FRAMES, FrameExecutor, yield_to_calls};
use super::{BlockingExecutor, GroupRef, SnapshotData, header};
use crate::machine::{StateChunks, StateView};
use crate::types::SnapshotMeta;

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
        yield_to_calls();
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
    let encoder = Some(SnapshotEncoder::new(owner, meta, data.into_view()));
    let transfer = Transfer { encoder, frames: FrameExecutor::new(executor) };
    let batches = stream::unfold(transfer, |mut transfer| async move {
        let mut encoder = transfer.encoder.take()?;
        let next = move || {
            let batch: Vec<_> = encoder.by_ref().take(BATCH_FRAMES).collect();
            (!batch.is_empty()).then_some((batch, encoder))
        };
        let (batch, encoder) = transfer.frames.run(next).await?;
        transfer.encoder = Some(encoder);
        Some((batch, transfer))
    });
    Box::pin(batches.flat_map(stream::iter))
}

struct Transfer {
    encoder: Option<SnapshotEncoder>,
    frames: FrameExecutor,
}

/// An unfinished view may hold the only reference to many shards.
impl Drop for Transfer {
    fn drop(&mut self) {
        if let Some(encoder) = self.encoder.take().filter(|_| Handle::try_current().is_ok()) {
            self.frames.executor.dispose(encoder);
        }
    }
}
