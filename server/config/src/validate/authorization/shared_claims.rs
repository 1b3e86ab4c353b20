//! Keeps the claims of different issuers out of one counter.
//!
//! A claim such as `org_id` is unique only at its issuer, like a name, but it has no prefix. So the
//! limit must also count by the provider, unless the file says that the issuers share their names.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_auth::{LimitAttribute, Location, RouteAccess, RouteLimit, Rule};
use tollgate_core::route::Match;

use super::Field;
use crate::authorization::Provider;

/// Refuses each limit that counts the claims of several issuers together.
pub(super) fn refuse(root: &Field<'_>, providers: &[Provider], routes: &[(Match, Arc<Rule>)]) {
    // By limit and its key, one provider of each issuer.
    let mut sources = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (_, rule) in routes {
        let RouteAccess::Required { providers: accepted, .. } = &rule.access else { continue };
        for limit in &rule.limits {
            let Some(key) = ambiguous_claim(limit) else { continue };
            for provider in accepted.iter().filter_map(|index| providers.get(*index)) {
                if let Some(issuer) = separate_issuer(provider) {
                    sources.entry((&*limit.name, key)).or_default().insert(issuer, &provider.name);
                }
            }
        }
    }
    for ((limit, key), issuers) in sources {
        let mut names = issuers.into_values();
        let Some(first) = names.next() else { continue };
        let Some(second) = names.next() else { continue };
        root.key("limits").key(limit).key("by").reject_if_decoded(
            format!(
                "callers with the same `{key}` from providers `{first}` and `{second}` would share \
                 their counters"
            ),
            format!(
                "to keep them apart, add `provider` to `by`, which starts new counters; if the \
                 issuers share their names, add `client_prefix: \"\"` or `user_prefix: \"\"` to the \
                 `claims` of provider `{second}`"
            ),
        );
    }
}

/// The key of a claim by which the limit counts, unless the limit tells the issuers apart.
fn ambiguous_claim(limit: &RouteLimit) -> Option<&str> {
    let mut found = None;
    for (key, attribute) in limit.by.iter() {
        match attribute {
            LimitAttribute::Provider | LimitAttribute::User | LimitAttribute::Client => {
                return None;
            }
            _ if &**key == "claim:iss" => return None,
            LimitAttribute::Value(source) if matches!(source.location, Location::Claim(_)) => {
                found = Some(&**key);
            }
            _ => {}
        }
    }
    found
}

/// The issuer of a provider's claims, unless the file shares that provider's names.
fn separate_issuer(provider: &Provider) -> Option<String> {
    let settings = provider.claims()?;
    if settings.mapping.user_prefix.is_shared() || settings.mapping.client_prefix.is_shared() {
        return None;
    }
    if settings.issuer.is_named() {
        return Some(settings.issuer.to_string());
    }
    Some(provider.name.to_string())
}
