//! Serializes a state into chunks.

use std::hash::Hasher as _;

use bytes::Bytes;
use siphasher::sip::SipHasher13;
use tollgate_proto::log::{CHUNK_BYTES, Chunks, chunks};

use super::StateView;
use crate::meta;

/// A view's chunks, in order. Serialized data is dropped, so the live state no longer has to copy
/// it on write.
pub(crate) enum StateChunks {
    Meta(Box<meta::MetaChunks>),
    Counters(Box<Chunks>),
}

impl StateView {
    /// Counters come in chunks of about `bytes`.
    pub(crate) fn into_chunks(self, bytes: usize) -> StateChunks {
        match self {
            Self::Meta(meta) => StateChunks::Meta(Box::new(meta::MetaChunks::new(&meta))),
            Self::Counters(view) => StateChunks::Counters(Box::new(chunks(*view).with_size(bytes))),
        }
    }

    /// A hash of the state. As expensive as a snapshot.
    pub fn digest(self) -> u64 {
        let mut hasher = SipHasher13::new();
        // The hash covers the chunks' lengths, so all versions must use one size.
        for chunk in self.into_chunks(CHUNK_BYTES) {
            hasher.write_usize(chunk.len());
            hasher.write(&chunk);
        }
        hasher.finish()
    }
}

impl Iterator for StateChunks {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        match self {
            Self::Meta(parts) => parts.next(),
            Self::Counters(chunks) => chunks.next(),
        }
    }
}
