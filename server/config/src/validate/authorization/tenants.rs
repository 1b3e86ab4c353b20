//! Validates `tenants`, which an issuer needs if it also serves strangers.

use tollgate_auth::Issuer;

use super::Field;
use super::jwt::token_names;
use crate::raw::RawJwt;
use crate::raw::lengths::TENANTS_MAX;
use crate::report::excerpt;

/// Issuers from which anybody can get a token with any audience, each with the claim that names
/// the organization.
const PUBLIC_ISSUERS: [(&str, &str); 6] = [
    ("https://accounts.google.com", "hd"),
    ("accounts.google.com", "hd"),
    ("https://agent.buildkite.com", "organization_slug"),
    ("https://app.terraform.io", "terraform_organization_name"),
    ("https://gitlab.com", "namespace_path"),
    ("https://token.actions.githubusercontent.com", "repository_owner"),
];

/// The claim that names a token's organization, if anybody can get tokens from this issuer.
pub fn public_issuer_claim(issuer: &str) -> Option<&'static str> {
    PUBLIC_ISSUERS.iter().find(|(known, _)| *known == issuer).map(|(_, claim)| *claim)
}

/// The accepted tenants; none stands for all. `provider` is the section `jwt`.
pub(super) fn validate(
    provider: &Field<'_>,
    raw: &RawJwt,
    issuer: Option<&Issuer>,
) -> Vec<Box<str>> {
    let field = provider.key("tenants");
    let Some(listed) = &raw.tenants else {
        if let Some(issuer) = issuer {
            refuse_strangers(&field, issuer, &raw.tenant_claim);
        }
        return Vec::new();
    };
    if let Some(index) = listed.iter().position(|tenant| tenant == "*") {
        field
            .index(index)
            .reject("`*` is not a tenant", "to accept every tenant, write `tenants: []`");
    }
    token_names(&field, listed, TENANTS_MAX)
}

fn refuse_strangers(field: &Field<'_>, issuer: &Issuer, tenant_claim: &str) {
    let has_own_claim = tenant_claim != "tid";
    let lines = match public_issuer_claim(issuer.as_str()) {
        Some(claim) if !has_own_claim => {
            format!("`tenant_claim: {claim}` and `tenants: [TENANT]`")
        }
        _ if has_own_claim || issuer.has_tenants() => "`tenants: [TENANT]`".to_owned(),
        _ => return,
    };
    field.reject_if_decoded(
        format!(
            "without `tenants`, every tenant of `{}` could get tokens for your API",
            excerpt(issuer.as_str())
        ),
        format!(
            "to accept only your own, add {lines}; to accept all and let policies check the \
             tenant, add `tenants: []`"
        ),
    );
}
