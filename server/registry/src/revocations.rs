//! Revocations of JWTs before they expire.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message as _;
use tollgate_auth::Issuer;
use tollgate_auth::jwt::{RevocationKey, Revocations};
use tollgate_config::LEEWAY_MAX;
use tollgate_core::time::Wall;
use tollgate_proto::records as message;
use tollgate_proto::records::revocation::Subject as WireSubject;
use tollgate_raft::meta::{Precondition, Record, RecordWrite};
use tollgate_raft::node::WriteError;

use super::codec::{from_seconds, seconds};
use super::keys::ATTEMPTS;
use super::record_key::{self, RecordKind, RevocationTarget};
use super::store::{deletion, deletion_of};
use super::{KeyError, ProviderScope, Registry, TokenProvider};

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
        let id = id(&record_key::revocation(&issuer, subject.target()));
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

    fn write(&self) -> RecordWrite {
        let (subject, issued_before) = match &self.subject {
            Subject::Token(id) => (WireSubject::Token(id.clone()), 0),
            Subject::User { user, issued_before } => {
                (WireSubject::User(user.clone()), seconds(*issued_before))
            }
        };
        let value = message::Revocation {
            issuer: self.issuer.clone(),
            subject: Some(subject),
            issued_before,
            created: seconds(self.created),
            until: self.until.map(seconds),
            scope: self.scope.to_message(),
        };
        RecordWrite {
            key: record_key::revocation(&self.issuer, self.subject.target()),
            value: Some(value.encode_to_vec().into()),
            precondition: Precondition::Any,
        }
    }

    fn read(record: &Record) -> Option<Self> {
        let message::Revocation { issuer, subject, issued_before, created, until, scope } =
            message::Revocation::decode(record.value()).ok()?;
        let subject = match subject? {
            WireSubject::Token(id) => Subject::Token(id),
            WireSubject::User(user) => {
                Subject::User { user, issued_before: from_seconds(issued_before) }
            }
        };
        let (created, until) = (from_seconds(created), until.map(from_seconds));
        Some(Self {
            id: id(record.key()),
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
    RecordKind::from_key(record.key()) == Some(RecordKind::Revocation)
        && message::Revocation::decode(record.value()).is_ok_and(|it| it.issuer == Issuer::UNNAMED)
}

/// The name of a record: all of its key but the kind.
fn id(key: &[u8]) -> String {
    key.iter().skip(1).map(|byte| format!("{byte:02x}")).collect()
}

/// The key of a name.
fn key(id: &str) -> Option<Vec<u8>> {
    let digits = id.as_bytes().chunks_exact(2);
    let is_whole = digits.remainder().is_empty() && id.is_ascii();
    let bytes = digits.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok());
    let bytes: Option<Vec<_>> = bytes.collect();
    let key = [RecordKind::Revocation.prefix(), &bytes?].concat();
    is_whole.then_some(key)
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
        let key = record_key::revocation(&revoked.issuer, revoked.subject.target());
        for _ in 0..ATTEMPTS {
            let existing = self.index.find(&key);
            let merged = match existing.as_ref().and_then(RevocationRecord::read) {
                Some(existing) => revoked.clone().merge(&existing),
                None => revoked.clone(),
            };
            let expects = existing
                .map_or(Precondition::Absent, |record| Precondition::Revision(record.revision()));
            let mut writes = vec![RecordWrite { precondition: expects, ..merged.write() }];
            writes.extend(self.sweep_after(&key, now));
            if self.try_write(writes).await? {
                return Ok(merged);
            }
        }
        Err(KeyError::Busy)
    }

    /// Deletes some expired revocations. Keys are hashes, so those after `key` are a random sample.
    fn sweep_after(&self, key: &[u8], now: Wall) -> Vec<RecordWrite> {
        let records = self.records();
        let rest = records.starting_at(key).filter(|record| record.key() != key);
        let rest = rest.take_while(|record| {
            RecordKind::from_key(record.key()) == Some(RecordKind::Revocation)
        });
        let has_passed = self.expiry_test(now, false);
        let is_expired = |record: &&Record| {
            let Some(revoked) = RevocationRecord::read(record) else { return false };
            revoked.until.is_some_and(|until| has_passed(revoked.created, until.plus(LEEWAY_MAX)))
        };
        rest.take(SWEEP_BATCH).filter(is_expired).map(deletion_of).collect()
    }

    /// Deletes this revocation, if it exists.
    pub async fn unrevoke(&self, id: &str) -> Result<Option<RevocationRecord>, WriteError> {
        let Some(existing) = self.find_revocation(id) else { return Ok(None) };
        let key = record_key::revocation(&existing.issuer, existing.subject.target());
        self.write(vec![deletion(&key)]).await?;
        Ok(Some(existing))
    }

    /// The revocation of this ID.
    pub fn find_revocation(&self, id: &str) -> Option<RevocationRecord> {
        RevocationRecord::read(&self.index.find(&key(id)?)?)
    }

    /// Up to `count` matching revocations in ID order, after the ID `after` if there is one.
    pub fn revocations(
        &self,
        after: Option<&str>,
        count: usize,
        filter: impl Fn(&RevocationRecord) -> bool,
    ) -> Vec<RevocationRecord> {
        let (records, prefix) = (self.records(), RecordKind::Revocation.prefix());
        let first = after.and_then(key).unwrap_or_else(|| prefix.to_vec());
        let rest = records.starting_at(&first).filter(|record| record.key() != &first[..]);
        let rest = rest.take_while(|record| record.key().starts_with(prefix));
        rest.filter_map(RevocationRecord::read).filter(filter).take(count).collect()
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
        let find = |target| {
            self.find_record(&record_key::revocation(token.issuer, target)).filter(&applies)
        };
        let is_one = || token.id.is_some_and(|id| find(RevocationTarget::Token(id)).is_some());
        let valid_from = || {
            let record = find(RevocationTarget::User(token.user?))?;
            match RevocationRecord::read(&record)?.subject {
                Subject::User { issued_before, .. } => Some(issued_before),
                Subject::Token(_) => None,
            }
        };
        is_one() || valid_from().is_some_and(|first| token.at.is_none_or(|at| at < first))
    }
}

impl Revocations for Registry {
    fn is_revoked(&self, token: RevocationKey<'_>) -> bool {
        if !self.may_have(RecordKind::Revocation) {
            return false;
        }
        let is_revoked_at = |provider| {
            self.revokes(RevocationKey { issuer: Issuer::UNNAMED, ..token }, |record| {
                RevocationRecord::read(record)
                    .is_some_and(|it| self.blocks().covers(&it.scope, provider, token.issuer))
            })
        };
        self.revokes(token, |_| true)
            || self.has_scoped_revocations() && token.provider.is_some_and(is_revoked_at)
    }
}
