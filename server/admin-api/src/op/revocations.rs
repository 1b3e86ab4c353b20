//! The operations on JWT revocations.

use serde::{Deserialize, Serialize};

use crate::endpoint::{AFTER, DRY_RUN, ErrorDoc, Kind, PAGE_SIZE, operations};
use crate::view;

const NO_REVOCATION: ErrorDoc = (404, "`no_revocation`: no revocation has this ID.");

operations! { RevocationOperations:
    /// Lists JWT revocations.
    [GET "/v1/revocations", Viewer, Records, CatchUp, Paged("revocations")]
    ListRevocations {
        /// Filters by issuer.
        issuer: Option<String>,
        /// Filters by `jti`.
        token: Option<String>,
        /// Filters by `sub`.
        user: Option<String>,
        after: Option<String> = AFTER.of(Kind::Pattern("^([0-9a-fA-F]{64})?$")),
        limit: usize = PAGE_SIZE,
    } -> view::Revocations;

    /// Revokes one JWT, or all JWTs of a user.
    [POST "/v1/revocations", Operator, Records, Rpc("RevokeTokens")]
    Revoke(RevokeRequest) { dry_run: bool = DRY_RUN } -> view::RevocationChanged;

    /// Deletes a JWT revocation.
    [DELETE "/v1/revocations/ID", Operator, Records, Fails(NO_REVOCATION)]
    Unrevoke {
        /// The revocation's ID.
        id: String,
        dry_run: bool = DRY_RUN,
    } -> view::RevocationChanged;
}

/// The body of `POST /v1/revocations`. Set either `token` or `user`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "RevocationRequest")
)]
#[serde(default, deny_unknown_fields)]
pub struct RevokeRequest {
    /// The issuer (`iss`). Required.
    pub issuer: String,
    /// Revokes the JWT with this `jti`.
    pub token: String,
    /// Revokes all JWTs with this `sub`.
    pub user: String,
    /// Revokes only JWTs issued before this Unix time, in seconds. Only with `user`. Default: now.
    pub issued_before: Option<u64>,
    /// Time until the revocation is deleted. It should cover the remaining lifetime of the JWTs.
    /// Default: 0, which means never.
    pub expires_seconds: u64,
}
