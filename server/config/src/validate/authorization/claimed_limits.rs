//! Validates `claims.limits`, with which a provider's tokens give limits their numbers.

use std::collections::BTreeMap;

use super::Field;
use super::route_limits::NamedLimits;
use crate::raw::RawConfig;

/// Reports each entry whose limit is unknown, or is shared by different callers.
pub(super) fn validate(root: &Field<'_>, raw: &RawConfig, named: &NamedLimits<'_>) {
    let section = root.key("providers");
    for (name, provider) in &raw.providers {
        let provider_field = section.key(name);
        for (kind, claims) in [
            ("jwt", provider.jwt.as_ref().map(|it| &it.claims)),
            ("introspection", provider.introspection.as_ref().map(|it| &it.claims)),
            ("http", provider.http.as_ref().map(|it| &it.claims)),
        ] {
            let Some(claims) = claims else { continue };
            validate_limits(
                &provider_field.key(kind).key("claims").key("limits"),
                &claims.limits,
                named,
            );
        }
    }
}

fn validate_limits(
    section: &Field<'_>,
    raw: &BTreeMap<String, Vec<String>>,
    named: &NamedLimits<'_>,
) {
    for name in raw.keys() {
        let field = section.key(name);
        if named.find(&field, name).is_some_and(|(limit, _)| !limit.is_per_identity()) {
            field.reject(
                format!("a claim cannot set the quota of limit `{name}`, which callers share"),
                "add `client`, `user` or `key` to the limit's `by`",
            );
        }
    }
}
