//! What operators do with API keys. Each change reads the key's record and writes it only if it is still
//! the one that was read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tollgate_auth::minted::{self, Minted};
use tollgate_auth::{ApiKey, KeySecret, KeyStatus, KnownKeys as _, SECRETS_MAX, Sealed};
use tollgate_config::Issuing;
use tollgate_core::time::Wall;
use tollgate_raft::meta::{Expects, Record, Write};
use tollgate_raft::node::NotWritten;

use super::place::{self, Kind};
use super::{Change, Registry, Wanted, written};

/// How often a change is tried again that met another one.
pub(super) const TRIES: usize = 8;

/// A key with a text that is shown this once.
pub struct Issued {
    /// What is known of it.
    pub key: ApiKey,
    /// What its owner shows.
    pub text: String,
}

/// Without the text.
impl std::fmt::Debug for Issued {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Issued").field("key", &self.key).finish_non_exhaustive()
    }
}

/// A key that was made elsewhere.
pub struct Foreign {
    /// The key as clients present it.
    pub text: String,
    /// Its client, tier and other attributes.
    pub wanted: Wanted,
}

/// What became of keys that were made elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// These are new here: how many each client has of them.
    pub made: BTreeMap<Box<str>, usize>,
    /// These were here already, and stay as they were.
    pub known: usize,
}

impl Imported {
    fn of(new: &[(Sealed, &Foreign)], all: usize) -> Self {
        let mut made = BTreeMap::new();
        for (_, Foreign { wanted, .. }) in new {
            *made.entry(wanted.client.clone()).or_default() += 1;
        }
        Self { made, known: all - new.len() }
    }

    /// Those that are new here.
    pub fn count(&self) -> usize {
        self.made.values().sum()
    }
}

