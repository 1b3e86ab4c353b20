//! Response types for operators and their tokens.

use serde::{Deserialize, Serialize};

/// The response of `GET /v1/whoami`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Whoami {
    /// The caller's identity, such as `socket:UID`, `token:ID:NAME` or `certificate:NAME`.
    pub who: String,
    /// `viewer`, `operator` or `admin`.
    pub role: Option<String>,
    /// The caller's permissions on the decision API.
    pub permissions: Vec<String>,
}

/// An admin token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TokenRow {
    /// The token's public ID. Empty in a dry run of its creation.
    pub id: String,
    /// The name given at creation.
    pub name: String,
    /// `viewer`, `operator` or `admin`. Null for a caller of the decision API.
    pub role: Option<String>,
    /// Permissions in addition to those of the role.
    pub permissions: Vec<String>,
    /// The creation time.
    pub created_at: String,
    /// The expiry time. Null if the token never expires.
    pub expires_at: Option<String>,
    /// Whether the token has expired.
    pub is_expired: bool,
}

/// The response of `GET /v1/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Tokens {
    /// The tokens, oldest first.
    pub tokens: Vec<TokenRow>,
    /// Whether tokens are kept in memory only, and lost on shutdown.
    pub end_with_node: bool,
}

/// The response of `POST /v1/tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TokenCreated {
    /// The token's metadata.
    pub made: TokenRow,
    /// The secret token. It is returned only this once. Null in a dry run.
    pub token: Option<String>,
    /// Whether the token is kept in memory only, and lost on shutdown. Set
    /// a data directory or `listeners.admin.tokens_file` to keep tokens.
    pub end_with_node: bool,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

// Without the secret.
tollgate_core::partial_debug!(TokenCreated { made, .. });

/// The response of `DELETE /v1/tokens/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Revoked {
    /// The token before it was revoked.
    pub revoked: TokenRow,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}
