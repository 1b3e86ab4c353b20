//! The clients that have API keys, derived from the keys' records.
//!
//! Nothing of this is stored, so it also covers the keys of earlier releases.

use std::hash::{BuildHasher as _, RandomState};

use dashmap::{DashMap, Entry};
use prost::Message;
use tollgate_raft::meta::Record;

use crate::tables::API_KEYS;

/// The number of each client's keys, by a keyed hash of its name, which takes less memory.
#[derive(Default)]
pub(crate) struct KeyOwners {
    counts: DashMap<u64, u32, foldhash::fast::RandomState>,
    hasher: RandomState,
}

/// The one field of the message `ApiKey` that matters here. Decoding all would slow a start down.
#[derive(Message)]
struct Owner {
    #[prost(string, tag = "2")]
    client: String,
}

impl KeyOwners {
    /// Whether the client of this name has a key.
    pub(crate) fn contains(&self, client: &[u8]) -> bool {
        self.counts.contains_key(&self.hasher.hash_one(client))
    }

    /// Counts a record, if it is an API key's.
    pub(crate) fn add(&self, record: &Record) {
        if let Some(owner) = self.owner_of(record) {
            *self.counts.entry(owner).or_default() += 1;
        }
    }

    /// Undoes [`Self::add`].
    pub(crate) fn remove(&self, record: &Record) {
        let Some(owner) = self.owner_of(record) else { return };
        if let Entry::Occupied(mut count) = self.counts.entry(owner) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    fn owner_of(&self, record: &Record) -> Option<u64> {
        if record.key().first() != Some(&API_KEYS.prefix) {
            return None;
        }
        let owner = Owner::decode(record.value()).ok()?;
        Some(self.hasher.hash_one(owner.client.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use tollgate_proto::records::ApiKey;

    use super::*;

    #[test]
    fn client_owns_until_its_last_key() {
        let value = ApiKey { client: "acme".into(), ..ApiKey::default() }.encode_to_vec();
        let owners = KeyOwners::default();
        owners.add(&Record::new(b"c1", &value, 1));
        let keys = [b"k1", b"k2"].map(|key| Record::new(key, &value, 1));
        keys.iter().for_each(|key| owners.add(key));
        for key in &keys {
            assert!(owners.contains(b"acme") && !owners.contains(b"bolt"));
            owners.remove(key);
        }
        assert!(!owners.contains(b"acme"));
    }
}
