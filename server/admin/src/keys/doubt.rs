//! What is doubtful about a key, though it counts.

use tollgate_config::{did_you_mean, excerpt};

use crate::api::Api;

/// Tiers that are named where none is near to what was meant.
const NAMED_MAX: usize = 5;

impl Api {
    /// Why a tier means nothing to the limits; nothing where it has numbers, or no tier has. It may be there for
    /// policies and upstreams, so it is no error.
    pub(super) fn doubt(&self, tier: &str) -> Option<String> {
        let active = self.decider().active();
        let known = &active.authorization.tiers;
        if known.is_empty() || known.iter().any(|one| **one == *tier) {
            return None;
        }
        let names = known.iter().map(AsRef::as_ref);
        let help = did_you_mean(tier, names.clone()).unwrap_or_else(|| {
            let names = names.take(NAMED_MAX).map(|name| format!("`{}`", excerpt(name)));
            format!("there are {}", names.collect::<Vec<_>>().join(", "))
        });
        let tier = excerpt(tier);
        Some(format!("no limit has numbers for the tier `{tier}`, so those of all count: {help}"))
    }
}
