//! The raw `requirements` section.

use serde::Deserialize;

/// A combination of providers. It has either `any` or `all`.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawRequirement {
    /// Providers or requirements, one of which must authenticate the request. Default: none.
    ///
    /// A request with two credentials is rejected. A client certificate is used only if the request
    /// has no other credential.
    pub(crate) any: Vec<String>,
    /// Providers or requirements that must all authenticate the request. The first one supplies the
    /// identity. Default: none.
    ///
    /// The others supply only a user, email, client or claims that it lacks.
    pub(crate) all: Vec<String>,
    /// The entry of `all` that supplies each part of the identity, such as `{user: users, scopes:
    /// users}`. The part stays empty if that entry lacks it.
    pub(crate) identity_from: RawIdentityFrom,
    /// Scopes that the requirement's identity must all have, or else the request gets 403.
    /// Default: none.
    ///
    /// A route's `scopes` see only one credential of `all`. To check another, replace its entry
    /// with a requirement such as `{all: [keys], scopes: [shop]}`.
    pub(crate) scopes: Vec<String>,
    /// Allows requests without a credential, as anonymous. Invalid credentials are still rejected.
    /// Default: false.
    pub(crate) allow_missing: bool,
    /// Tier of anonymous clients. Needs `allow_missing`. Default: none.
    pub(crate) anonymous_tier: String,
}

/// The sources of a combined identity.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawIdentityFrom {
    /// Source of the user, the email address and the claims. Default: none.
    pub(crate) user: String,
    /// Source of the client, its own quotas, the tier and `identity.provider`. Default: none.
    pub(crate) client: String,
    /// Source of the tier, if not that of the client. Default: none.
    pub(crate) tier: String,
    /// Source of the roles. Default: none.
    pub(crate) roles: String,
    /// Source of the scopes. Default: none.
    pub(crate) scopes: String,
}
