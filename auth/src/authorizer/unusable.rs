//! Keeps a request with an unusable claim away from other clients' counters and quotas.

use super::{LimitAttribute, RouteLimit};
use crate::{Identity, IdentityField, UnusableClaim};

/// The first unusable claim that would select a counter or a quota of these limits. Without it,
/// they would fall back to the user, the address or the default quota.
pub(super) fn find_needed<'i>(
    identity: &'i Identity,
    limits: &[RouteLimit],
) -> Option<&'i UnusableClaim> {
    let is_key = |wanted| limits.iter().flat_map(|limit| &limit.by).any(|(_, by)| *by == wanted);
    identity.unusable.iter().find(|unusable| match unusable.field {
        IdentityField::User => {
            is_key(LimitAttribute::User)
                || identity.client.is_none() && is_key(LimitAttribute::Client)
        }
        IdentityField::Client => is_key(LimitAttribute::Client),
        IdentityField::Tier => {
            is_key(LimitAttribute::Tier) || limits.iter().any(|limit| !limit.tiers.is_empty())
        }
        IdentityField::Email | IdentityField::Roles | IdentityField::Scopes => false,
    })
}
