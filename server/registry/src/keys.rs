//! Admin operations on API keys. Each change is a compare-and-swap on the key's record.

use std::time::Duration;

use tollgate_auth::minted;
use tollgate_auth::{Aliases, ApiKey, KeySecret, KeyStatus, SECRETS_MAX, SecretOrigin};
use tollgate_config::IssueSettings;
use tollgate_core::time::Wall;
use tollgate_raft::meta::RecordWrite;
use tollgate_raft::node::WriteError;

use super::{IdempotentIssue, IssuedKey, KeyError, KeySpec, KeyUpdate, Registry};
use crate::codec::imported_id;
use crate::tables::{API_KEYS, lookups_of};

/// Attempts for a change that conflicts with another.
pub(super) const ATTEMPTS: usize = 8;

/// Keys that one write revokes.
const REVOKED_PER_WRITE: usize = 64;

impl Registry {
    /// Makes a key.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn create_key(
        &self,
        settings: &IssueSettings,
        spec: KeySpec,
        now: Wall,
    ) -> Result<IssuedKey, KeyError> {
        let issued = Self::mint_key(settings, spec, None, now)?;
        self.add_key(&issued.key, None).await?;
        Ok(issued)
    }

    /// Generates a key, which is valid once it is added.
    pub fn mint_key(
        settings: &IssueSettings,
        spec: KeySpec,
        call: Option<&IdempotentIssue>,
        now: Wall,
    ) -> Result<IssuedKey, KeyError> {
        let mut key = spec.into_key(&minted::new_id()?, now);
        let text = add_secret(&mut key, settings, call, now)?;
        Ok(IssuedKey { key, text })
    }

    /// Writes a key that nobody has yet.
    pub async fn add_key(
        &self,
        key: &ApiKey,
        call: Option<&IdempotentIssue>,
    ) -> Result<(), KeyError> {
        self.start_recording(key.created);
        let mut writes = vec![self.put(key, 0)];
        writes.extend(call.map(|call| call.receipt(&key.id, key.created)));
        self.check_capacity(writes.len())?;
        self.write(writes).await?;
        Ok(())
    }

    /// Gives a key a new secret. The previous one stays valid for `overlap`.
    pub async fn rotate_key(
        &self,
        settings: &IssueSettings,
        id: &str,
        overlap: Duration,
        call: Option<&IdempotentIssue>,
        now: Wall,
    ) -> Result<IssuedKey, KeyError> {
        if call.is_some() {
            self.check_capacity(1)?;
        }
        let receipt = call.map(|call| call.receipt(id, now));
        let until = now.plus(overlap);
        let (_, key, text) = self
            .edit(id, receipt, |key| {
                if key.status == KeyStatus::Revoked {
                    return Err(KeyError::Revoked(id.to_owned()));
                }
                // The stored expiry, since a rejected rotation does not shorten it.
                let expiry = key.secrets.iter().filter_map(|secret| secret.until).min();
                // Counted now, because both may get the same end.
                let valid = key.distinct_secrets().filter(|it| it[0].is_valid_at(now)).count();
                for secret in &mut key.secrets {
                    secret.until = Some(secret.until.map_or(until, |end| end.min(until)));
                }
                key.secrets.retain(|secret| secret.is_valid_at(now));
                if valid >= SECRETS_MAX && !key.secrets.is_empty() {
                    // There is no way to know which one the owner uses.
                    return Err(KeyError::Rotating(id.to_owned(), expiry.unwrap_or(until)));
                }
                add_secret(key, settings, call, now)
            })
            .await?;
        Ok(IssuedKey { key, text })
    }

    /// Changes a key's metadata; returns it before and after.
    pub async fn change_key(
        &self,
        id: &str,
        change: KeyUpdate,
    ) -> Result<(ApiKey, ApiKey), KeyError> {
        let changed = self.edit(id, None, |key| change.clone().apply_to(id, key));
        let (before, after, ()) = changed.await?;
        Ok((before, after))
    }

    /// The IDs of a client's keys that are not revoked.
    pub fn unrevoked_keys_of(&self, client: &str) -> Vec<Box<str>> {
        let mut ids = Vec::new();
        self.visit_stored_keys(|key| {
            if *key.client == *client && key.status != KeyStatus::Revoked {
                ids.push(key.id);
            }
        });
        ids
    }

    /// Revokes all keys of a client; false if one was changed meanwhile.
    pub(super) async fn revoke_keys_of(&self, client: &str) -> Result<bool, WriteError> {
        for ids in self.unrevoked_keys_of(client).chunks(REVOKED_PER_WRITE) {
            let mut writes = Vec::new();
            for (revision, key) in ids.iter().filter_map(|id| self.load_key(id).ok()) {
                let revoked = ApiKey { status: KeyStatus::Revoked, ..key.clone() };
                writes.push(self.put(&revoked, revision));
                writes.extend(self.change_of_key(&key, Some(&revoked))?);
            }
            if !writes.is_empty() && !self.try_write(writes).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A dry run of [`Registry::change_key`].
    pub fn preview_change(
        &self,
        id: &str,
        change: KeyUpdate,
    ) -> Result<(ApiKey, ApiKey), KeyError> {
        let before = self.get_key(id)?;
        let mut after = before.clone();
        change.apply_to(id, &mut after)?;
        Ok((before, after))
    }

    /// Deletes a key, so that it is treated as unknown, and returns it.
    ///
    /// # Errors
    /// If there is none of this ID, or it cannot be written.
    pub async fn delete_key(&self, id: &str) -> Result<ApiKey, KeyError> {
        for _ in 0..ATTEMPTS {
            let (revision, key) = self.load_key(id)?;
            let mut writes: Vec<_> = key.secrets.iter().filter_map(delete_lookup).collect();
            writes.push(API_KEYS.compare_and_swap(id.as_bytes(), revision, None));
            writes.extend(self.change_of_key(&key, None)?);
            if self.try_write(writes).await? {
                return Ok(key);
            }
        }
        Err(KeyError::Busy)
    }

    /// The key of an ID.
    pub fn get_key(&self, id: &str) -> Result<ApiKey, KeyError> {
        self.load_key(id).map(|(_, key)| key)
    }

    /// Up to `count` matching keys after `after` in ID order, and whether there are more.
    pub fn list_keys(
        &self,
        after: Option<&str>,
        count: usize,
        filter: impl Fn(&ApiKey) -> bool,
    ) -> (Vec<ApiKey>, bool) {
        API_KEYS.page(self, after.map(str::as_bytes), count, &|row| {
            Some(self.respell_key(row.value, Aliases::current)).filter(&filter)
        })
    }

    pub(super) fn load_key(&self, id: &str) -> Result<(u64, ApiKey), KeyError> {
        let row = API_KEYS.get(self, id.as_bytes()).ok_or_else(|| KeyError::Unknown(id.into()))?;
        Ok((row.record.revision(), self.respell_key(row.value, Aliases::current)))
    }

    /// Edits a key's record; returns it before and after, and the result of `edit`.
    async fn edit<T>(
        &self,
        id: &str,
        receipt: Option<RecordWrite>,
        edit: impl Fn(&mut ApiKey) -> Result<T, KeyError>,
    ) -> Result<(ApiKey, ApiKey, T), KeyError> {
        for _ in 0..ATTEMPTS {
            let (revision, before) = self.load_key(id)?;
            let mut after = before.clone();
            let edited = edit(&mut after)?;
            let mut writes = self.replacement(&before, &after, revision);
            writes.extend(self.change_of_key(&before, Some(&after))?);
            writes.extend(receipt.clone());
            if self.try_write(writes).await? {
                return Ok((before, after, edited));
            }
            if receipt.as_ref().is_some_and(|it| self.index.find(&it.key).is_some()) {
                break;
            }
        }
        Err(KeyError::Busy)
    }

    /// The writes that replace a key's record, and the lookup records of its imported secrets.
    pub(super) fn replacement(
        &self,
        before: &ApiKey,
        after: &ApiKey,
        revision: u64,
    ) -> Vec<RecordWrite> {
        let has =
            |key: &ApiKey, one: &KeySecret| key.secrets.iter().any(|it| it.hash.ct_eq(&one.hash));
        let gone = before.secrets.iter().filter(|it| !has(after, it));
        let mut writes: Vec<_> = gone.filter_map(delete_lookup).collect();
        for added in after.secrets.iter().filter(|it| it.is_imported() && !has(before, it)) {
            writes.push(add_lookup(added, &after.id));
        }
        writes.push(self.put(after, revision));
        writes
    }

    pub(super) fn put(&self, key: &ApiKey, revision: u64) -> RecordWrite {
        let key = &self.respell_key(key.clone(), Aliases::stored);
        API_KEYS.compare_and_swap(key.id.as_bytes(), revision, Some(key))
    }
}

/// The write that adds an imported secret's lookup record.
pub(super) fn add_lookup(secret: &KeySecret, id: &str) -> RecordWrite {
    let id = id.as_bytes().to_vec();
    lookups_of(secret.origin).compare_and_swap(&imported_id(&secret.hash), 0, Some(&id))
}

/// The write that deletes an imported secret's lookup record.
fn delete_lookup(secret: &KeySecret) -> Option<RecordWrite> {
    if !secret.is_imported() {
        return None;
    }
    Some(lookups_of(secret.origin).delete(&imported_id(&secret.hash)))
}

/// Gives a key a new secret, and returns the text for its owner.
fn add_secret(
    key: &mut ApiKey,
    settings: &IssueSettings,
    call: Option<&IdempotentIssue>,
    now: Wall,
) -> Result<String, KeyError> {
    let text = match call {
        Some(call) => call.mint(settings, &key.id),
        None => minted::mint_with_id(&settings.prefix, &key.id)?,
    };
    let origin = SecretOrigin::Minted;
    let hash = settings.peppers.hash(&origin.hashed_bytes(&text));
    key.secrets.insert(0, KeySecret { hash, origin, created: now, until: None });
    Ok(text)
}
