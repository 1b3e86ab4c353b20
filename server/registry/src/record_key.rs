//! The key layout of group 0's records. `records.proto` has the table.

use aws_lc_rs::digest;
use bytes::Bytes;
use tollgate_auth::SecretHash;

/// Kinds of records, by the first byte of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordKind {
    /// API keys, by their IDs.
    ApiKey,
    /// IDs of imported API keys, by the digest of their text.
    Imported,
    /// Revoked JWTs.
    Revocation,
    /// Tokens of the admin API, by their IDs.
    AdminToken,
    /// Rollouts of new versions, by their names.
    Rollout,
    /// The stats reported for rollouts.
    RolloutReport,
    /// Blocks, by their IDs.
    Block,
    /// Clients, by their names.
    Client,
    /// The audit trails of clients, likewise.
    Trail,
    /// Ended rollouts that wait for their webhooks.
    EndedRollout,
    /// The parts of the ACME certificate's state.
    Acme,
    /// Calls that issued a secret, by the hash of their idempotency key.
    IssueReceipt,
}

impl RecordKind {
    pub(super) const ALL: [Self; 12] = [
        Self::ApiKey,
        Self::Imported,
        Self::Revocation,
        Self::AdminToken,
        Self::Rollout,
        Self::RolloutReport,
        Self::Block,
        Self::Client,
        Self::Trail,
        Self::EndedRollout,
        Self::Acme,
        Self::IssueReceipt,
    ];

    pub(super) const fn prefix(self) -> &'static [u8] {
        match self {
            Self::ApiKey => b"k",
            Self::Imported => b"i",
            Self::Revocation => b"r",
            Self::AdminToken => b"a",
            Self::Rollout => b"v",
            Self::RolloutReport => b"s",
            Self::Block => b"b",
            Self::Client => b"c",
            Self::Trail => b"t",
            Self::EndedRollout => b"w",
            Self::Acme => b"m",
            Self::IssueReceipt => b"q",
        }
    }

    /// The kind of a record; nothing, if a later version made it.
    pub(super) fn from_key(key: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| key.starts_with(kind.prefix()))
    }
}

/// The record key of an API key.
pub(super) fn api_key(id: &str) -> Bytes {
    [RecordKind::ApiKey.prefix(), id.as_bytes()].concat().into()
}

/// The record key of a token of the admin API.
pub(super) fn admin_token(id: &str) -> Bytes {
    [RecordKind::AdminToken.prefix(), id.as_bytes()].concat().into()
}

/// The record key of a part of the ACME state.
pub(super) fn acme(index: u16) -> Bytes {
    [RecordKind::Acme.prefix(), &index.to_be_bytes()].concat().into()
}

/// The record key of the receipt for an idempotency key.
pub(super) fn issue_receipt(idempotency_key: &str) -> Bytes {
    let hash = digest::digest(&digest::SHA256, idempotency_key.as_bytes());
    [RecordKind::IssueReceipt.prefix(), hash.as_ref()].concat().into()
}

/// The record key of a block.
pub(super) fn block(id: &[u8; 16]) -> Bytes {
    [RecordKind::Block.prefix(), id].concat().into()
}

/// The record key of a client.
pub(super) fn client(name: &str) -> Bytes {
    [RecordKind::Client.prefix(), name.as_bytes()].concat().into()
}

/// The record key of a client's audit trail.
pub(super) fn trail(name: &str) -> Bytes {
    [RecordKind::Trail.prefix(), name.as_bytes()].concat().into()
}

/// The record key of a rollout's end.
pub(super) fn ended_rollout(name: &str, epoch: u64) -> Bytes {
    [RecordKind::EndedRollout.prefix(), name.as_bytes(), &[0], &epoch.to_be_bytes()].concat().into()
}

/// The record key of a rollout.
pub(super) fn rollout(name: &str) -> Bytes {
    [RecordKind::Rollout.prefix(), name.as_bytes()].concat().into()
}

/// The key prefix of a rollout's reports; names contain no zero byte.
pub(super) fn reports(rollout: &str) -> Bytes {
    [RecordKind::RolloutReport.prefix(), rollout.as_bytes(), &[0]].concat().into()
}

/// The record key of an imported key's ID.
pub(super) fn imported(sealed: &SecretHash) -> Bytes {
    let pepper = sealed.pepper.0.to_be_bytes();
    [RecordKind::Imported.prefix(), &pepper, &sealed.digest()[..]].concat().into()
}

/// The tokens that a revocation applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RevocationTarget<'a> {
    /// One token, by its `jti`.
    Token(&'a str),
    /// All of a `sub`.
    User(&'a str),
}

/// The record key of a revocation: a hash, because an issuer may give names of any length.
pub(super) fn revocation(issuer: &str, target: RevocationTarget<'_>) -> Bytes {
    let (kind, name) = match target {
        RevocationTarget::Token(id) => (b't', id),
        RevocationTarget::User(user) => (b'u', user),
    };
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(&(issuer.len() as u64).to_be_bytes());
    context.update(issuer.as_bytes());
    context.update(&[kind]);
    context.update(name.as_bytes());
    [RecordKind::Revocation.prefix(), context.finish().as_ref()].concat().into()
}
