//! Warnings about keys that are valid but suspicious.

use tollgate_config::{did_you_mean, excerpt};

use crate::api::Api;

/// How many tiers are listed when none is a close match.
const LISTED_MAX: usize = 5;

impl Api {
    /// Warns of a tier without quotas, unless no tier has any. It is no error, since policies and
    /// upstreams may use the tier.
    pub(super) fn tier_warning(&self, tier: &str) -> Option<String> {
        let active = self.decider().active();
        let tiers = &active.authorization.tiers;
        if tiers.is_empty() || tiers.iter().any(|one| **one == *tier) {
            return None;
        }
        let names = tiers.iter().map(AsRef::as_ref);
        let help = did_you_mean(tier, names.clone()).unwrap_or_else(|| {
            let names = names.take(LISTED_MAX).map(|name| format!("`{}`", excerpt(name)));
            format!("there are {}", names.collect::<Vec<_>>().join(", "))
        });
        let tier = excerpt(tier);
        Some(format!("no limit has numbers for the tier `{tier}`, so those of all count: {help}"))
    }
}
