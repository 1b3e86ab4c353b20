//! The records of clients, each with a trail of its latest audit events.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message as _;
use tollgate_auth::{Aliases, Client, ClientStore};
use tollgate_core::time::Wall;
use tollgate_proto::records as message;
use tollgate_raft::meta::{RecordWrite, VALUE_BYTES_MAX};
use tollgate_raft::node::WriteError;

use crate::Registry;
use crate::access::Actor;
use crate::audit::Action;
use crate::codec::{from_seconds, seconds};
use crate::keys::ATTEMPTS;
use crate::tables::{CLIENTS, TRAILS};

/// The longest name of a client that has a record.
pub const CLIENT_BYTES_MAX: usize = 128;

/// The longest text in a trail's entry.
const DETAIL_BYTES_MAX: usize = 300;

/// One event in a client's audit trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrailEntry {
    /// When it happened.
    pub at: Wall,
    /// The caller.
    pub who: String,
    /// The name of its [`Action`].
    pub action: String,
    /// What changed.
    pub detail: String,
}

impl TrailEntry {
    /// An entry with texts of bounded length.
    pub fn new(who: &Actor, action: Action, detail: &str, at: Wall) -> Self {
        let cut = |text: &str| text[..text.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned();
        Self {
            at,
            who: cut(&who.to_string()),
            action: action.name().to_owned(),
            detail: cut(detail),
        }
    }
}

impl Registry {
    /// Whether any client may have a record.
    #[inline]
    pub fn has_clients(&self) -> bool {
        match &self.record_cache {
            None => self.index.has_clients.load(Ordering::Relaxed),
            Some(cache) => cache.may_have(CLIENTS.prefix),
        }
    }

    /// A client with the revision of its record.
    pub fn get_client(&self, name: &str) -> Option<(Client, u64)> {
        let row = CLIENTS.get(self, name.as_bytes()).filter(|row| !row.value.is_deleted)?;
        Some((self.respell_client(row.value, Aliases::current), row.record.revision()))
    }

    /// Whether this client was deleted, and has not been created again.
    pub fn is_deleted_client(&self, name: &str) -> bool {
        self.revision_of_deleted(name).is_some()
    }

    fn revision_of_deleted(&self, name: &str) -> Option<u64> {
        let row = CLIENTS.get(self, name.as_bytes())?;
        row.value.is_deleted.then(|| row.record.revision())
    }

    /// Up to `count` matching clients after `after` in the order of their names, and whether there
    /// are more.
    pub fn list_clients(
        &self,
        after: Option<&str>,
        count: usize,
        filter: impl Fn(&Client) -> bool,
    ) -> (Vec<Client>, bool) {
        CLIENTS.page(self, after.map(str::as_bytes), count, &|row| {
            Some(self.respell_client(row.value, Aliases::current))
                .filter(|client| !client.is_deleted && filter(client))
        })
    }

    /// Stores a client, and extends its trail and its plans, if the record still has this revision, which is zero
    /// for a new one. Returns whether it had.
    ///
    /// # Errors
    /// [`WriteError`].
    pub async fn put_client(
        &self,
        client: &Client,
        mut revision: u64,
        entry: &TrailEntry,
    ) -> Result<bool, WriteError> {
        if revision == 0 {
            self.check_capacity(2)?;
            revision = self.revision_of_deleted(&client.name).unwrap_or(0);
        }
        let id = client.name.as_bytes();
        let mut stored = self.respell_client(client.clone(), Aliases::stored);
        stored.succeed(CLIENTS.get(self, id).map(|row| row.value));
        let client = &stored;
        let record = CLIENTS.compare_and_swap(id, revision, Some(client));
        let mut writes = vec![record, self.extend_trail(&client.name, entry)];
        writes.extend(self.change_of_client(client)?);
        self.try_write(writes).await
    }

    /// Revokes a client's API keys, and deletes its terms and its trail, if the record still has
    /// this revision. Returns whether it had.
    ///
    /// The name stays suspended. That denies its tokens, and a key that is being created right now.
    ///
    /// # Errors
    /// [`WriteError`].
    pub async fn delete_client(
        &self,
        client: &Client,
        revision: u64,
        now: Wall,
    ) -> Result<bool, WriteError> {
        if !self.revoke_keys_of(&client.name).await? {
            return Ok(false);
        }
        let mut rest = Client {
            name: client.name.clone(),
            providers: client.providers.clone(),
            // Its last invoice is still to come.
            labels: client.labels.clone(),
            is_suspended: true,
            is_deleted: true,
            changed: now,
            ..Client::default()
        };
        rest.succeed(Some(client.clone()));
        let id = client.name.as_bytes();
        let record = CLIENTS.compare_and_swap(id, revision, Some(&rest));
        let mut writes = vec![record, TRAILS.delete(id)];
        writes.extend(self.change_of_client(&rest)?);
        self.try_write(writes).await
    }

    /// Adds an event to the trail of a client that has a record. The log has the event in any case,
    /// so a failure is ignored.
    pub async fn note_in_trail(&self, name: &str, entry: &TrailEntry) {
        for _ in 0..ATTEMPTS {
            let has_trail = TRAILS.get(self, name.as_bytes()).is_some();
            if !has_trail || self.try_write(vec![self.extend_trail(name, entry)]).await != Ok(false)
            {
                return;
            }
        }
    }

    /// A client's latest audit events, oldest first.
    pub fn trail(&self, name: &str) -> Vec<TrailEntry> {
        let read = |message::TrailEntry { at, who, action, detail }| TrailEntry {
            at: from_seconds(at),
            who,
            action,
            detail,
        };
        let entries = TRAILS.get(self, name.as_bytes()).map(|row| row.value.entries);
        entries.unwrap_or_default().into_iter().map(read).collect()
    }

    fn extend_trail(&self, name: &str, entry: &TrailEntry) -> RecordWrite {
        let stored =
            TRAILS.get(self, name.as_bytes()).map(|row| (row.value, row.record.revision()));
        let (mut trail, revision) = stored.unwrap_or_default();
        let TrailEntry { at, who, action, detail } = entry.clone();
        trail.entries.push(message::TrailEntry { at: seconds(at), who, action, detail });
        while trail.encoded_len() > VALUE_BYTES_MAX {
            trail.entries.remove(0);
        }
        TRAILS.compare_and_swap(name.as_bytes(), revision, Some(&trail))
    }
}

impl ClientStore for Registry {
    fn client(&self, name: &str) -> Option<Arc<Client>> {
        if !self.has_clients() {
            return None;
        }
        // Every request asks, so the key is built without an allocation.
        let mut key = [CLIENTS.prefix; 1 + CLIENT_BYTES_MAX];
        key.get_mut(1..=name.len())?.copy_from_slice(name.as_bytes());
        let record = self.find_record(key.get(..=name.len())?)?;
        self.client_cache.cached(name, &record).or_else(|| {
            self.client_cache.remember(name, || Some(record.clone()));
            self.client_cache.read(name, &record)
        })
    }
}
