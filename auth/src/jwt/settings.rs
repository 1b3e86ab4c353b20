//! JWT provider configuration.

use std::sync::Arc;
use std::time::Duration;

use super::ClaimMapping;
use crate::{Algorithm, Issuer};

/// Settings of a JWT provider, validated by the caller. Empty settings accept nothing.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The provider's name in the configuration.
    pub name: Arc<str>,
    /// The expected `iss`.
    pub issuer: Issuer,
    /// Accepted tenants. Empty: all.
    pub tenants: Vec<Box<str>>,
    /// The claim that names a token's tenant, where that matters: where the issuer has tenants, or
    /// some of them are listed.
    pub tenant_claim: Box<str>,
    /// Accepted audiences; `aud`, if present, must contain one.
    pub audiences: Vec<Box<str>>,
    /// Accepted clients, in any client claim. Empty: all.
    pub clients: Vec<Box<str>>,
    /// How its tokens may be signed.
    pub algorithms: Vec<Algorithm>,
    /// Accepted `typ` values, ignoring case and an `application/` prefix. Also the accepted kinds
    /// of tokens beside access tokens, such as `id_token`.
    pub types: Vec<Box<str>>,
    /// Whether a token must have a `typ`.
    pub is_type_required: bool,
    /// Tolerated clock skew.
    pub leeway: Duration,
    /// The longest time between `iat` and `exp`; without `iat`, the longest time that is left. A
    /// little more is tolerated.
    pub max_lifetime: Option<Duration>,
    /// Claims that a token must have, beside `iss`.
    pub required: Vec<Arc<str>>,
    /// Whether to accept no token while revocations are stale.
    pub is_revocation_strict: bool,
    /// Whether to enforce `cnf`; otherwise bound tokens pass as bearer tokens.
    pub is_binding_checked: bool,
    /// Maps claims to the identity.
    pub mapping: ClaimMapping,
}

impl Default for Settings {
    /// Without an issuer and audiences, which have no default.
    fn default() -> Self {
        Self {
            name: "".into(),
            issuer: Issuer::default(),
            tenants: Vec::new(),
            tenant_claim: "tid".into(),
            audiences: Vec::new(),
            clients: Vec::new(),
            algorithms: vec![Algorithm::Rs256, Algorithm::Es256],
            types: ["at+jwt", "JWT"].map(Into::into).into(),
            is_type_required: false,
            leeway: Duration::from_secs(30),
            max_lifetime: Some(Duration::from_hours(36)),
            required: ["exp", "iss", "aud", "sub"].map(Into::into).into(),
            is_revocation_strict: true,
            is_binding_checked: true,
            mapping: ClaimMapping::default(),
        }
    }
}
