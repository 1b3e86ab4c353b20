//! Revocations of JWTs before they expire.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aws_lc_rs::digest::{Context, Digest, SHA256};
use tollgate_auth::Issuer;
use tollgate_auth::jwt::{RevocationKey, Revocations};
use tollgate_config::LEEWAY_MAX;
use tollgate_core::hex;
use tollgate_core::time::Wall;
use tollgate_proto::records as message;
use tollgate_proto::records::revocation::Subject as WireSubject;
use tollgate_raft::meta::{Record, RecordWrite};
use tollgate_raft::node::WriteError;

use super::codec::{from_seconds, seconds};
use super::keys::ATTEMPTS;
use super::{KeyError, ProviderScope, Registry, Row, TokenProvider};
use crate::tables::REVOCATIONS;

/// Records checked for expiry with each new revocation.
const SWEEP_BATCH: usize = 64;

/// A stored revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationRecord {
    /// 64 hexadecimal digits, derived from its target.
    pub id: String,
    /// The `iss` of the revoked tokens.
    pub issuer: String,
    /// The revoked tokens of that issuer.
    pub subject: Subject,
    /// When the revocation was recorded.
    pub created: Wall,
    /// By this time all affected tokens have expired.
    pub until: Option<Wall>,
    /// The tokens that the issuer `none` stands for.
    pub scope: ProviderScope,
}

/// The tokens of an issuer that a revocation applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// One token, by its `jti`.
    Token(String),
    /// All of a `sub` that were issued before a moment.
    User {
        /// The `sub` of the tokens.
        user: String,
        /// Tokens issued later stay valid.
        issued_before: Wall,
    },
}

/// The tokens that a revocation applies to: one by its `jti`, or all of a `sub`.
#[derive(Clone, Copy)]
enum RevocationTarget<'a> {
    Token(&'a str),
    User(&'a str),
}

impl RevocationTarget<'_> {
    /// The record's ID: a hash, because an issuer may give names of any length.
    fn id(self, issuer: &str) -> Digest {
        let (kind, name) = match self {
            Self::Token(id) => (b't', id),
            Self::User(user) => (b'u', user),
        };
        let mut context = Context::new(&SHA256);
        context.update(&(issuer.len() as u64).to_be_bytes());
        context.update(issuer.as_bytes());
        context.update(&[kind]);
        context.update(name.as_bytes());
        context.finish()
    }
}

impl Subject {
    fn target(&self) -> RevocationTarget<'_> {
        match self {
            Self::Token(id) => RevocationTarget::Token(id),
            Self::User { user, .. } => RevocationTarget::User(user),
        }
    }
}

impl RevocationRecord {
    /// A revocation that is not stored yet.
    pub fn new(issuer: String, subject: Subject, created: Wall, until: Option<Wall>) -> Self {
        let id = hex::encode(subject.target().id(&issuer).as_ref());
        Self { id, issuer, subject, created, until, scope: ProviderScope::default() }
    }

    /// Extends this revocation to cover an existing one.
    fn merge(mut self, existing: &Self) -> Self {
        if let (Subject::User { issued_before, .. }, Subject::User { issued_before: before, .. }) =
            (&mut self.subject, &existing.subject)
        {
            *issued_before = (*issued_before).max(*before);
        }
        self.until = self.until.zip(existing.until).map(|(until, existing)| until.max(existing));
        self.scope.extend(&existing.scope);
        self
    }

    fn to_message(&self) -> message::Revocation {
        let (subject, issued_before) = match &self.subject {
            Subject::Token(id) => (WireSubject::Token(id.clone()), 0),
            Subject::User { user, issued_before } => {
                (WireSubject::User(user.clone()), seconds(*issued_before))
            }
        };
        message::Revocation {
            issuer: self.issuer.clone(),
            subject: Some(subject),
            issued_before,
            created: seconds(self.created),
            until: self.until.map(seconds),
            scope: self.scope.to_message(),
        }
    }

    pub(super) fn from_row(row: Row<message::Revocation>) -> Option<Self> {
        let id = hex::encode(row.id());
        let message::Revocation { issuer, subject, issued_before, created, until, scope } =
            row.value;
        let subject = match subject? {
            WireSubject::Token(id) => Subject::Token(id),
            WireSubject::User(user) => {
                Subject::User { user, issued_before: from_seconds(issued_before) }
            }
        };
        let (created, until) = (from_seconds(created), until.map(from_seconds));
        Some(Self {
            id,
            issuer,
            subject,
            created,
            until,
            scope: ProviderScope::from_message(scope),
        })
    }
}

/// Whether a record is a revocation for the issuer `none`.
pub(super) fn is_scoped(record: &Record) -> bool {
    REVOCATIONS.decode(record).is_some_and(|row| row.value.issuer == Issuer::UNNAMED)
}

fn parse_id(id: &str) -> Option<Vec<u8>> {
    let (pairs, rest) = id.as_bytes().as_chunks::<2>();
    let is_whole = rest.is_empty() && id.is_ascii();
    let bytes =
        pairs.iter().map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok());
    if is_whole { bytes.collect() } else { None }
}

impl Registry {
    /// Sets the active configuration's providers.
    pub fn set_token_providers(&self, providers: Vec<TokenProvider>) {
        self.blocks().token_providers.store(providers.into());
    }

