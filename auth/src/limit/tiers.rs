//! The quotas that tiers have for one limit.
//!
//! All routes share the top-level tiers, so memory and load time grow with tiers plus routes.

use std::sync::Arc;

use tollgate_core::limit::Quota;

/// A limit's tiers, as one route has them. Clones share their lists.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tiers {
    global: SortedTiers,
    /// The route's tiers, which override the global ones of the same name.
    of_route: SortedTiers,
    /// The highest ceiling among the global tiers.
    ceiling_max: u64,
}

/// A limit's quota for one tier.
#[derive(Clone, Debug, PartialEq)]
pub struct Tier {
    /// The tier's name.
    pub name: Box<str>,
    /// The tier's quota, with the limit's window and algorithm.
    pub quota: Quota,
}

impl Tiers {
    /// The top-level tiers of a limit.
    pub fn new(global: Vec<Tier>) -> Self {
        let ceiling_max = global.iter().map(|tier| tier.quota.ceiling()).max().unwrap_or(0);
        Self { global: SortedTiers::new(global), of_route: SortedTiers::default(), ceiling_max }
    }

    /// Sets the route's own tiers.
    pub fn override_with(&mut self, of_route: Vec<Tier>) {
        self.of_route = SortedTiers::new(of_route);
    }

    /// The tier of this name.
    #[inline]
    pub fn find(&self, name: &str) -> Option<&Tier> {
        self.of_route.find(name).or_else(|| self.global.find(name))
    }

    /// Whether no tier has a quota.
    pub fn is_empty(&self) -> bool {
        self.global.0.is_empty() && self.of_route.0.is_empty()
    }

    /// All tiers that apply. A loop over all routes should read [`Self::of_route`] instead.
    pub fn iter(&self) -> impl Iterator<Item = &Tier> {
        let global = self.global.0.iter().filter(|tier| self.of_route.find(&tier.name).is_none());
        self.of_route.0.iter().chain(global)
    }

    /// The route's own tiers.
    pub fn of_route(&self) -> &[Tier] {
        &self.of_route.0
    }

    /// The most hits that a top-level tier allows at once.
    pub const fn global_ceiling(&self) -> u64 {
        self.ceiling_max
    }
}

/// Tiers in the order of their names.
#[derive(Clone, Debug, Default)]
struct SortedTiers(Arc<[Tier]>);

impl SortedTiers {
    fn new(mut tiers: Vec<Tier>) -> Self {
        tiers.sort_by(|a, b| a.name.cmp(&b.name));
        Self(tiers.into())
    }

    #[inline]
    fn find(&self, name: &str) -> Option<&Tier> {
        self.0.get(self.0.binary_search_by_key(&name, |tier| &tier.name).ok()?)
    }
}

/// Overlapping routes compare their limits, mostly with the same list on both sides.
impl PartialEq for SortedTiers {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}
