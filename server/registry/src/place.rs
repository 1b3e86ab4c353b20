//! Where each thing stands among the records of group 0. `records.proto` has the table.

use aws_lc_rs::digest;
use bytes::Bytes;
use tollgate_auth::Sealed;

/// Kinds of records, by the first byte of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// API keys, by their IDs.
    ApiKey,
    /// The IDs of API keys that were made elsewhere, by what is kept of their texts.
    Imported,
    /// Tokens that were taken back.
    Revocation,
    /// Tokens of the admin API, by their IDs.
    AdminToken,
    /// Rollouts of new versions, by their names.
    Rollout,
    /// What nodes saw of them.
    RolloutReport,
}

impl Kind {
    pub(super) const ALL: [Self; 6] = [
        Self::ApiKey,
        Self::Imported,
        Self::Revocation,
        Self::AdminToken,
        Self::Rollout,
        Self::RolloutReport,
    ];

    /// What the keys of all records of this kind begin with.
    pub(super) const fn prefix(self) -> &'static [u8] {
        match self {
            Self::ApiKey => b"k",
            Self::Imported => b"i",
            Self::Revocation => b"r",
            Self::AdminToken => b"a",
            Self::Rollout => b"v",
            Self::RolloutReport => b"s",
        }
    }

    /// The kind of a record; nothing, if a later version made it.
    pub(super) fn of(key: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| key.starts_with(kind.prefix()))
    }
}

/// The place of an API key.
pub(super) fn api_key(id: &str) -> Bytes {
    [Kind::ApiKey.prefix(), id.as_bytes()].concat().into()
}

/// The place of a token of the admin API.
pub(super) fn admin_token(id: &str) -> Bytes {
    [Kind::AdminToken.prefix(), id.as_bytes()].concat().into()
}

/// The place of a rollout.
pub(super) fn rollout(name: &str) -> Bytes {
    [Kind::Rollout.prefix(), name.as_bytes()].concat().into()
}

/// What the places of all that nodes saw of a rollout begin with: no name has a zero byte.
pub(super) fn reports(rollout: &str) -> Bytes {
    [Kind::RolloutReport.prefix(), rollout.as_bytes(), &[0]].concat().into()
}

/// The place of the ID of a key that was made elsewhere.
pub(super) fn imported(sealed: &Sealed) -> Bytes {
    let pepper = sealed.pepper.0.to_be_bytes();
    [Kind::Imported.prefix(), &pepper, &sealed.digest()[..]].concat().into()
}

/// Whom a revocation is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum About<'a> {
    /// One token, by its `jti`.
    Token(&'a str),
    /// All of a `sub`.
    User(&'a str),
}

/// The place of a revocation: a hash, because an issuer may give names of any length.
pub(super) fn revocation(issuer: &str, about: About<'_>) -> Bytes {
    let (kind, name) = match about {
        About::Token(id) => (b't', id),
        About::User(user) => (b'u', user),
    };
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(&(issuer.len() as u64).to_be_bytes());
    context.update(issuer.as_bytes());
    context.update(&[kind]);
    context.update(name.as_bytes());
    [Kind::Revocation.prefix(), context.finish().as_ref()].concat().into()
}
