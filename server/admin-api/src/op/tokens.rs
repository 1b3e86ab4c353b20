//! The operations on admin tokens.

use serde::{Deserialize, Deserializer, Serialize};

use crate::endpoint::{DRY_RUN, ErrorDoc, Kind, Param, operations};
use crate::role::{Permission, Role};
use crate::view;

/// An error of every operation on the state that the members of a cluster share.
pub const REMOVED: ErrorDoc = (503, "`removed`: this node was removed from its cluster.");
const NO_TOKEN: ErrorDoc = (404, "`no_token`: no admin token has this ID.");
const NOT_SHARED: ErrorDoc = (
    503,
    "`not_shared`: the token is revoked on this node, but other members may still accept it.",
);

operations! { TokenOperations:
    /// Returns the caller's identity and role.
    [GET "/v1/whoami", Viewer, Billing, Local]
    Whoami {} -> view::Whoami;

    /// Lists admin tokens.
    [GET "/v1/tokens", Viewer, Local, CatchUp]
    ListTokens {} -> view::Tokens;

    /// Creates an admin token and returns its secret once.
    [POST "/v1/tokens", Admin, Local, Blocking, Secret, Fails(REMOVED)]
    CreateToken(CreateTokenRequest) { dry_run: bool = DRY_RUN } -> view::TokenCreated;

    /// Revokes an admin token.
    [DELETE "/v1/tokens/ID", Admin, Local, Blocking, Fails(NO_TOKEN), Fails(NOT_SHARED),
        Fails(REMOVED)]
    RevokeToken {
        /// The token's public ID.
        id: String = Param::new(Kind::Id),
        dry_run: bool = DRY_RUN,
    } -> view::Revoked;
}

/// The body of `POST /v1/tokens`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "TokenRequest"))]
#[serde(deny_unknown_fields)]
pub struct CreateTokenRequest {
    /// The token's name: 1 to 64 letters, digits or characters of `._-@/:`.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[A-Za-z0-9._@/:-]{1,64}$")))]
    pub name: String,
    /// The admin role. Omit it or send null for a caller of the decision API.
    #[serde(default)]
    pub role: Option<Role>,
    /// Permissions in addition to those of the role.
    #[serde(default)]
    pub permissions: Vec<Permission>,
    /// Time until the token expires. Null means never. Default: 90 days with a `role`, and
    /// otherwise never.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = crate::tokens::TTL_MAX.as_secs())))]
    pub expires_seconds: Option<Option<u64>>,
}

/// Distinguishes null from absent.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u64>>, D::Error> {
    Option::deserialize(from).map(Some)
}
