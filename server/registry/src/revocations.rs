//! Tokens of others that were taken back before they ended.

use prost::Message as _;
use tollgate_auth::jwt::{Issued, Revocations};
use tollgate_config::LEEWAY_MAX;
use tollgate_core::time::Wall;
use tollgate_proto::records as message;
use tollgate_proto::records::revocation::Of;
use tollgate_raft::meta::{Expects, Record, Write};
use tollgate_raft::node::NotWritten;

use super::keys::TRIES;
use super::place::{self, About, Kind};
use super::written::{of_seconds, seconds};
use super::{KeyError, Registry};

/// Records that are looked at beside each new one, whether they may go.
const SWEPT: usize = 64;

/// What was taken back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// Its name: 64 hexadecimal digits, made of what it is about.
    pub id: String,
    /// The `iss` of the revoked tokens.
    pub issuer: String,
    /// Which of its tokens are revoked.
    pub subject: Subject,
    /// When the revocation was recorded.
    pub created: Wall,
    /// From then on there is no such token left.
    pub until: Option<Wall>,
}

/// Which tokens of an issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// One, by its `jti`.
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
    fn about(&self) -> About<'_> {
        match self {
            Self::Token(id) => About::Token(id),
            Self::User { user, .. } => About::User(user),
        }
    }
}

impl Revoked {
    /// One that is made now.
    pub fn new(issuer: String, subject: Subject, created: Wall, until: Option<Wall>) -> Self {
        let id = id(&place::revocation(&issuer, subject.about()));
        Self { id, issuer, subject, created, until }
    }

    /// One that takes back what `known` does, too.
    fn with(mut self, known: &Self) -> Self {
        if let (Subject::User { issued_before, .. }, Subject::User { issued_before: before, .. }) =
            (&mut self.subject, &known.subject)
        {
            *issued_before = (*issued_before).max(*before);
        }
        self.until = self.until.zip(known.until).map(|(until, known)| until.max(known));
        self
    }

    fn write(&self) -> Write {
        let (of, issued_before) = match &self.subject {
            Subject::Token(id) => (Of::Token(id.clone()), 0),
            Subject::User { user, issued_before } => {
                (Of::User(user.clone()), seconds(*issued_before))
            }
        };
        let value = message::Revocation {
            issuer: self.issuer.clone(),
            of: Some(of),
            issued_before,
            created: seconds(self.created),
            until: self.until.map(seconds),
        };
        Write {
            key: place::revocation(&self.issuer, self.subject.about()),
            value: Some(value.encode_to_vec().into()),
            expects: Expects::Anything,
        }
    }

    fn read(record: &Record) -> Option<Self> {
        let message::Revocation { issuer, of, issued_before, created, until } =
            message::Revocation::decode(record.value()).ok()?;
        let subject = match of? {
            Of::Token(id) => Subject::Token(id),
            Of::User(user) => Subject::User { user, issued_before: of_seconds(issued_before) },
        };
        let (created, until) = (of_seconds(created), until.map(of_seconds));
        Some(Self { id: id(record.key()), issuer, subject, created, until })
    }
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
    let key = [Kind::Revocation.prefix(), &bytes?].concat();
    is_whole.then_some(key)
}

impl Registry {
    /// Takes tokens back. Of one user the latest moment counts, and nothing ends earlier than it was told to.
    pub async fn revoke(&self, revoked: Revoked, now: Wall) -> Result<Revoked, KeyError> {
        let key = place::revocation(&revoked.issuer, revoked.subject.about());
        for _ in 0..TRIES {
            let known = self.index.find(&key);
            let whole = match known.as_ref().and_then(Revoked::read) {
                Some(known) => revoked.clone().with(&known),
                None => revoked.clone(),
            };
            let expects =
                known.map_or(Expects::Absent, |record| Expects::Revision(record.revision()));
            let mut writes = vec![Write { expects, ..whole.write() }];
            writes.extend(self.over_behind(&key, now));
            if self.try_write(writes).await? {
                return Ok(whole);
            }
        }
        Err(KeyError::Busy)
    }

    /// Forgets some of those that no token can need any more. Keys are hashes: whatever stands behind one is
    /// as good as drawn by lot.
    fn over_behind(&self, key: &[u8], now: Wall) -> Vec<Write> {
        let records = self.records();
        let behind = records.starting_at(key).filter(|record| record.key() != key);
        let behind = behind.take_while(|record| Kind::of(record.key()) == Some(Kind::Revocation));
        let is_over = |record: &&Record| {
            let until = Revoked::read(record).and_then(|revoked| revoked.until);
            until.is_some_and(|until| until.plus(LEEWAY_MAX) <= now)
        };
        let forgotten = |record: &Record| Write {
            key: record.key().to_vec().into(),
            value: None,
            expects: Expects::Revision(record.revision()),
        };
        behind.take(SWEPT).filter(is_over).map(forgotten).collect()
    }

    /// Lets the tokens of this revocation count again, if there is one.
    pub async fn unrevoke(&self, id: &str) -> Result<Option<Revoked>, NotWritten> {
        let Some(known) = self.find_revoked(id) else { return Ok(None) };
        let key = place::revocation(&known.issuer, known.subject.about());
        self.write(vec![Write { key, value: None, expects: Expects::Anything }]).await?;
        Ok(Some(known))
    }

    /// The revocation of this ID.
    pub fn find_revoked(&self, id: &str) -> Option<Revoked> {
        Revoked::read(&self.index.find(&key(id)?)?)
    }

    /// Up to `count` revocations that `fits`.
    pub fn revocations(&self, count: usize, fits: impl Fn(&Revoked) -> bool) -> Vec<Revoked> {
        let records = self.records();
        let all = records.with_prefix(Kind::Revocation.prefix()).filter_map(Revoked::read);
        all.filter(fits).take(count).collect()
    }
}

impl Revocations for Registry {
    fn is_revoked(&self, token: Issued<'_>) -> bool {
        if self.index.count(Kind::Revocation) == 0 {
            return false;
        }
        let find = |about| self.index.find(&place::revocation(token.issuer, about));
        let is_one = || token.id.is_some_and(|id| find(About::Token(id)).is_some());
        let first_that_counts = || {
            let record = find(About::User(token.user?))?;
            match Revoked::read(&record)?.subject {
                Subject::User { issued_before, .. } => Some(issued_before),
                Subject::Token(_) => None,
            }
        };
        is_one() || first_that_counts().is_some_and(|first| token.at.is_none_or(|at| at < first))
    }
}
