//! Combines the limits of a request's route with those of the routes that it resembles.
//!
//! Each counter is charged once, at the highest of its costs. The bill is always that of one route.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::descriptor::Override;

use super::{Cost, LimitAttribute, LimitInput, RouteLimit, Uncounted};

/// As many as one route can have.
const LIMITS_MAX: usize = 16;

/// What another route may add to a request's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Surcharge {
    None,
    /// Limits that are not billed. The others are ignored.
    Unbilled,
    All,
    /// All limits, and the request's own route may bill nothing beyond them.
    WholeBill,
}

/// A request's use of one counter.
struct Charge<'a> {
    limit: &'a RouteLimit,
    values: Vec<Cow<'a, str>>,
    hits: u64,
}

/// Adds the limits of the route in `other`, and returns whether all of them now apply. `own`
/// has the request as it will be charged.
pub(crate) fn merge_limits(
    merged: &mut Cow<'_, [RouteLimit]>,
    own: &LimitInput<'_>,
    limits: &[RouteLimit],
    other: &LimitInput<'_>,
    surcharge: Surcharge,
) -> bool {
    let mut is_complete = true;
    let mut charges = Vec::new();
    for limit in limits.iter().filter(|it| surcharge != Surcharge::Unbilled || !it.is_billed()) {
        match Charge::new(limit, other) {
            Ok(charge) => charges.push(charge),
            Err(uncounted) => is_complete &= matches!(uncounted, Uncounted::Skipped(_)),
        }
    }
    let present = merged.clone();
    let present: Vec<_> = present.iter().map(|limit| Charge::new(limit, own).ok()).collect();
    let mut billed = present.iter().flatten().filter(|it| it.limit.is_billed());
    let may_bill =
        billed.all(|one| charges.iter().any(|it| it.has_counter_of(one) && it.hits >= one.hits));
    is_complete &= may_bill || surcharge != Surcharge::WholeBill;
    for charge in &charges {
        let same = present.iter().enumerate().find_map(|(index, one)| {
            Some((index, one.as_ref().filter(|one| one.has_counter_of(charge))?))
        });
        if same.is_some_and(|(_, one)| one.includes(charge, own)) {
            continue;
        }
        // Only the request's own route ends its holds, or divides a cost.
        let needs_route = |limit: &RouteLimit| limit.hold.is_some() || limit.overflow.is_paired();
        let is_held =
            needs_route(charge.limit) || same.is_some_and(|(_, it)| needs_route(it.limit));
        let is_possible =
            surcharge != Surcharge::None && !is_held && (may_bill || !charge.limit.is_billed());
        match same {
            Some((index, one)) if is_possible => {
                let tighter = if one.ceiling(own) < charge.ceiling(own) { one } else { charge };
                merged.to_mut()[index] = tighter.resolve(one.hits.max(charge.hits));
            }
            None if is_possible && merged.len() < LIMITS_MAX => {
                merged.to_mut().push(charge.resolve(charge.hits));
            }
            _ => is_complete &= charge.limit.is_shadow && !charge.limit.is_billed(),
        }
    }
    is_complete
}

impl<'a> Charge<'a> {
    fn new(limit: &'a RouteLimit, input: &LimitInput<'a>) -> Result<Self, Uncounted> {
        let mut values = Vec::new();
        let hits = limit.evaluate(input, &mut values)?;
        Ok(Self { limit, values, hits })
    }

    fn has_counter_of(&self, other: &Charge<'_>) -> bool {
        self.limit.name == other.limit.name && self.values == other.values
    }

    /// Whether this charge is at least as strict as another of the same counter.
    fn includes(&self, other: &Charge<'_>, input: &LimitInput<'_>) -> bool {
        self.hits >= other.hits
            && self.limit.overflow == other.limit.overflow
            && self.limit.response_cost() == other.limit.response_cost()
            && self.ceiling(input) <= other.ceiling(input)
    }

    /// Routes can give a tier different quotas.
    fn ceiling(&self, input: &LimitInput<'_>) -> u64 {
        match self.limit.override_for(input.identity) {
            Some(Override::Tier(quota)) => quota.ceiling(),
            _ => self.limit.quota.map_or(u64::MAX, |quota| quota.ceiling()),
        }
    }

    /// A limit that charges this counter, whatever the request's route and spelling.
    fn resolve(&self, hits: u64) -> RouteLimit {
        let mut limit = self.limit.clone();
        for ((_, attribute), value) in limit.by.iter_mut().zip(&self.values) {
            use LimitAttribute::{Method, Resolved, Route, Value};
            if matches!(attribute, Route | Method | Value(_)) {
                *attribute = Resolved(Arc::new(value.to_string()));
            }
        }
        RouteLimit { when: None, route_when: None, cost: Cost::Fixed(hits), ..limit }
    }
}