/// Why a key was not made or changed.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// There is none of that ID.
    #[error("there is no API key {0}")]
    Unknown(String),
    /// It was taken back for good.
    #[error("the API key {0} is revoked, which is for ever: make another one")]
    Revoked(String),
    /// Two secrets count already.
    #[error(
        "the API key {0} was rotated a short while ago, and two secrets of it count: end both with an \
         overlap of 0, or wait until the older one ends"
    )]
    Rotating(String),
    /// Others change it at the same time, again and again.
    #[error("it was changed concurrently")]
    Busy,
    /// Keys of others could be guessed by whoever has a copy of the records.
    #[error(
        "keys that were made elsewhere are kept under a pepper only: set authorization.api_keys.peppers"
    )]
    NoPepper,
    /// It could not be written.
    #[error(transparent)]
    NotWritten(#[from] NotWritten),
    /// The system has no random bytes.
    #[error("no random bytes: {0}")]
    Random(#[from] getrandom::Error),
}

impl KeyError {
    /// Whether what was to be written may be written all the same.
    pub fn is_open(&self) -> bool {
        matches!(self, Self::NotWritten(NotWritten::Unheard))
    }
}

impl Registry {
    /// Makes a key.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn create_key(
        &self,
        issuing: &Issuing,
        wanted: Wanted,
        now: Wall,
    ) -> Result<Issued, KeyError> {
        let issued = Self::mint_key(issuing, wanted, now)?;
        self.add_key(&issued.key).await?;
        Ok(issued)
    }

    /// A key that counts once it is added.
    pub fn mint_key(issuing: &Issuing, wanted: Wanted, now: Wall) -> Result<Issued, KeyError> {
        let mut key = wanted.key(&minted::new_id()?, now);
        let text = add_secret(&mut key, issuing, now)?;
        Ok(Issued { key, text })
    }

    /// Writes a key that nobody has yet.
    pub async fn add_key(&self, key: &ApiKey) -> Result<(), KeyError> {
        self.check_room(1)?;
        self.write(vec![put(key, Expects::Absent)]).await?;
        Ok(())
    }

    /// Gives a key a new secret. The one before counts for `overlap` longer.
    pub async fn rotate_key(
        &self,
        issuing: &Issuing,
        id: &str,
        overlap: Duration,
        now: Wall,
    ) -> Result<Issued, KeyError> {
        let until = now.plus(overlap);
        let (_, key, text) = self
            .edit(id, |key| {
                if key.status == KeyStatus::Revoked {
                    return Err(KeyError::Revoked(id.to_owned()));
                }
                for secret in &mut key.secrets {
                    secret.until = Some(secret.until.map_or(until, |end| end.min(until)));
                }
                key.secrets.retain(|secret| secret.counts(now));
                if key.secrets.len() >= SECRETS_MAX {
                    // Nobody here knows which of them its owner shows.
                    return Err(KeyError::Rotating(id.to_owned()));
                }
                add_secret(key, issuing, now)
            })
            .await?;
        Ok(Issued { key, text })
    }

    /// Changes what is known of a key; gives it as it was, and as it is.
    pub async fn change_key(&self, id: &str, change: Change) -> Result<(ApiKey, ApiKey), KeyError> {
        let changed = self.edit(id, |key| change.clone().apply_to(id, key));
        let (before, after, ()) = changed.await?;
        Ok((before, after))
    }

    /// What [`Registry::change_key`] would make of a key.
    pub fn preview_change(&self, id: &str, change: Change) -> Result<(ApiKey, ApiKey), KeyError> {
        let before = self.show_key(id)?;
        let mut after = before.clone();
        change.apply_to(id, &mut after)?;
        Ok((before, after))
    }

    /// Forgets a key altogether: whoever shows it is unknown. Gives it as it was.
    ///
    /// # Errors
    /// If there is none of this ID, or it cannot be written.
    pub async fn forget_key(&self, id: &str) -> Result<ApiKey, KeyError> {
        for _ in 0..TRIES {
            let (record, key) = self.kept(id)?;
            let mut writes: Vec<_> = key.secrets.iter().filter_map(unlisted).collect();
            let expects = Expects::Revision(record.revision());
            writes.push(Write { key: place::api_key(id), value: None, expects });
            if self.try_write(writes).await? {
                return Ok(key);
            }
        }
        Err(KeyError::Busy)
    }

    /// Takes over keys that were made elsewhere: all that are new, or none.
    pub async fn import_keys(
        &self,
        issuing: &Issuing,
        keys: &[Foreign],
        now: Wall,
    ) -> Result<Imported, KeyError> {
        for _ in 0..TRIES {
            let new = self.new_among(issuing, keys)?;
            let imported = Imported::of(&new, keys.len());
            let mut writes = Vec::with_capacity(2 * new.len());
            for (sealed, Foreign { wanted, .. }) in new {
                let id = minted::new_id()?;
                let mut key = wanted.clone().key(&id, now);
                key.secrets = vec![secret(sealed, true, now)];
                writes.push(put(&key, Expects::Absent));
                let (key, value) = (place::imported(&sealed), Some(Bytes::from(id)));
                writes.push(Write { key, value, expects: Expects::Absent });
            }
            if writes.is_empty() {
                return Ok(imported);
            }
            self.check_room(writes.len())?;
            if self.try_write(writes).await? {
                return Ok(imported);
            }
        }
        Err(KeyError::Busy)
    }

    /// What [`Registry::import_keys`] would do.
    pub fn preview_import(
        &self,
        issuing: &Issuing,
        keys: &[Foreign],
    ) -> Result<Imported, KeyError> {
        Ok(Imported::of(&self.new_among(issuing, keys)?, keys.len()))
    }

    /// Those that are not here yet, with what is to be kept of each.
    fn new_among<'k>(
        &self,
        issuing: &Issuing,
        keys: &'k [Foreign],
    ) -> Result<Vec<(Sealed, &'k Foreign)>, KeyError> {
        if !issuing.peppers.has_any() {
            return Err(KeyError::NoPepper);
        }
        let mut seen = BTreeSet::new();
        let mut new = Vec::new();
        for foreign in keys {
            let text = foreign.text.as_bytes();
            let is_here = |sealed| self.index.find(&place::imported(&sealed)).is_some();
            let is_own = Minted::read(&foreign.text).is_some_and(|own| self.find(own.id).is_some());
            let sealed = issuing.peppers.seal(text);
            let is_known = is_own || issuing.peppers.seals(text).any(is_here);
            if !is_known && seen.insert(*sealed.digest()) {
                new.push((sealed, foreign));
            }
        }
        Ok(new)
    }

    /// The client whose key a text is here, whether it counts or not.
    pub fn owner(&self, issuing: &Issuing, text: &str) -> Option<Box<str>> {
        let own = Minted::read(text).and_then(|own| self.show_key(own.id).ok());
        let imported = || {
            let record = |sealed| self.index.find(&place::imported(&sealed));
            let record = issuing.peppers.seals(text.as_bytes()).find_map(record)?;
            self.show_key(std::str::from_utf8(record.value()).ok()?).ok()
        };
        own.or_else(imported).map(|key| key.client)
    }

    /// The key of an ID.
    pub fn show_key(&self, id: &str) -> Result<ApiKey, KeyError> {
        self.kept(id).map(|(_, key)| key)
    }

    /// Up to `count` keys that `fits`, in the order of their IDs, behind `after`; and whether there are more.
    pub fn list_keys(
        &self,
        after: Option<&str>,
        count: usize,
        fits: impl Fn(&ApiKey) -> bool,
    ) -> (Vec<ApiKey>, bool) {
        let first = place::api_key(after.unwrap_or_default());
        let records = self.records();
        let of_keys = |record: &&Record| record.key().starts_with(Kind::ApiKey.prefix());
        let behind = records.starting_at(&first).take_while(of_keys);
        let behind = behind.filter(|record| after.is_none() || record.key() != &first[..]);
        let keys = behind.filter_map(|record| {
            let id = std::str::from_utf8(record.key().get(1..)?).ok()?;
            written::read_key(id, record.value())
        });
        let mut keys: Vec<_> = keys.filter(fits).take(count.saturating_add(1)).collect();
        let has_more = keys.len() > count;
        keys.truncate(count);
        (keys, has_more)
    }

    fn kept(&self, id: &str) -> Result<(Record, ApiKey), KeyError> {
        let record = self.index.find(&place::api_key(id));
        let kept = record.and_then(|record| {
            let key = written::read_key(id, record.value())?;
            Some((record, key))
        });
        kept.ok_or_else(|| KeyError::Unknown(id.to_owned()))
    }

    /// Changes a key's record: as it was, as it is, and what `edit` gave.
    async fn edit<T>(
        &self,
        id: &str,
        edit: impl Fn(&mut ApiKey) -> Result<T, KeyError>,
    ) -> Result<(ApiKey, ApiKey, T), KeyError> {
        for _ in 0..TRIES {
            let (record, before) = self.kept(id)?;
            let mut after = before.clone();
            let edited = edit(&mut after)?;
            let stays =
                |gone: &&KeySecret| !after.secrets.iter().any(|kept| kept.sealed.is(&gone.sealed));
            let gone = before.secrets.iter().filter(stays);
            let mut writes: Vec<_> = gone.filter_map(unlisted).collect();
            writes.push(put(&after, Expects::Revision(record.revision())));
            if self.try_write(writes).await? {
                return Ok((before, after, edited));
            }
        }
        Err(KeyError::Busy)
    }

    /// Makes these writes; false if something was changed meanwhile.
    pub(super) async fn try_write(&self, writes: Vec<Write>) -> Result<bool, NotWritten> {
        match self.write(writes).await {
            Ok(_) => Ok(true),
            Err(NotWritten::Refused { .. }) => Ok(false),
            Err(other) => Err(other),
        }
    }
}

fn put(key: &ApiKey, expects: Expects) -> Write {
    let value = Some(written::write_key(key).into());
    Write { key: place::api_key(&key.id), value, expects }
}

/// Takes what finds a secret away, if it was made elsewhere.
fn unlisted(secret: &KeySecret) -> Option<Write> {
    let key = place::imported(&secret.sealed);
    secret.is_imported.then_some(Write { key, value: None, expects: Expects::Anything })
}

/// Gives a key a new secret, and returns the text for its owner.
fn add_secret(key: &mut ApiKey, issuing: &Issuing, now: Wall) -> Result<String, KeyError> {
    let text = minted::mint_of(&issuing.prefix, &key.id)?;
    let sealed = Minted::read(&text).map(|minted| issuing.peppers.seal(minted.secret.as_bytes()));
    let sealed = sealed.unwrap_or(Sealed::NONE);
    key.secrets.insert(0, secret(sealed, false, now));
    Ok(text)
}

const fn secret(sealed: Sealed, is_imported: bool, created: Wall) -> KeySecret {
    KeySecret { sealed, is_imported, created, until: None }
}
