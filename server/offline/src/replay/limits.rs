//! Counts each limit's requests, denials and demand by caller.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use tollgate_config::HumanDuration;
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::key::Key;
use tollgate_core::limit::{Quota, QuotaSource};
use tollgate_core::time::Wall;
use tollgate_service::authorize::CountedLimit;

use super::demand::{Demand, Hit};
use super::report::{CallerReport, LimitReport, Needed, OWN_QUOTAS, Peaks, UnevaluatedReport};
use crate::evaluator::{LoggedCosts, Outcome, Request};

/// All limits that have met a request.
#[derive(Default)]
pub(super) struct LimitTally {
    /// A file has few.
    groups: Vec<Group>,
    /// The requests that were left out, and those that were counted as logged.
    unevaluated: BTreeMap<(Arc<str>, &'static str), [u64; 2]>,
    /// The limits that were left out of the file of `--against`.
    unevaluated_before: BTreeSet<(Arc<str>, &'static str)>,
}

/// The callers that have one quota of a limit.
struct Group {
    name: Arc<str>,
    source: QuotaSource,
    quota: Quota,
    tier: Option<Box<str>>,
    is_shadow: bool,
    /// Whether a request's duration or response matters.
    holds: bool,
    callers: HashMap<Key, Caller>,
}

struct Caller {
    values: Box<str>,
    requests: u64,
    denied: u64,
    demand: Demand,
}

impl LimitTally {
    /// Counts a request when it arrives, whatever its verdict will be.
    pub(super) fn add_demand(&mut self, now: Wall, request: &Request, outcome: &Outcome) {
        // A denied request might have been queued, and would have kept its holds meanwhile.
        let queues = outcome.findings.counted.iter().filter(|it| !it.quota.is_concurrent());
        let longest = queues.map(|limit| limit.wait).max().unwrap_or_default();
        let delay = if outcome.is_allowed { outcome.delay } else { longest };
        let duration = request.duration.saturating_add(delay);
        for limit in &outcome.findings.counted {
            let cost = final_cost(limit, request, outcome);
            let caller = self.caller(limit, outcome);
            // A failed authentication meets its limit twice: for the check, and for the charge.
            caller.requests += u64::from(limit.needed > 0);
            let hit = Hit { time: now, needed: limit.needed, cost, duration };
            match limit.price {
                Some(_) => caller.demand.hold(&limit.quota, hit),
                None => caller.demand.add(&limit.quota, hit),
            }
        }
        for limit in &outcome.findings.unevaluated {
            let counts =
                self.unevaluated.entry((Arc::clone(&limit.name), limit.missing)).or_default();
            counts[usize::from(limit.uses_logged)] += 1;
        }
    }

    /// Notes the limits that the file of `--against` has left out for a request.
    pub(super) fn add_unevaluated_before(&mut self, outcome: &Outcome) {
        let left_out = outcome.findings.unevaluated.iter().filter(|it| !it.uses_logged);
        self.unevaluated_before.extend(left_out.map(|it| (Arc::clone(&it.name), it.missing)));
    }

    /// Those of them that the other file has not left out too, with what they lack.
    pub(super) fn unevaluated_before(&self) -> impl Iterator<Item = &(Arc<str>, &'static str)> {
        let is_named = |it| self.unevaluated.get(it).is_some_and(|[left_out, _]| *left_out > 0);
        self.unevaluated_before.iter().filter(move |it| !is_named(*it))
    }

    /// Ends the requests that are still running.
    pub(super) fn finish(&mut self) {
        for Group { quota, callers, .. } in self.groups.iter_mut().filter(|group| group.holds) {
            let end = Wall::from_nanos(u64::MAX);
            callers.values_mut().for_each(|caller| caller.demand.settle(quota, end));
        }
    }

    /// The limits that count slots, or costs from responses.
    pub(super) fn holding(&self) -> impl Iterator<Item = &str> {
        BTreeSet::from_iter(self.groups.iter().filter(|it| it.holds).map(|it| &*it.name))
            .into_iter()
    }

    /// Counts its final verdict.
    pub(super) fn add_denials(&mut self, outcome: &Outcome) {
        for limit in &outcome.findings.counted {
            if limit.is_over && (limit.is_shadow || !outcome.is_allowed) {
                self.caller(limit, outcome).denied += 1;
            }
        }
    }

    fn caller(&mut self, limit: &CountedLimit, outcome: &Outcome) -> &mut Caller {
        // A tier's quota is the same with and without an API key.
        let source = match limit.quota.source.through_key(true) {
            QuotaSource::KEY => QuotaSource::CLIENT,
            source => source,
        };
        let found = self.groups.iter().position(|it| it.source == source && it.name == limit.name);
        let index = found.unwrap_or_else(|| {
            self.groups.push(Group {
                name: Arc::clone(&limit.name),
                source,
                quota: limit.quota,
                tier: outcome.identity.as_ref().and_then(|identity| identity.tier.clone()),
                is_shadow: limit.is_shadow,
                holds: limit.price.is_some() || limit.quota.is_concurrent(),
                callers: HashMap::default(),
            });
            self.groups.len() - 1
        });
        self.groups[index].callers.entry(limit.key).or_insert_with(|| Caller {
            values: limit.values.as_str().into(),
            requests: 0,
            denied: 0,
            demand: Demand::new(&limit.quota),
        })
    }

    /// Whether any limit counts by the client's address.
    pub(super) fn counts_addresses(&self) -> bool {
        let mut callers = self.groups.iter().flat_map(|group| group.callers.values());
        callers.any(|caller| caller.values.contains("ip=") || caller.values.contains("=ip:"))
    }

    /// The limits that have counted a request, with their quotas.
    pub(super) fn quotas(&self) -> BTreeMap<&str, &Quota> {
        self.groups.iter().map(|group| (&*group.name, &group.quota)).collect()
    }

    pub(super) fn reports(&self, top: usize) -> Vec<LimitReport> {
        let mut all: Vec<_> = self.groups.iter().map(|group| group.report(top)).collect();
        all.sort_by(|one, other| (&one.limit, &one.quota_of).cmp(&(&other.limit, &other.quota_of)));
        all
    }

    pub(super) fn unevaluated(&self) -> Vec<UnevaluatedReport> {
        let report =
            |((limit, missing), &[left_out, as_logged]): (&(Arc<str>, &str), &[u64; 2])| {
                UnevaluatedReport {
                    limit: limit.to_string(),
                    missing: (*missing).to_owned(),
                    left_out,
                    as_logged,
                }
            };
        self.unevaluated.iter().map(report).collect()
    }
}

impl Group {
    fn report(&self, top: usize) -> LimitReport {
        let mut callers: Vec<_> = self.callers.values().collect();
        // The value that at most one in `one_in` callers exceeds.
        let rank = |one_in: usize, value: fn(&Demand) -> u64| {
            let mut values: Vec<_> = callers.iter().map(|it| Reverse(value(&it.demand))).collect();
            let index = values.len() / one_in;
            values.select_nth_unstable(index).1.0
        };
        let peak = |one_in| rank(one_in, |demand| demand.peak);
        let needed = |one_in| possible(rank(one_in, |demand| demand.needed));
        let is_own = self.source == QuotaSource::CLIENT;
        let mut report = LimitReport {
            limit: self.name.to_string(),
            quota_of: match &self.tier {
                _ if is_own => Some(OWN_QUOTAS.to_owned()),
                Some(tier) if self.source != QuotaSource::LIMIT => Some(format!("tier {tier}")),
                _ => None,
            },
            number: (!is_own && !self.quota.is_unlimited()).then_some(self.quota.limit),
            unit: unit(&self.quota),
            shadow: self.is_shadow,
            moves_burst: self.quota.algorithm.burst() == Some(self.quota.limit),
            requests: callers.iter().map(|caller| caller.requests).sum(),
            denied: callers.iter().map(|caller| caller.denied).sum(),
            callers: callers.len() as u64,
            denied_callers: callers.iter().filter(|caller| caller.denied > 0).count() as u64,
            peaks: Peaks { median: peak(2), p99: peak(100), max: peak(usize::MAX) },
            needed: Needed {
                deny_1_percent: needed(100),
                deny_1_permille: needed(1_000),
                deny_none: needed(usize::MAX),
            },
            top: Vec::new(),
        };
        callers.sort_unstable_by_key(|it| (Reverse((it.denied, it.demand.peak)), &it.values));
        report.top.extend(callers.into_iter().take(top).map(|caller| CallerReport {
            caller: caller.values.to_string(),
            requests: caller.requests,
            denied: caller.denied,
            peak: caller.demand.peak,
            needed: possible(caller.demand.needed),
        }));
        report
    }
}

/// What a request would spend of a limit in the end, if it were allowed.
fn final_cost(limit: &CountedLimit, request: &Request, outcome: &Outcome) -> u64 {
    let Some((hold, estimate)) = limit.price.as_deref() else {
        let is_refunded =
            limit.quota.bills(false) && !request.upstream.to_summary().reached_upstream;
        return if is_refunded { 0 } else { limit.cost };
    };
    let computed = || Some(hold.cost.as_ref()?.settle(estimate, &request.upstream.to_summary()).0);
    LoggedCosts::new(request, outcome).find(&estimate.limit).or_else(computed).unwrap_or(limit.cost)
}

fn possible(needed: u64) -> Option<u64> {
    (needed <= HITS_MAX).then_some(needed)
}

fn unit(quota: &Quota) -> String {
    match quota.window.name() {
        _ if quota.is_concurrent() => "in flight".to_owned(),
        _ if quota.window.is_endless() => "credits".to_owned(),
        Some(name) => format!("per {name}"),
        None => format!("per {}", HumanDuration(Duration::from_nanos(quota.window.nanos()))),
    }
}
