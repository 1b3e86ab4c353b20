//! Limits that requests are charged against, and what tiers make of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_auth::{Charged, Fact, Tier};
use tollgate_core::limit::{Bound, Limit, Named, Quota, Rules};

use super::Validator;
use crate::document::Trail;
use crate::named;
use crate::quantity::{Length, Rate};
use crate::raw::{RawRoute, RawTiers};
use crate::report::excerpt;
use crate::suggest::did_you_mean;

/// Limits of one route: each is a bucket that every request charges.
const LIMITS_MAX: usize = 16;

/// All named limits that requests can be charged against, with what `tiers` say everywhere. What is wrong about
/// them is said where a route has them.
pub(super) fn all_named(tiers: &RawTiers, limits: &Rules) -> Box<[Charged]> {
    let all = named::names(limits).filter_map(|name| {
        let (limit, Named { name, by }) = named::find(limits, name)?;
        let fact = |key: &Arc<str>| Some((Arc::clone(key), Fact::of_key(key)?));
        let by = by.iter().map(fact).collect::<Option<_>>()?;
        let quota = quota(limit);
        let number = |(tier, numbers): (&String, &BTreeMap<String, Rate>)| {
            let quota = quota?.allowing(numbers.get(&*name)?.hits)?;
            Some(Tier { name: tier.as_str().into(), quota })
        };
        let tiers = tiers.iter().filter_map(number).collect();
        Some(Charged { name: Arc::clone(&name), by, tiers, quota })
    });
    all.collect()
}

const fn quota(limit: &Limit) -> Option<Quota> {
    match limit.bound {
        Bound::Limited(quota) => Some(quota),
        Bound::Unlimited => None,
    }
}

impl Validator<'_> {
    /// The limits of a route.
    pub(super) fn charged(
        &mut self,
        trail: &Trail<'_>,
        route: &RawRoute,
        tiers: &RawTiers,
        limits: &Rules,
    ) -> Box<[Charged]> {
        let section = trail.key("limits");
        if !self.document.is_told(&section) {
            self.refuse_unused_tiers(&trail.key("tiers"), &route.tiers, &route.limits);
        }
        let mut all = self.listed_limits(&section, &route.limits, limits, |_| true);
        for one in &mut all {
            let Some((limit, _)) = named::find(limits, &one.name) else { continue };
            // What stands at the route counts before what stands above.
            let everywhere = tiers.iter().filter(|(tier, _)| {
                !route.tiers.get(*tier).is_some_and(|own| own.contains_key(&*one.name))
            });
            let here = trail.key("tiers");
            let top = Trail::Root.key("tiers");
            let told = route.tiers.iter().map(|tier| (tier, &here));
            let told = told.chain(everywhere.map(|tier| (tier, &top)));
            let mut own = Vec::new();
            for ((tier, numbers), trail) in told {
                let Some(rate) = numbers.get(&*one.name) else { continue };
                let trail = trail.key(tier);
                own.extend(self.tier(&trail.key(&one.name), tier, *rate, limit));
            }
            one.tiers = own.into();
        }
        all.into()
    }

    /// Limits that are charged before anybody is known.
    pub(super) fn charged_before(
        &mut self,
        key: &str,
        names: &[String],
        limits: &Rules,
    ) -> Box<[Charged]> {
        let section = Trail::Root.key("authorization");
        self.listed_limits(&section.key(key), names, limits, Fact::is_known_before).into()
    }

    fn listed_limits(
        &mut self,
        trail: &Trail<'_>,
        names: &[String],
        limits: &Rules,
        is_known: fn(Fact) -> bool,
    ) -> Vec<Charged> {
        if !self.is_listed(trail, names.len(), LIMITS_MAX) {
            return Vec::new();
        }
        let mut all: Vec<Charged> = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let trail = trail.index(index);
            let Some((limit, Named { name, by })) = named::find(limits, name) else {
                if !self.document.has("limits", name) {
                    let issue = format!("there is no limit `{}`", excerpt(name));
                    let issue = self.document.issue(&trail, issue);
                    let help = did_you_mean(name, named::names(limits));
                    let help = help.unwrap_or_else(|| "name one of the section `limits`".into());
                    self.issues.push(issue.with_help(help));
                }
                continue;
            };
            if all.iter().any(|other| other.name == name) {
                let message = "this limit is listed twice";
                self.issues.push(self.document.issue(&trail, message));
                continue;
            }
            let fact = |key: &Arc<str>| {
                let fact = Fact::of_key(key).filter(|fact| is_known(*fact));
                fact.map(|fact| (Arc::clone(key), fact)).ok_or_else(|| Arc::clone(key))
            };
            match by.iter().map(fact).collect::<Result<_, _>>() {
                Ok(by) => {
                    let quota = quota(limit);
                    all.push(Charged { name, by, tiers: Box::default(), quota });
                }
                Err(key) => {
                    let known = Fact::ALL.iter().filter(|(_, fact)| is_known(*fact));
                    let known: Vec<_> = known.map(|(key, _)| *key).collect();
                    let message = format!(
                        "counts by `{key}`, which is not known of a request here; there are {}",
                        known.join(", ")
                    );
                    self.issues.push(self.document.issue(&trail, message));
                }
            }
        }
        all
    }

    /// What a limit allows those of a tier, in the limit's own bucket: whoever changes the tier keeps
    /// what was spent.
    fn tier(&mut self, trail: &Trail<'_>, name: &str, rate: Rate, limit: &Limit) -> Option<Tier> {
        let quota = quota(limit)?;
        let window = std::time::Duration::from_nanos(quota.window.nanos());
        if rate.per != window {
            let message = format!(
                "expected a number in {}, the limit's own length of time, found {rate}",
                Length(window)
            );
            self.refuse_once(trail, message);
            return None;
        }
        let Some(quota) = quota.allowing(rate.hits) else {
            let message = "a token bucket refills at 1000000000 hits a second at most";
            self.refuse_once(trail, message);
            return None;
        };
        Some(Tier { name: name.into(), quota })
    }

    /// What stands above all routes may be for some of them only, but not for none that there can be.
    pub(super) fn refuse_unknown_limits(&mut self, tiers: &RawTiers, limits: &Rules) {
        for (tier, numbers) in tiers {
            let unknown = numbers.keys().filter(|limit| named::find(limits, limit).is_none());
            for limit in unknown {
                if self.document.has("limits", limit) {
                    continue;
                }
                let message = format!("there is no limit `{}`", excerpt(limit));
                let trail = Trail::Root.key("tiers");
                let trail = trail.key(tier);
                self.issues.push(self.document.issue(&trail.key(limit), message));
            }
        }
    }

    fn refuse_unused_tiers(&mut self, trail: &Trail<'_>, tiers: &RawTiers, limits: &[String]) {
        for (tier, numbers) in tiers {
            for limit in numbers.keys().filter(|limit| !limits.contains(limit)) {
                let message = format!("`{}` is none of the route's `limits`", excerpt(limit));
                let trail = trail.key(tier);
                self.issues.push(self.document.issue(&trail.key(limit), message));
            }
        }
    }
}
