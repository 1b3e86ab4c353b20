//! A node's token store: read by every call that presents a token, changed by admins.
//!
//! Lookups are lock-free; changes are serialized and take effect after they are in the file. They
//! reach cluster members through group 0's records, and other processes through the file.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tollgate_admin_api::role::{PermissionSet, Role};
use tollgate_admin_api::tokens::{InvalidName, TTL_MAX, is_valid_name};
use tollgate_core::time_range::TimeRange;
use tollgate_raft::node::WriteError;

use super::caller::AuthnError;
use super::cluster_tokens::{ClusterTokens, TokenState};
use super::token::{Digest, Token};
use super::token_set::{TOKEN_SET_MAX, TokenSet};
use super::tokens_file::{TokensFile, TokensFileError};
use crate::events::{self, log};

/// The most tokens, expired ones included: far more than people and services.
pub(crate) const TOKENS_MAX: usize = 1_000;

/// The default lifetime of a token that has a role on the admin API.
pub const TTL_DEFAULT: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// A stored token. Times are whole seconds since the UNIX epoch.
#[derive(Clone, Debug)]
pub struct TokenRecord {
    /// The public part of the token.
    pub id: Arc<str>,
    /// The name shown in logs and tables.
    pub name: Arc<str>,
    /// The role that the token grants, if any.
    pub role: Option<Role>,
    /// In addition to the role's.
    pub permissions: PermissionSet,
    pub(super) digest: Digest,
    /// When the token was created.
    pub created: u64,
    /// From then on it is refused; none: never.
    pub expires: Option<u64>,
}

/// The parameters of a new token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSpec {
    /// The name shown in logs and tables.
    pub name: String,
    /// The role to grant, if any.
    pub role: Option<Role>,
    /// Permissions beyond those of the role.
    pub permissions: PermissionSet,
    /// The token's lifetime; `None` for unlimited.
    pub ttl: Option<Duration>,
}

/// Why a token was not created or revoked.
#[derive(Debug, thiserror::Error)]
pub enum TokenChangeError {
    /// The name is invalid.
    #[error("{InvalidName}")]
    Name,
    /// The lifetime is out of range.
    #[error(
        "`expires_seconds` must be from 1 to {}, or null for a token that never expires",
        TTL_MAX.as_secs()
    )]
    Ttl,
    /// The token limit is reached.
    #[error("too many admin tokens (at most {TOKENS_MAX}); revoke expired or unused tokens")]
    Full,
    /// The limit is reached with tombstones of tokens that never expire.
    #[error(
        "too many active and revoked admin tokens (at most {TOKEN_SET_MAX}); a revoked token is \
         kept until 30 days after its expiry, or forever if it has no expiry"
    )]
    TooManyTombstones,
    /// This node is no member of its cluster any more.
    #[error("{}", WriteError::Removed)]
    Removed,
    /// There is none of that ID.
    #[error("unknown admin token `{0}`")]
    Unknown(String),
    /// The file could not be written; nothing changed.
    #[error(transparent)]
    File(#[from] TokensFileError),
    /// The system has no random bytes.
    #[error("cannot generate a random admin token: {0}")]
    Random(getrandom::Error),
}

/// All tokens.
pub(super) struct TokenStore {
    /// The tokens that this node created, revoked or merged.
    local: ArcSwap<TokenSet>,
    /// Serializes changes.
    write_lock: Mutex<()>,
    /// `None` if tokens are not persisted locally.
    file: Option<TokensFile>,
    /// The tokens in the cluster's records.
    shared: Option<ClusterTokens>,
}

impl TokenStore {
    /// An empty store without persistence.
    pub(super) fn in_memory() -> Self {
        Self { local: ArcSwap::default(), write_lock: Mutex::new(()), file: None, shared: None }
    }

    /// Loads the file, if any.
    pub(super) fn open(file: Option<TokensFile>) -> Result<Self, TokensFileError> {
        let read = file.as_ref().map(TokensFile::read).transpose()?.unwrap_or_default();
        let mut set = TokenSet::default();
        // Time 0, so that no tombstone has expired.
        set.merge(&read, 0);
        if let Some(file) = &file {
            set.merge(&file.deleted()?, 0);
        }
        Ok(Self { local: ArcSwap::from_pointee(set), file, ..Self::in_memory() })
    }

