//! Reads the intact chunks of a damaged snapshot of group 0, of which a single node has no copy.

use bytes::Bytes;

use super::frame::{FrameKind, decode_frame};
use super::{GroupRef, SnapshotData, header};
use crate::machine::StateView;
use crate::meta::{META_GROUP, MetaAssembler};
use crate::types::SnapshotMeta;

/// A state that lacks records.
pub(crate) struct PartialSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) data: SnapshotData,
    /// The number of records that it lacks.
    pub(crate) lost: u64,
}

impl PartialSnapshot {
    /// `None` for another group, or if the header or the first chunk is damaged.
    pub(crate) fn decode(mut frames: impl Iterator<Item = Bytes>, owner: GroupRef) -> Option<Self> {
        let (_, first) = decode_frame(&frames.next()?).ok()?;
        let meta = header::decode(first, owner).ok().filter(|_| owner.group == META_GROUP)?;
        let mut chunks = frames.map(|frame| match decode_frame(&frame) {
            Ok((FrameKind::Chunk, chunk)) => Some(chunk.slice_ref(chunk.get(size_of::<u64>()..)?)),
            _ => None,
        });
        let mut assembler = MetaAssembler::default();
        assembler.push(chunks.next()??).ok()?;
        for chunk in chunks.flatten() {
            assembler.push(chunk).ok()?;
        }
        let (state, expected) = assembler.into_parts()?;
        let lost = expected.saturating_sub(state.records().len() as u64);
        Some(Self { meta, data: SnapshotData::new(StateView::Meta(state)), lost })
    }
}
