//! The tokens that a node knows: looked up by every call that shows one, changed by admins.
//!
//! A look-up takes no lock; a change is kept in the file first and then counts, one at a time.
//! Members of a cluster receive it by the records of group 0, and processes with the same file by
//! that.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tollgate_api::role::{PermissionSet, Role};
use tollgate_api::tokens::{InvalidName, LIFE_MAX, is_name};
use tollgate_raft::node::NotWritten;

use super::caller::Rejected;
use super::cluster_tokens::{ClusterTokens, Found};
use super::file::{TokensFile, TokensFileError};
use super::token::{Digest, Token};
use super::token_set::{TOKEN_SET_MAX, TokenSet};

/// Tokens that are kept, those that have ended included: far more than people and services.
pub(crate) const TOKENS_MAX: usize = 1_000;

/// The time of a token whose maker does not say.
pub const LIFE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// What is kept of a token. Times are whole seconds since the UNIX epoch.
#[derive(Clone, Debug)]
pub struct Record {
    /// The public part of the token.
    pub id: Arc<str>,
    /// The name shown in logs and tables.
    pub name: Arc<str>,
    /// The role that it grants, if any.
    pub role: Option<Role>,
    /// Beside those of the role.
    pub permissions: PermissionSet,
    pub(super) digest: Digest,
    /// When it was created.
    pub created: u64,
    /// From then on it is refused; none: never.
    pub expires: Option<u64>,
}

/// A token to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The name shown in logs and tables.
    pub name: String,
    /// The role to grant, if any.
    pub role: Option<Role>,
    /// Permissions beyond those of the role.
    pub permissions: PermissionSet,
    /// How long it holds; none: for ever.
    pub life: Option<Duration>,
}

/// Why a token was not made or revoked.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The name is no name.
    #[error("{InvalidName}")]
    Name,
    /// It would end at once, or in a time that nobody means.
    #[error("`expires_seconds` must be 1 to {}, or null for a token that never expires", LIFE_MAX.as_secs())]
    Life,
    /// There are as many as may be.
    #[error("there are {TOKENS_MAX} tokens already: revoke those that have expired")]
    Full,
    /// There are as many revocations as may be, of tokens that never end.
    #[error(
        "{TOKEN_SET_MAX} tokens are known, most of them revoked: those without an expiry are never \
         forgotten, and others 30 days after theirs"
    )]
    FullOfRevoked,
    /// This node is no member of its cluster any more.
    #[error("{}", NotWritten::Removed)]
    Removed,
    /// There is none of that ID.
    #[error("no token {0}")]
    Unknown(String),
    /// The file takes no change, so there is none.
    #[error(transparent)]
    File(#[from] TokensFileError),
    /// The system has no random bytes.
    #[error("no random bytes: {0}")]
    Random(getrandom::Error),
}

/// All tokens.
pub(super) struct Tokens {
    /// What this node made, revoked, or took over from others.
    known: ArcSwap<TokenSet>,
    /// Held by whoever changes that.
    changing: Mutex<()>,
    /// None: they end with the node, unless others have them.
    file: Option<TokensFile>,
    /// What all members of the node's cluster have.
    shared: Option<ClusterTokens>,
}

impl Tokens {
    /// None yet; they end with the node.
    pub(super) fn none() -> Self {
        Self { known: ArcSwap::default(), changing: Mutex::new(()), file: None, shared: None }
    }

    /// Those of the file, if there is one.
    pub(super) fn open(file: Option<TokensFile>) -> Result<Self, TokensFileError> {
        let read = file.as_ref().map(TokensFile::read).transpose()?.unwrap_or_default();
        let mut known = TokenSet::default();
        // However late it is, what was revoked counts.
        known.join(&read, 0);
        Ok(Self { known: ArcSwap::from_pointee(known), file, ..Self::none() })
    }

    /// The same, shared with the other members of a cluster.
    pub(super) fn sharing(self, shared: ClusterTokens) -> Self {
        Self { shared: Some(shared), ..self }
    }

    /// The token that `text` spells, at `now` (seconds since the UNIX epoch).
    pub(super) fn find(&self, text: &[u8], now: u64) -> Result<Record, Rejected> {
        let token = Token::parse(text).ok_or(Rejected::Malformed)?;
        let known = self.known.load();
        let shared = self.shared.as_ref().and_then(|shared| shared.find(token.id()));
        let found = match &shared {
            // The records may not have it yet.
            _ if known.revoked.contains_key(token.id()) => None,
            Some(Found::Revoked) => None,
            Some(Found::Token(record)) => Some(record),
            None => known.tokens.get(token.id()),
        };
        // What takes its time is done for every ID, known or not.
        let is_right = token.digest().is(found.map_or(&Digest::NONE, |record| &record.digest));
        // Once this member has had all records, no other one revoked a token that has none.
        let is_in_doubt = |by: &ClusterTokens| {
            by.is_removed() || (shared.is_some() || !by.is_complete()) && by.is_stale()
        };
        match found {
            Some(record) if is_right && record.has_ended(now) => Err(Rejected::Expired),
            Some(_) if is_right && self.shared.as_ref().is_some_and(is_in_doubt) => {
                Err(Rejected::Stale)
            }
            Some(record) if is_right => Ok(record.clone()),
            _ => Err(Rejected::Unknown),
        }
    }