    /// The same, shared with the other members of a cluster.
    pub(super) fn with_cluster(self, shared: ClusterTokens) -> Self {
        Self { shared: Some(shared), ..self }
    }

    /// Verifies the token `text` at `now` (seconds since the UNIX epoch).
    pub(super) fn find(&self, text: &[u8], now: u64) -> Result<TokenRecord, AuthnError> {
        let token = Token::parse(text).ok_or(AuthnError::Malformed)?;
        self.verify(token.id(), &token.digest(), now)
    }

    /// The same for a token's ID and the digest of its secret.
    pub(super) fn verify(
        &self,
        id: &str,
        digest: &Digest,
        now: u64,
    ) -> Result<TokenRecord, AuthnError> {
        let set = self.local.load();
        let shared = self.shared.as_ref().and_then(|shared| shared.find(id));
        let found = match &shared {
            // The records may not have it yet.
            _ if set.revoked.contains_key(id) => None,
            Some(TokenState::Revoked) => None,
            Some(TokenState::Active(record)) => Some(record),
            None => set.tokens.get(id),
        };
        // Hash and compare for unknown IDs too, so timing reveals nothing.
        let is_valid = digest.ct_eq(found.map_or(&Digest::NONE, |record| &record.digest));
        // Once this member has caught up, a token without a record cannot have been revoked
        // elsewhere.
        let is_in_doubt = |by: &ClusterTokens| {
            by.is_removed() || (shared.is_some() || !by.is_complete()) && by.is_stale()
        };
        match found {
            Some(record) if is_valid && record.is_expired(now) => Err(AuthnError::Expired),
            Some(_) if is_valid && self.shared.as_ref().is_some_and(is_in_doubt) => {
                Err(AuthnError::Stale)
            }
            Some(record) if is_valid => Ok(record.clone()),
            _ => Err(AuthnError::Unknown),
        }
    }

    /// All tokens, the oldest first.
    pub(super) fn list(&self, now: u64) -> Vec<TokenRecord> {
        let mut records: Vec<_> = self.merged(now).tokens.into_values().collect();
        records.sort_by_key(|record| record.created);
        records
    }

    /// Looks up a token by ID.
    pub(super) fn get(&self, id: &str, now: u64) -> Result<TokenRecord, TokenChangeError> {
        self.find_record(&self.merged(now), id)
    }

    /// The time by the members' clocks; `None` without a cluster.
    pub(super) fn time_range(&self) -> Option<TimeRange> {
        self.shared.as_ref()?.time_range()
    }

    /// Whether tokens outlive the node.
    pub(super) fn is_persistent(&self) -> bool {
        self.file.is_some() || self.shared.as_ref().is_some_and(ClusterTokens::is_durable)
    }

    /// A dry run of token creation at `now`.
    pub(super) fn plan(
        &self,
        spec: &TokenSpec,
        now: u64,
    ) -> Result<(Token, TokenRecord), TokenChangeError> {
        self.check_member()?;
        plan(&self.merged(now), spec, now)
    }

    /// Creates a token, valid once this returns. Blocks on the disk.
    pub(super) fn create(
        &self,
        spec: &TokenSpec,
        now: u64,
    ) -> Result<(Token, TokenRecord), TokenChangeError> {
        self.check_member()?;
        let _guard = self.write_lock.lock();
        let mut set = (*self.refresh(now)?).clone();
        let (token, record) = plan(&set, spec, now)?;
        set.tokens.insert(Arc::clone(&record.id), record.clone());
        self.persist(set, now)?;
        Ok((token, record))
    }

    /// Revokes a token, which is refused here once this returns. Waits for the disk.
    pub(super) fn revoke(&self, id: &str, now: u64) -> Result<TokenRecord, TokenChangeError> {
        self.check_member()?;
        let _guard = self.write_lock.lock();
        let mut set = (*self.refresh(now)?).clone();
        let record = self.find_record(&set, id)?;
        set.revoke(&record);
        self.persist(set, now)?;
        Ok(record)
    }

