//! A state in parts of about a mebibyte, to be written down and made anew.

use std::hash::Hasher as _;

use bytes::Bytes;
use siphasher::sip::SipHasher13;
use tollgate_proto::log::{Chunks, chunks};

use super::View;
use crate::meta;

/// The parts of a view, in order. What was written is dropped, so that the state which goes on
/// copies no more of it.
pub(crate) enum Parts {
    Meta(Box<meta::Parts>),
    Counters(Box<Chunks>),
}

impl View {
    pub(crate) fn into_parts(self) -> Parts {
        match self {
            Self::Meta(meta) => Parts::Meta(Box::new(meta::Parts::of(&meta))),
            Self::Counters(view) => Parts::Counters(Box::new(chunks(*view))),
        }
    }

    /// A number that two states share only if they are equal, but for chance. It costs what a
    /// snapshot does.
    pub fn digest(self) -> u64 {
        let mut hasher = SipHasher13::new();
        for part in self.into_parts() {
            hasher.write_usize(part.len());
            hasher.write(&part);
        }
        hasher.finish()
    }
}

impl Iterator for Parts {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        match self {
            Self::Meta(parts) => parts.next(),
            Self::Counters(chunks) => chunks.next(),
        }
    }
}