    /// All of them, the oldest first.
    pub(super) fn list(&self, now: u64) -> Vec<Record> {
        let mut records: Vec<_> = self.all(now).tokens.into_values().collect();
        records.sort_by_key(|record| record.created);
        records
    }

    /// One of them.
    pub(super) fn show(&self, id: &str, now: u64) -> Result<Record, ChangeError> {
        one(&self.all(now), id)
    }

    /// Whether they outlive the node.
    pub(super) fn is_kept(&self) -> bool {
        self.file.is_some() || self.shared.as_ref().is_some_and(ClusterTokens::is_lasting)
    }

    /// What would be made of `wanted` at `now`; nothing is changed.
    pub(super) fn plan(&self, wanted: &Wanted, now: u64) -> Result<(Token, Record), ChangeError> {
        self.check_member()?;
        plan(&self.all(now), wanted, now)
    }

    /// Makes a token, which holds once this returns. Waits for the disk.
    pub(super) fn create(&self, wanted: &Wanted, now: u64) -> Result<(Token, Record), ChangeError> {
        self.check_member()?;
        let _changing = self.changing.lock();
        let mut known = (*self.gather(now)?).clone();
        let (token, record) = plan(&known, wanted, now)?;
        known.tokens.insert(Arc::clone(&record.id), record.clone());
        self.keep(known, now)?;
        Ok((token, record))
    }

    /// Revokes a token, which is refused here once this returns. Waits for the disk.
    pub(super) fn revoke(&self, id: &str, now: u64) -> Result<Record, ChangeError> {
        self.check_member()?;
        let _changing = self.changing.lock();
        let mut known = (*self.gather(now)?).clone();
        let record = one(&known, id)?;
        known.revoke(&record);
        self.keep(known, now)?;
        Ok(record)
    }

    /// Whether somebody else may make or revoke them, too.
    pub(super) const fn has_others(&self) -> bool {
        self.file.is_some() || self.shared.is_some()
    }

    /// Takes over what others made and revoked, and keeps it in the file. Waits for the disk.
    pub(super) fn sync(&self, now: u64) -> Result<(), TokensFileError> {
        let _changing = self.changing.lock();
        self.gather(now).map(drop)
    }

    /// Writes what the cluster's records lack. Until all members support them, each has its file.
    pub(super) async fn publish(&self, now: u64) -> Result<(), NotWritten> {
        let Some(shared) = &self.shared else { return Ok(()) };
        match shared.publish(&self.known.load_full(), now).await {
            Err(NotWritten::TooOldLevel) => Ok(()),
            result => result,
        }
    }

    /// Refuses a node that was removed: its changes would count once it is a member again.
    fn check_member(&self) -> Result<(), ChangeError> {
        match self.shared.as_ref().is_some_and(ClusterTokens::is_removed) {
            true => Err(ChangeError::Removed),
            false => Ok(()),
        }
    }

    /// What this node and the other members know.
    fn all(&self, now: u64) -> TokenSet {
        let mut known = TokenSet::clone(&self.known.load());
        if let Some(shared) = &self.shared {
            known.join(&shared.load(), now);
        }
        known
    }

    /// The same with what the file knows; all of it is kept.
    fn gather(&self, now: u64) -> Result<Arc<TokenSet>, TokensFileError> {
        self.keep(self.all(now), now)
    }

    fn keep(&self, known: TokenSet, now: u64) -> Result<Arc<TokenSet>, TokensFileError> {
        let all = Arc::new(match &self.file {
            Some(file) => file.join(&known, now)?,
            None => known,
        });
        self.known.store(Arc::clone(&all));
        Ok(all)
    }
}

fn one(known: &TokenSet, id: &str) -> Result<Record, ChangeError> {
    known.tokens.get(id).cloned().ok_or_else(|| ChangeError::Unknown(id.to_owned()))
}

fn plan(known: &TokenSet, wanted: &Wanted, now: u64) -> Result<(Token, Record), ChangeError> {
    if !is_name(&wanted.name) {
        return Err(ChangeError::Name);
    }
    let is_right = |life: Duration| (Duration::from_secs(1)..=LIFE_MAX).contains(&life);
    if !wanted.life.is_none_or(is_right) {
        return Err(ChangeError::Life);
    }
    if known.tokens.len() >= TOKENS_MAX {
        return Err(ChangeError::Full);
    }
    // Each of them must have room when it is revoked.
    if known.tokens.len() + known.revoked.len() >= TOKEN_SET_MAX {
        return Err(ChangeError::FullOfRevoked);
    }
    let token = Token::generate().map_err(ChangeError::Random)?;
    let record = Record {
        id: token.id().into(),
        name: wanted.name.as_str().into(),
        role: wanted.role,
        permissions: wanted.permissions,
        digest: token.digest(),
        created: now,
        expires: wanted.life.map(|life| now.saturating_add(life.as_secs())),
    };
    Ok((token, record))
}

impl Record {
    /// Whether its time is over at `now`.
    pub fn has_ended(&self, now: u64) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }
}

#[cfg(test)]
#[path = "tokens_tests.rs"]
mod tests;
