//! Tells when API keys were last used, and which are known to be unused.

use std::time::Duration;

use tollgate_auth::{ApiKey, Minute};
use tollgate_core::time::Wall;
use tollgate_raft::meta::Records;

use super::recent::{RecentUses, page_of};
use crate::Registry;
use crate::codec::from_seconds;
use crate::tables::{KEY_USES, KEY_USES_START};

/// The saved uses at one moment, and this node's unsaved ones.
pub struct KeyUses<'a> {
    records: Records,
    recent: &'a RecentUses,
    since: Option<Wall>,
}

/// The recorded use of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// The minute of the last recorded use.
    pub last: Option<Minute>,
    /// The time from which the key is known to be unused, which may lie ahead; `None` if uses are
    /// not recorded.
    pub unused_since: Option<Wall>,
}

impl Registry {
    /// The uses of API keys.
    pub fn key_uses(&self) -> KeyUses<'_> {
        let records = self.records();
        let stored = KEY_USES_START.read(&records, &[]).map(|row| from_seconds(row.value.since));
        let since = stored.or(self.key_uses.started.get().copied());
        KeyUses { records, recent: &self.key_uses.recent, since }
    }
}

impl KeyUses<'_> {
    /// The time from which every use is recorded.
    pub const fn since(&self) -> Option<Wall> {
        self.since
    }

    /// The uses of one key.
    pub fn of(&self, key: &ApiKey) -> KeyUse {
        let page = KEY_USES.read(&self.records, &page_of(&key.id).to_be_bytes());
        let saved = page.and_then(|page| page.value.minutes.get(&*key.id).copied().map(Minute));
        let last = saved.max(self.recent.last(&key.id));
        let known = last.map_or(key.created, Minute::end);
        KeyUse { last, unused_since: self.since.map(|since| since.max(known)) }
    }
}

impl KeyUse {
    /// Whether the key is known to have been unused for this long.
    pub fn is_unused_for(self, length: Duration, now: Wall) -> bool {
        self.unused_since.is_some_and(|since| since.plus(length) <= now)
    }
}
