//! Imports the API keys of other systems, as their texts or as their SHA-256.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_auth::minted::MintedToken;
use tollgate_auth::{ApiKey, ExternalSecret, KeySecret, PepperId, Peppers, SecretOrigin};
use tollgate_config::IssueSettings;
use tollgate_core::time::Wall;
use tollgate_raft::meta::LEVEL_OF_SHA256_KEYS;

use super::{KeyError, KeySpec, Registry};
use crate::codec::imported_id;
use crate::keys::{ATTEMPTS, add_lookup};
use crate::tables::lookups_of;

/// A key that was made elsewhere.
pub struct ExternalKey {
    /// The key's text, or its SHA-256.
    pub secret: ExternalSecret,
    /// The key's client, tier and other attributes.
    pub spec: KeySpec,
}

/// The result of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportSummary {
    /// The number of new keys per client.
    pub created: BTreeMap<Box<str>, usize>,
    /// The number of keys that already existed, and stay unchanged.
    pub existing: usize,
}

impl ImportSummary {
    fn new(new: &[&ExternalKey], all: usize) -> Self {
        let mut created = BTreeMap::new();
        for key in new {
            *created.entry(key.spec.client.clone()).or_default() += 1;
        }
        Self { created, existing: all - new.len() }
    }

    /// The number of new keys.
    pub fn count(&self) -> usize {
        self.created.values().sum()
    }
}

impl Registry {
    /// Imports external keys atomically, skipping existing ones.
    pub async fn import_keys(
        &self,
        settings: &IssueSettings,
        keys: &[ExternalKey],
        now: Wall,
    ) -> Result<ImportSummary, KeyError> {
        for _ in 0..ATTEMPTS {
            let new = self.filter_new(settings, keys)?;
            let imported = ImportSummary::new(&new, keys.len());
            let mut writes = Vec::with_capacity(2 * new.len());
            for ExternalKey { secret, spec } in new {
                let ids = secret.digest().key_ids(&settings.peppers);
                let id = ids.first().ok_or(KeyError::NoPepper)?;
                let hash = secret.hash(&settings.peppers);
                let stored = KeySecret { hash, origin: secret.origin(), created: now, until: None };
                let mut key = spec.clone().into_key(id, now);
                key.secrets = vec![stored];
                writes.push(self.put(&key, 0));
                writes.push(add_lookup(&stored, id));
            }
            if writes.is_empty() {
                return Ok(imported);
            }
            self.check_capacity(writes.len())?;
            if self.try_write(writes).await? {
                return Ok(imported);
            }
        }
        Err(KeyError::Busy)
    }

    /// A dry run of [`Registry::import_keys`].
    pub fn preview_import(
        &self,
        settings: &IssueSettings,
        keys: &[ExternalKey],
    ) -> Result<ImportSummary, KeyError> {
        Ok(ImportSummary::new(&self.filter_new(settings, keys)?, keys.len()))
    }

    /// The key that has this secret or was imported with it, whether or not it is valid.
    pub fn key_with_secret(
        &self,
        settings: &IssueSettings,
        secret: &ExternalSecret,
    ) -> Option<ApiKey> {
        let peppers = &settings.peppers;
        if let ExternalSecret::Text(text) = secret {
            let own = MintedToken::parse(text).and_then(|own| self.get_key(own.id).ok());
            let imported =
                || self.key_by_hash(peppers, SecretOrigin::ImportedText, text.as_bytes());
            if let Some(key) = own.or_else(imported) {
                return Some(key);
            }
        }
        let digest = secret.digest();
        let by_id = || digest.key_ids(peppers).iter().find_map(|id| self.get_key(id).ok());
        self.key_by_hash(peppers, SecretOrigin::ImportedSha256, &digest.hashed_bytes())
            .or_else(by_id)
    }

