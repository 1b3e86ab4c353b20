//! Group 0's snapshot chunks: the cluster metadata, then records in chunks of about 1 MiB.

use bytes::Bytes;
use prost::Message as _;
use tollgate_proto::log::CHUNK_BYTES;
use tollgate_proto::peer as message;

use super::records::{Record, Records};
use super::{MetaError, MetaState};

/// Counted for each record beside its key and value: what its numbers and lengths take, at most.
const RECORD_OVERHEAD: usize = 32;

/// Iterates over the chunks in order.
pub(crate) struct MetaChunks {
    head: Option<Bytes>,
    records: Records,
    /// The first record that was not written yet.
    next: Option<Record>,
}

impl MetaChunks {
    pub(crate) fn new(meta: &MetaState) -> Self {
        let records = meta.records().clone();
        let next = records.iter().next().cloned();
        Self { head: Some(meta.encode()), records, next }
    }
}

impl Iterator for MetaChunks {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(head) = self.head.take() {
            return Some(head);
        }
        let first = self.next.take()?;
        let (mut records, mut bytes) = (Vec::new(), 0);
        for record in self.records.starting_at(first.key()) {
            if bytes >= CHUNK_BYTES {
                self.next = Some(record.clone());
                break;
            }
            bytes += record.len() + RECORD_OVERHEAD;
            records.push(record.to_message());
        }
        Some(message::Records { records }.encode_to_vec().into())
    }
}

/// Reassembles a state from its chunks.
#[derive(Default)]
pub(crate) struct MetaAssembler {
    /// The state so far and its expected record count.
    meta: Option<(MetaState, u64)>,
}

impl MetaAssembler {
    pub(crate) fn push(&mut self, chunk: Bytes) -> Result<(), MetaError> {
        let Some((meta, _)) = &mut self.meta else {
            self.meta = Some(MetaState::decode(chunk)?);
            return Ok(());
        };
        let chunk = message::Records::decode(chunk)?;
        match chunk.records.iter().all(|record| meta.records.push(record)) {
            true => Ok(()),
            false => Err(MetaError::Records("a stored record is out of order or too large")),
        }
    }

    /// The state so far, and the number of records that it should have.
    pub(crate) fn into_parts(self) -> Option<(MetaState, u64)> {
        self.meta
    }

    pub(crate) fn finish(self) -> Result<MetaState, MetaError> {
        let (meta, expected) =
            self.meta.ok_or(MetaError::Records("the snapshot contains no cluster metadata"))?;
        match meta.records.len() as u64 == expected {
            true => Ok(meta),
            false => Err(MetaError::Records(
                "the snapshot does not contain the declared number of records",
            )),
        }
    }
}
