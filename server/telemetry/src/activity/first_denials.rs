//! HOT PATH, for denials only: notices the first denial of each counter in a second.
//!
//! Samples go to the clients that are denied most. Without this filter, one client's flood would
//! hide every client that is denied only now and then.

use std::sync::atomic::{AtomicU64, Ordering};

use tollgate_core::key::Key;

/// Words of 64 bits. Each bit admits one sample a second, so all of them fill half a queue.
const WORDS: usize = 16;

/// One bit for each hash of a key. A counter whose bit is taken is left to the samplers.
#[derive(Debug, Default)]
pub(super) struct FirstDenials([AtomicU64; WORDS]);

impl FirstDenials {
    /// Notes a denial; true if it is the first of its counter since [`Self::clear`].
    #[inline]
    pub(super) fn insert(&self, key: Key) -> bool {
        let (word, bit) = (&self.0[(key.low() / 64) as usize % WORDS], 1 << (key.low() % 64));
        // The load keeps the cache line shared during a flood.
        word.load(Ordering::Relaxed) & bit == 0 && word.fetch_or(bit, Ordering::Relaxed) & bit == 0
    }

    pub(super) fn clear(&self) {
        self.0.iter().for_each(|word| word.store(0, Ordering::Relaxed));
    }
}
