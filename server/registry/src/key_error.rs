//! The errors of operations on API keys.

use tollgate_core::time::Wall;
use tollgate_raft::meta::LEVEL_OF_SHA256_KEYS;
use tollgate_raft::node::WriteError;
use tollgate_telemetry::time_format::rfc3339;

/// Why a key was not made or changed.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// There is none of that ID.
    #[error("unknown API key{}", describe_id(.0))]
    Unknown(String),
    /// The key was permanently revoked.
    #[error("API key `{0}` is permanently revoked; create a new key")]
    Revoked(String),
    /// Two secrets are already valid.
    #[error(
        "cannot rotate API key `{0}`: the previous secret is valid until {until}; wait, or pass \
         `--overlap 0s` to invalidate both existing secrets",
        until = rfc3339(*.1)
    )]
    Rotating(String, Wall),
    /// The key would have too many labels.
    #[error("{0}")]
    Labels(String),
    /// An idempotency key was reused.
    #[error("the idempotency key was already used for another request; choose a new one")]
    OtherRequest,
    /// The key of a repeated call was revoked or deleted.
    #[error(
        "this call already issued API key `{0}`, which has since been revoked or deleted; to \
         create another key, choose a new idempotency key"
    )]
    IssuedAndGone(String),
    /// The secret of a repeated call cannot be derived, or is no longer valid.
    #[error(
        "this call already issued a secret for API key `{0}`, but to another admin credential, or \
         that secret has been replaced; if you need one, rotate the key with a new idempotency key"
    )]
    SecretUnavailable(String),
    /// Others change it at the same time, again and again.
    #[error("the change conflicted with concurrent changes; try again")]
    Busy,
    /// Without a pepper, anyone with a copy of the records could guess imported keys.
    #[error(
        "importing API keys requires a pepper to hash them; create one with `openssl rand -hex 32 \
         > pepper`, and set `authorization.api_keys.peppers` to `[\"${{file:pepper}}\"]`"
    )]
    NoPepper,
    /// A member of an earlier version would not find such keys.
    #[error(
        "importing SHA-256 hashes of API keys requires feature level {LEVEL_OF_SHA256_KEYS}; \
         finish upgrading the cluster, and import the file again"
    )]
    Sha256BeforeUpgrade,
    /// A key of an import may be one that was imported before, and perhaps revoked.
    #[error(
        "cannot import a new API key for client `{client}`: it may be the same as API key `{id}`, \
         which was imported under a pepper that has been removed; list that pepper in \
         `authorization.api_keys.peppers` again for the import, leave out this client's rows, or, \
         if the old key may become valid again or is not in the file, run `tollgate keys delete \
         {id}`"
    )]
    PepperRemoved {
        /// The client of both keys.
        client: Box<str>,
        /// The ID of the stored key.
        id: Box<str>,
    },
    /// The record could not be written.
    #[error(transparent)]
    NotWritten(#[from] WriteError),
    /// The system has no random bytes.
    #[error("cannot generate a random API key: {0}")]
    Random(#[from] getrandom::Error),
}

impl KeyError {
    /// Whether the write may have succeeded anyway.
    pub fn may_be_written(&self) -> bool {
        matches!(self, Self::NotWritten(error) if error.is_in_doubt())
    }
}

/// A caller may pass the key itself by mistake, so only a text as short as an ID is repeated.
fn describe_id(text: &str) -> String {
    match text.len() {
        ..16 => format!(" `{text}`"),
        _ => "; pass the key's ID, not the key".to_owned(),
    }
}
