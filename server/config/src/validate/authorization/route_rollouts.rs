//! Finds a route's rollouts without searching the `routes` of every rollout.

use std::collections::{BTreeMap, HashMap};

use crate::raw::{RawConfig, RawRollout};

/// The rollouts as they are written, by the IDs of their routes and their own names.
pub(super) struct RouteRollouts<'a>(HashMap<&'a str, BTreeMap<&'a str, &'a RawRollout>>);

impl<'a> RouteRollouts<'a> {
    pub(super) fn new(raw: &'a RawConfig) -> Self {
        let mut by_route = HashMap::<_, BTreeMap<_, _>>::new();
        for (name, rollout) in &raw.rollouts {
            for route in &rollout.routes {
                by_route.entry(route.as_str()).or_default().insert(name.as_str(), rollout);
            }
        }
        Self(by_route)
    }

    /// The rollouts that list this route, with their names.
    pub(super) fn of(&self, route: &str) -> impl Iterator<Item = (&'a str, &'a RawRollout)> {
        self.0.get(route).into_iter().flatten().map(|(name, rollout)| (*name, *rollout))
    }
}