    fn key_by_hash(&self, peppers: &Peppers, origin: SecretOrigin, bytes: &[u8]) -> Option<ApiKey> {
        let lookups = lookups_of(origin);
        let row = peppers.hashes(bytes).find_map(|hash| lookups.get(self, &imported_id(&hash)))?;
        self.get_key(str::from_utf8(&row.value).ok()?).ok()
    }

    /// The keys that are not stored yet.
    fn filter_new<'k>(
        &self,
        settings: &IssueSettings,
        keys: &'k [ExternalKey],
    ) -> Result<Vec<&'k ExternalKey>, KeyError> {
        if !settings.peppers.has_any() {
            return Err(KeyError::NoPepper);
        }
        let has_digests = keys.iter().any(|key| matches!(key.secret, ExternalSecret::Sha256(_)));
        if has_digests && !self.has_level(LEVEL_OF_SHA256_KEYS) {
            return Err(KeyError::Sha256BeforeUpgrade);
        }
        let mut seen = BTreeSet::new();
        let mut new = Vec::new();
        for key in keys {
            let is_first = seen.insert(key.secret.digest());
            if is_first && self.key_with_secret(settings, &key.secret).is_none() {
                new.push(key);
            }
        }
        self.check_comparable(&settings.peppers, &new)?;
        Ok(new)
    }

    /// Refuses a key that only seems new, because its client has one that cannot be compared with
    /// it. A second record would make a revoked key valid again.
    fn check_comparable(&self, peppers: &Peppers, new: &[&ExternalKey]) -> Result<(), KeyError> {
        let mut origins: BTreeMap<&str, Vec<SecretOrigin>> = BTreeMap::new();
        for key in new {
            let of_client = origins.entry(&key.spec.client).or_default();
            if !of_client.contains(&key.secret.origin()) {
                of_client.push(key.secret.origin());
            }
        }
        if origins.is_empty() {
            return Ok(());
        }
        for stored in self.keys_under_removed_peppers(peppers) {
            let Some(of_client) = origins.get(&*stored.client) else { continue };
            if !of_client.iter().all(|origin| is_comparable(&stored, *origin, peppers)) {
                return Err(KeyError::PepperRemoved { client: stored.client, id: stored.id });
            }
        }
        Ok(())
    }

    /// The keys that have an imported secret under a pepper that is not configured.
    fn keys_under_removed_peppers(&self, peppers: &Peppers) -> Vec<ApiKey> {
        let records = self.records();
        let mut keys = Vec::new();
        for origin in SecretOrigin::IMPORTED {
            let lookups = lookups_of(origin);
            let mut after: Option<Vec<u8>> = None;
            loop {
                let Some(row) = lookups.rows(&records, after.as_deref()).next() else { break };
                let mut id = row.id().to_vec();
                // Lookup records are ordered by their pepper, so one step passes all those of a
                // configured one, and an ordinary import reads no key at all.
                if let Some((pepper, digest)) = id.split_first_chunk_mut()
                    && is_configured(peppers, PepperId(u32::from_be_bytes(*pepper)))
                {
                    digest.fill(u8::MAX);
                } else if let Ok(key_id) = str::from_utf8(&row.value) {
                    keys.extend(self.get_key(key_id).ok());
                }
                after = Some(id);
            }
        }
        keys
    }
}

fn is_configured(peppers: &Peppers, pepper: PepperId) -> bool {
    peppers.ids().any(|id| id == pepper)
}

/// Whether an import in the form `new` finds a stored key by its hashes. It cannot rely on the ID,
/// which may come from the removed pepper.
fn is_comparable(stored: &ApiKey, new: SecretOrigin, peppers: &Peppers) -> bool {
    stored.secrets.iter().any(|secret| {
        // A text gives its digest, but a digest does not give its text.
        let has_form = secret.origin == new || secret.origin == SecretOrigin::ImportedSha256;
        has_form && is_configured(peppers, secret.hash.pepper)
    })
}

#[cfg(test)]
#[path = "key_import_tests.rs"]
mod tests;
