//! Stores the hashes that API keys get under a new pepper when they are used.
//!
//! Only nodes do this. A node cannot check a hash from an agent, so an agent that could send one
//! could give any key a secret of its choice.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use tollgate_auth::{ApiKey, KeySecret, PepperId, Rehash};
use tollgate_raft::meta::LEVEL_OF_REHASHED_KEYS;

use crate::Registry;
use crate::events::{self, log};
use crate::keys::ATTEMPTS;

/// Keys that wait at once. Others move at a later use.
const PENDING_MAX: usize = 16_384;

/// Keys in one log entry.
const BATCH_KEYS: usize = 64;

/// Log entries of one call.
const BATCHES_MAX: usize = 16;

/// The new hashes that are not stored yet.
#[derive(Default)]
pub(crate) struct Rehashes {
    /// By the key's ID.
    pending: Mutex<BTreeMap<Box<str>, Rehash>>,
    /// The missing pepper that was logged last.
    reported: AtomicU32,
}

impl Rehashes {
    pub(crate) fn add(&self, id: &str, rehash: Rehash) {
        let mut pending = self.pending.lock();
        if pending.len() < PENDING_MAX {
            pending.insert(id.into(), rehash);
        }
    }

    /// An agent has no other way to notice that its file lacks a pepper.
    pub(crate) fn report_missing(&self, key: &str, pepper: PepperId) {
        // Only a greater ID is logged, so that keys of two peppers cannot flood the log.
        if self.reported.fetch_max(pepper.0, Ordering::Relaxed) < pepper.0 {
            log!(
                events::PEPPER_MISSING,
                %pepper,
                key,
                "an API key is rejected because its pepper is not in \
                 `authorization.api_keys.peppers`; give every node and agent the same peppers"
            );
        }
    }

    fn take_batch(&self) -> Vec<(Box<str>, Rehash)> {
        let mut pending = self.pending.lock();
        std::iter::from_fn(|| pending.pop_first()).take(BATCH_KEYS).collect()
    }
}

impl Registry {
    /// Stores some of the waiting hashes. Those that it cannot store return with a key's next use.
    pub async fn save_rehashes(&self) {
        for _ in 0..BATCHES_MAX {
            let batch = self.rehashes.take_batch();
            // Below that level, a member would take a second hash for a rotation.
            if batch.is_empty()
                || !self.has_level(LEVEL_OF_REHASHED_KEYS)
                || !self.save_batch(&batch).await
            {
                return;
            }
        }
    }

    async fn save_batch(&self, batch: &[(Box<str>, Rehash)]) -> bool {
        for _ in 0..ATTEMPTS {
            let mut writes = Vec::new();
            let mut imported = 0;
            for (id, rehash) in batch {
                let Ok((revision, before)) = self.load_key(id) else { continue };
                if rehash.applies_to(&before) {
                    let after = ApiKey { secrets: rehash.after.clone(), ..before.clone() };
                    imported += usize::from(after.secrets.iter().any(KeySecret::is_imported));
                    writes.extend(self.replacement(&before, &after, revision));
                }
            }
            if writes.is_empty() {
                return true;
            }
            // An imported key needs a record for each of its hashes.
            if imported > 0 && self.check_capacity(imported).is_err() {
                return false;
            }
            match self.try_write(writes).await {
                Ok(true) => return true,
                Ok(false) => {}
                Err(_) => return false,
            }
        }
        false
    }
}

#[cfg(test)]
#[path = "rehashes_tests.rs"]
pub(crate) mod tests;