    /// The active configuration's providers.
    pub fn token_providers(&self) -> Arc<Vec<TokenProvider>> {
        self.blocks().token_providers.load_full()
    }

    /// Whether a revocation or block was meant for a provider that is not among these.
    pub fn lacks_scoped_provider(&self, providers: &[TokenProvider]) -> bool {
        let revocations = self.revocations(None, 1, |it| it.scope.lacks_provider(providers));
        let blocks = self.blocks().list(None, 1, |it| it.scope.lacks_provider(providers));
        !(providers.is_empty() || revocations.is_empty() && blocks.is_empty())
    }

    /// The scope of a new revocation or block for this issuer.
    pub fn scope_for(&self, issuer: &str) -> ProviderScope {
        if issuer != Issuer::UNNAMED {
            return ProviderScope::default();
        }
        ProviderScope::new(&self.blocks().token_providers.load())
    }

    /// Revokes tokens. For one user the latest cutoff wins, and a revocation is never shortened.
    pub async fn revoke(
        &self,
        revoked: RevocationRecord,
        now: Wall,
    ) -> Result<RevocationRecord, KeyError> {
        let id = revoked.subject.target().id(&revoked.issuer);
        let id = id.as_ref();
        for _ in 0..ATTEMPTS {
            let existing = REVOCATIONS.get(self, id);
            let revision = existing.as_ref().map_or(0, |row| row.record.revision());
            let merged = match existing.and_then(RevocationRecord::from_row) {
                Some(existing) => revoked.clone().merge(&existing),
                None => revoked.clone(),
            };
            let mut writes =
                vec![REVOCATIONS.compare_and_swap(id, revision, Some(&merged.to_message()))];
            writes.extend(self.sweep_after(id, now));
            if self.try_write(writes).await? {
                return Ok(merged);
            }
        }
        Err(KeyError::Busy)
    }

    /// Deletes some expired revocations. IDs are hashes, so those after `id` are a random sample.
    fn sweep_after(&self, id: &[u8], now: Wall) -> Vec<RecordWrite> {
        let has_passed = self.expiry_test(now, false);
        let sweep = |row: Row<_>| {
            let deletion = row.deletion();
            let revoked = RevocationRecord::from_row(row)?;
            has_passed(revoked.created, revoked.until?.plus(LEEWAY_MAX)).then_some(deletion)
        };
        REVOCATIONS.rows(&self.records(), Some(id)).take(SWEEP_BATCH).filter_map(sweep).collect()
    }

    /// Deletes this revocation, if it exists.
    pub async fn unrevoke(&self, id: &str) -> Result<Option<RevocationRecord>, WriteError> {
        let Some(existing) = self.find_revocation(id) else { return Ok(None) };
        let id = existing.subject.target().id(&existing.issuer);
        self.write(vec![REVOCATIONS.delete(id.as_ref())]).await?;
        Ok(Some(existing))
    }

    /// The revocation of this ID.
    pub fn find_revocation(&self, id: &str) -> Option<RevocationRecord> {
        RevocationRecord::from_row(REVOCATIONS.get(self, &parse_id(id)?)?)
    }

    /// Up to `count` matching revocations in ID order, after the ID `after` if there is one.
    pub fn revocations(
        &self,
        after: Option<&str>,
        count: usize,
        filter: impl Fn(&RevocationRecord) -> bool,
    ) -> Vec<RevocationRecord> {
        let select = |row| RevocationRecord::from_row(row).filter(&filter);
        REVOCATIONS.page(self, after.and_then(parse_id).as_deref(), count, &select).0
    }

    /// Whether a token needs a lookup for the issuer `none` beside that for its own.
    pub(super) fn has_scoped_revocations(&self) -> bool {
        match &self.record_cache {
            Some(cache) => cache.has_scoped_revocations.load(Ordering::Relaxed),
            None => self.index.has_scoped_revocations.load(Ordering::Relaxed),
        }
    }

    /// Whether one of the revocations that `applies` accepts revokes the token.
    fn revokes(&self, token: RevocationKey<'_>, applies: impl Fn(&Record) -> bool) -> bool {
        let find = |target: RevocationTarget<'_>| {
            REVOCATIONS.lookup(self, target.id(token.issuer).as_ref()).filter(&applies)
        };
        let is_one = || token.id.is_some_and(|id| find(RevocationTarget::Token(id)).is_some());
        let valid_from = || {
            let record = find(RevocationTarget::User(token.user?))?;
            let revoked = REVOCATIONS.decode(&record)?.value;
            let is_of_user = matches!(revoked.subject?, WireSubject::User(_));
            is_of_user.then(|| from_seconds(revoked.issued_before))
        };
        is_one() || valid_from().is_some_and(|first| token.at.is_none_or(|at| at < first))
    }
}

impl Revocations for Registry {
    fn is_revoked(&self, token: RevocationKey<'_>) -> bool {
        if !self.may_have(REVOCATIONS.prefix) {
            return false;
        }
        let is_revoked_at = |provider| {
            self.revokes(RevocationKey { issuer: Issuer::UNNAMED, ..token }, |record| {
                REVOCATIONS
                    .decode(record)
                    .and_then(RevocationRecord::from_row)
                    .is_some_and(|it| self.blocks().covers(&it.scope, provider, token.issuer))
            })
        };
        self.revokes(token, |_| true)
            || self.has_scoped_revocations() && token.provider.is_some_and(is_revoked_at)
    }
}