    /// Whether other members get the tokens.
    pub(super) fn is_replicated(&self) -> bool {
        self.shared.as_ref().is_some_and(|shared| !shared.is_single)
    }

    /// Whether other processes or members may change the tokens.
    pub(super) const fn is_shared(&self) -> bool {
        self.file.is_some() || self.shared.is_some()
    }

    /// Merges others' changes and persists them. Blocks on the disk.
    pub(super) fn sync(&self, now: u64) -> Result<(), TokensFileError> {
        let _guard = self.write_lock.lock();
        self.refresh(now).map(drop)
    }

    /// Writes what the cluster's records lack.
    pub(super) async fn publish(&self, now: u64) -> Result<(), WriteError> {
        let Some(shared) = &self.shared else { return Ok(()) };
        match shared.publish(&self.local.load_full(), now).await {
            // The file has the change, and nobody waits for the record.
            Err(_) if shared.is_single && self.file.is_some() => Ok(()),
            result => result,
        }
    }

    /// Refuses a node that was removed: its changes would count once it is a member again.
    fn check_member(&self) -> Result<(), TokenChangeError> {
        match self.shared.as_ref().is_some_and(ClusterTokens::is_removed) {
            true => Err(TokenChangeError::Removed),
            false => Ok(()),
        }
    }

    /// Also finds a token whose revocation is not stored yet: "unknown" would pass for success.
    fn find_record(&self, set: &TokenSet, id: &str) -> Result<TokenRecord, TokenChangeError> {
        let stored = || match self.shared.as_ref()?.find(id)? {
            TokenState::Active(record) => Some(record),
            TokenState::Revoked => None,
        };
        let found = set.tokens.get(id).cloned().or_else(stored);
        found.ok_or_else(|| TokenChangeError::Unknown(id.to_owned()))
    }

    /// The local set merged with the cluster's.
    fn merged(&self, now: u64) -> TokenSet {
        let mut set = TokenSet::clone(&self.local.load());
        if let Some(shared) = &self.shared {
            set.merge(&shared.load(), now);
        }
        set
    }

    /// Also merges the file, and persists the result.
    fn refresh(&self, now: u64) -> Result<Arc<TokenSet>, TokensFileError> {
        self.persist(self.merged(now), now)
    }

    fn persist(&self, mut set: TokenSet, now: u64) -> Result<Arc<TokenSet>, TokensFileError> {
        if let Some(file) = &self.file {
            let deleted = file.deleted()?;
            set.merge(&deleted, now);
            set = file.merge(&set, now)?;
            file.forget_known();
            for id in deleted.revoked.keys() {
                log!(events::TOKEN_DELETED_FROM_FILE, %id, "revoked an admin token that was deleted from `tokens_file`");
            }
        }
        let all = Arc::new(set);
        self.local.store(Arc::clone(&all));
        Ok(all)
    }
}

fn plan(
    set: &TokenSet,
    spec: &TokenSpec,
    now: u64,
) -> Result<(Token, TokenRecord), TokenChangeError> {
    if !is_valid_name(&spec.name) {
        return Err(TokenChangeError::Name);
    }
    let is_valid = |ttl: Duration| (Duration::from_secs(1)..=TTL_MAX).contains(&ttl);
    if !spec.ttl.is_none_or(is_valid) {
        return Err(TokenChangeError::Ttl);
    }
    if set.tokens.len() >= TOKENS_MAX {
        return Err(TokenChangeError::Full);
    }
    // Each of them must have room when it is revoked.
    if set.tokens.len() + set.revoked.len() >= TOKEN_SET_MAX {
        return Err(TokenChangeError::TooManyTombstones);
    }
    let token = Token::generate().map_err(TokenChangeError::Random)?;
    let record = TokenRecord {
        id: token.id().into(),
        name: spec.name.as_str().into(),
        role: spec.role,
        permissions: spec.permissions,
        digest: token.digest(),
        created: now,
        expires: spec.ttl.map(|ttl| now.saturating_add(ttl.as_secs())),
    };
    Ok((token, record))
}

impl TokenRecord {
    /// Whether the token has expired at `now`.
    pub fn is_expired(&self, now: u64) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }
}

#[cfg(test)]
#[path = "token_store_tests.rs"]
mod tests;
