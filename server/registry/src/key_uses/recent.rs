//! The uses of API keys that this process has seen, until they are saved and their minute is over.
//!
//! Only accepted keys get here, so a stranger cannot fill it.

use foldhash::HashMap;
use parking_lot::RwLock;
use tollgate_auth::Minute;

/// Records over which the keys are spread. Even the two millionth key leaves each half empty. This
/// number and the hash are stored, so they never change.
const PAGES: u32 = 16_381;

/// Parts that are locked and saved separately. Each has 128 pages, which fit into one log entry.
pub(super) const SHARDS: usize = 128;

/// Keys of one shard. All together hold as many as the records do.
const SHARD_KEYS_MAX: usize = 16_384;

/// The latest use of each recently used key.
pub(crate) struct RecentUses {
    shards: Box<[Shard]>,
}

type Shard = RwLock<HashMap<Box<str>, Seen>>;

#[derive(Clone, Copy)]
struct Seen {
    minute: Minute,
    /// A saved use stays for its minute, so that a key which is not cached is saved only once.
    is_saved: bool,
}

impl Default for RecentUses {
    fn default() -> Self {
        Self { shards: (0..SHARDS).map(|_| RwLock::default()).collect() }
    }
}

impl RecentUses {
    /// Notes a use, unless a later one is known.
    pub(crate) fn note(&self, id: &str, minute: Minute) {
        if self.last(id) >= Some(minute) {
            return;
        }
        let mut shard = self.shard(id).write();
        let (seen, has_room) = (Seen { minute, is_saved: false }, shard.len() < SHARD_KEYS_MAX);
        match shard.get_mut(id) {
            Some(earlier) if earlier.minute < minute => *earlier = seen,
            None if has_room => drop(shard.insert(id.into(), seen)),
            _ => {}
        }
    }

    pub(super) fn last(&self, id: &str) -> Option<Minute> {
        self.shard(id).read().get(id).map(|seen| seen.minute)
    }

    /// The unsaved uses in one shard. Forgets the saved ones of other minutes than `now`.
    pub(super) fn unsaved(&self, shard: usize, now: Minute) -> Vec<(String, Minute)> {
        let mut shard = self.shards[shard % SHARDS].write();
        shard.retain(|_, seen| !seen.is_saved || seen.minute == now);
        let unsaved = shard.iter().filter(|(_, seen)| !seen.is_saved);
        unsaved.map(|(id, seen)| (id.to_string(), seen.minute)).collect()
    }

    /// Marks uses as saved, unless their keys have later ones by now.
    pub(super) fn set_saved(&self, uses: &[(String, Minute)]) {
        for (id, minute) in uses {
            if let Some(seen) = self.shard(id).write().get_mut(id.as_str()) {
                seen.is_saved |= seen.minute == *minute;
            }
        }
    }

    pub(super) fn has_unsaved(&self) -> bool {
        self.shards.iter().any(|shard| shard.read().values().any(|seen| !seen.is_saved))
    }

    fn shard(&self, id: &str) -> &Shard {
        &self.shards[usize::from(page_of(id)) % SHARDS]
    }
}

/// The record that has a key's last use. IDs are random, so a simple hash spreads them evenly.
pub(super) fn page_of(id: &str) -> u16 {
    let hash =
        id.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(131).wrapping_add(byte.into()));
    (hash % PAGES) as u16
}
