//! Rebuilds a state from snapshot frames, and releases it only after full validation.

use bytes::{Buf as _, Bytes};
use tollgate_proto::log::Builder;

use super::frame::{FrameKind, StreamHash, decode_frame};
use super::priority::{BATCH_FRAMES, FrameExecutor, yield_to_calls};
use super::{BlockingExecutor, GroupRef, SnapshotData, SnapshotError, header};
use crate::machine::StateView;
use crate::meta;
use crate::meta::META_GROUP;
use crate::types::SnapshotMeta;

const NUMBER_LEN: usize = size_of::<u64>();
const TRAILER_LEN: usize = 2 * NUMBER_LEN + size_of::<u128>();

/// Decodes frames one by one.
pub struct SnapshotDecoder {
    expected: GroupRef,
    state: State,
    hash: StreamHash,
    chunks: u64,
    bytes: u64,
}

enum State {
    Empty,
    Filling(SnapshotMeta, StateAssembler),
    Complete(SnapshotMeta, StateView),
    Failed,
}

impl SnapshotDecoder {
    /// Takes a snapshot of this group and no other.
    pub fn new(expected: GroupRef) -> Self {
        Self { expected, state: State::Empty, hash: StreamHash::new(), chunks: 0, bytes: 0 }
    }

    /// Takes the next frame. After an error nothing more is taken.
    pub fn push(&mut self, frame: &Bytes) -> Result<(), SnapshotError> {
        let state = std::mem::replace(&mut self.state, State::Failed);
        let (kind, payload) = decode_frame(frame)?;
        self.state = match (state, kind) {
            (State::Empty, FrameKind::Header) => {
                let meta = header::decode(payload, self.expected)?;
                State::Filling(meta, StateAssembler::for_group(self.expected.group))
            }
            (State::Filling(meta, mut assembler), FrameKind::Chunk) => {
                assembler.push(self.read_chunk(payload)?)?;
                State::Filling(meta, assembler)
            }
            (State::Filling(meta, assembler), FrameKind::Trailer) => {
                self.check_trailer(payload)?;
                State::Complete(meta, assembler.finish()?)
            }
            (_, kind) => return Err(SnapshotError::Order(kind as u8)),
        };
        self.hash.add(frame);
        Ok(())
    }

    /// Returns the decoded state.
    pub fn finish(self) -> Result<(SnapshotMeta, SnapshotData), SnapshotError> {
        match self.state {
            State::Complete(meta, view) => Ok((meta, SnapshotData::new(view))),
            State::Empty | State::Filling(..) | State::Failed => Err(SnapshotError::Truncated),
        }
    }

    fn read_chunk(&mut self, mut payload: Bytes) -> Result<Bytes, SnapshotError> {
        if payload.len() < NUMBER_LEN {
            return Err(SnapshotError::Length(payload.len()));
        }
        let found = payload.get_u64_le();
        if found != self.chunks {
            return Err(SnapshotError::Sequence { found, expected: self.chunks });
        }
        self.chunks += 1;
        self.bytes = self.bytes.saturating_add(payload.len() as u64);
        Ok(payload)
    }

    fn check_trailer(&self, mut payload: Bytes) -> Result<(), SnapshotError> {
        if payload.len() != TRAILER_LEN {
            return Err(SnapshotError::Length(payload.len()));
        }
        let (expected, expected_bytes) = (payload.get_u64_le(), payload.get_u64_le());
        let (found, found_bytes) = (self.chunks, self.bytes);
        if (expected, expected_bytes) != (found, found_bytes) {
            return Err(SnapshotError::Count { found, found_bytes, expected, expected_bytes });
        }
        if payload.get_u128_le() != self.hash.finish() {
            return Err(SnapshotError::Hash);
        }
        Ok(())
    }
}

/// A [`SnapshotDecoder`] that decodes off the async threads.
pub struct SnapshotReceiver {
    decoder: Option<SnapshotDecoder>,
    /// Frames that are not decoded yet.
    batch: Vec<Bytes>,
    frames: FrameExecutor,
}

impl SnapshotReceiver {
    /// Takes a snapshot of this group and no other.
    pub fn new(expected: GroupRef, executor: BlockingExecutor) -> Self {
        let decoder = Some(SnapshotDecoder::new(expected));
        Self { decoder, batch: Vec::new(), frames: FrameExecutor::new(executor) }
    }

    /// Takes the next frame; a later call may report its error. After an error, or if it was
    /// dropped half-way, no state results.
    pub async fn push(&mut self, frame: Bytes) -> Result<(), SnapshotError> {
        self.batch.push(frame);
        if self.batch.len() < BATCH_FRAMES { Ok(()) } else { self.decode_batch().await }
    }

    /// Returns the decoded state.
    pub async fn finish(mut self) -> Result<(SnapshotMeta, SnapshotData), SnapshotError> {
        self.decode_batch().await?;
        self.decoder.ok_or(SnapshotError::Truncated)?.finish()
    }

    async fn decode_batch(&mut self) -> Result<(), SnapshotError> {
        let batch = std::mem::take(&mut self.batch);
        let mut decoder = self.decoder.take().ok_or(SnapshotError::Truncated)?;
        let decode = move || {
            for frame in batch {
                yield_to_calls();
                decoder.push(&frame)?;
            }
            Ok::<_, SnapshotError>(decoder)
        };
        self.decoder = Some(self.frames.run(decode).await?);
        Ok(())
    }
}

/// Reassembles a state from its chunks.
enum StateAssembler {
    Meta(Box<meta::MetaAssembler>),
    Counters(Box<Builder>),
}

impl StateAssembler {
    fn for_group(group: u32) -> Self {
        match group {
            META_GROUP => Self::Meta(Box::default()),
            _ => Self::Counters(Box::default()),
        }
    }

    fn push(&mut self, chunk: Bytes) -> Result<(), SnapshotError> {
        match self {
            Self::Meta(builder) => builder.push(chunk).map_err(invalid_state),
            Self::Counters(builder) => builder.push(chunk).map_err(invalid_state),
        }
    }

    fn finish(self) -> Result<StateView, SnapshotError> {
        match self {
            Self::Meta(builder) => builder.finish().map(StateView::Meta).map_err(invalid_state),
            Self::Counters(builder) => {
                let replica = builder.finish().map_err(invalid_state)?;
                Ok(StateView::Counters(Box::new(replica.view())))
            }
        }
    }
}

fn invalid_state(error: impl std::fmt::Display) -> SnapshotError {
    SnapshotError::State(error.to_string())
}
