//! Pairs the outcomes of each request under two files, and counts those that differ.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use foldhash::HashMap;

use super::report::{ChangeCounts, ChangedCaller, ChangedOutcome, Changes};
use crate::evaluator::{Outcome, Request};

/// Which file an outcome is from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Before,
    After,
}

#[derive(Default)]
pub(super) struct ChangeTally {
    /// The outcomes whose counterpart is still waiting for a slot.
    unpaired: HashMap<u64, Summary>,
    outcomes: BTreeMap<[Summary; 2], u64>,
    callers: HashMap<String, ChangeCounts>,
}

/// The parts of an outcome that are compared.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Summary {
    route: Option<Arc<str>>,
    /// The status and the reason of a denial.
    denial: Option<(u16, &'static str)>,
    limit: Option<Arc<str>>,
}

impl ChangeTally {
    pub(super) fn add(
        &mut self,
        side: Side,
        id: u64,
        request: &Request,
        outcome: &Outcome,
        address: Option<IpAddr>,
    ) {
        let own = Summary {
            route: outcome.route.clone(),
            denial: (!outcome.is_allowed).then_some((outcome.status, outcome.reason)),
            limit: outcome.exceeded().next().map(|limit| Arc::clone(&limit.name)),
        };
        let Some(other) = self.unpaired.remove(&id) else {
            self.unpaired.insert(id, own);
            return;
        };
        let [before, after] = if side == Side::After { [other, own] } else { [own, other] };
        if before == after {
            return;
        }
        let counts = self.callers.entry(caller(request, address)).or_default();
        match (before.denial, after.denial) {
            (None, Some(_)) => counts.newly_denied += 1,
            (Some(_), None) => counts.newly_allowed += 1,
            _ => counts.other += 1,
        }
        *self.outcomes.entry([before, after]).or_default() += 1;
    }

    pub(super) fn report(self, top: usize) -> Changes {
        let mut total = ChangeCounts::default();
        for counts in self.callers.values() {
            total.newly_denied += counts.newly_denied;
            total.newly_allowed += counts.newly_allowed;
            total.other += counts.other;
        }
        let mut callers =
            Vec::from_iter(self.callers.into_iter().map(|(name, it)| (Reverse(it), name)));
        callers.sort_unstable();
        let outcome = |([before, after], requests): ([Summary; 2], u64)| ChangedOutcome {
            before: before.to_string(),
            after: after.to_string(),
            requests,
        };
        let mut outcomes: Vec<_> = self.outcomes.into_iter().map(outcome).collect();
        outcomes.sort_by_key(|outcome| Reverse(outcome.requests));
        let row = |(Reverse(counts), caller)| ChangedCaller { caller, counts };
        let count = callers.len() as u64;
        Changes {
            counts: total,
            callers: count,
            outcomes,
            top: callers.into_iter().take(top).map(row).collect(),
        }
    }
}

/// `api: allowed`, `api: 429 limit login` or `404 no_route`.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(route) = &self.route {
            write!(f, "{route}: ")?;
        }
        match (self.denial, &self.limit) {
            (None, _) => f.write_str("allowed"),
            (Some((status, _)), Some(limit)) => write!(f, "{status} limit {limit}"),
            (Some((status, reason)), None) => write!(f, "{status} {reason}"),
        }
    }
}

/// The client, or else the user, or else the address.
fn caller(request: &Request, address: Option<IpAddr>) -> String {
    let identity = request.caller.as_ref();
    match (
        identity.and_then(|it| it.client.as_ref()),
        identity.and_then(|it| it.user.as_ref()),
        address,
    ) {
        (Some(client), ..) => format!("client={client}"),
        (_, Some(user), _) => format!("user={user}"),
        (.., Some(address)) => format!("ip={address}"),
        (None, None, None) => "unknown".to_owned(),
    }
}
