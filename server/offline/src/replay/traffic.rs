//! Counts requests by time, route, reason and network.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use foldhash::HashMap;
use ipnet::IpNet;
use tollgate_core::text::counted;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::report::{RouteReport, Timeline};
use crate::evaluator::Outcome;

/// Intervals of a timeline.
const INTERVALS_MAX: u64 = 240;

/// Their lengths in seconds, each a multiple of the one before. Longer ones double.
const STEPS: [u64; 10] = [1, 5, 15, 60, 300, 900, 3_600, 10_800, 21_600, 86_400];

/// In a shorter log, one visitor easily has half of the requests.
const REQUESTS_FOR_WARNING: u64 = 100;

#[derive(Default)]
pub(super) struct TrafficTally {
    pub(super) requests: u64,
    pub(super) reasons: BTreeMap<&'static str, u64>,
    pub(super) timeline: Timeline,
    /// Each route's report, its latest minute, and the requests in that.
    routes: HashMap<Arc<str>, (RouteReport, u64, u64)>,
    addresses: HashMap<IpAddr, u64>,
}

impl TrafficTally {
    pub(super) fn add(&mut self, now: Wall, outcome: &Outcome, address: Option<IpAddr>) {
        let (second, is_denied) = (now.as_nanos() / NANOS_PER_SECOND, !outcome.is_allowed);
        self.requests += 1;
        if is_denied {
            *self.reasons.entry(outcome.reason).or_default() += 1;
        }
        self.timeline.add(second, is_denied);
        if let Some(address) = address {
            *self.addresses.entry(address).or_default() += 1;
        }
        let Some(route) = &outcome.route else { return };
        let (report, minute, requests) = self.routes.entry(Arc::clone(route)).or_default();
        if std::mem::replace(minute, second / 60) != second / 60 {
            *requests = 0;
        }
        *requests += 1;
        report.requests += 1;
        report.denied += u64::from(is_denied);
        report.peak_per_minute = report.peak_per_minute.max(*requests);
    }

    /// The busiest first.
    pub(super) fn routes(&self) -> Vec<RouteReport> {
        let named =
            self.routes.iter().map(|(id, (it, ..))| RouteReport { route: id.to_string(), ..*it });
        let mut all: Vec<_> = named.collect();
        all.sort_by(|one, other| (other.requests, &one.route).cmp(&(one.requests, &other.route)));
        all
    }

    /// A warning if most requests come from one network, as those of a CDN or a load balancer do.
    pub(super) fn proxy_warning(&self) -> Option<String> {
        let mut networks = BTreeMap::<IpNet, (u64, u64, IpAddr)>::new();
        for (&address, requests) in &self.addresses {
            let network =
                IpNet::new(address, if address.is_ipv4() { 16 } else { 32 }).ok()?.trunc();
            let (sum, members, _) = networks.entry(network).or_insert((0, 0, address));
            *sum += requests;
            *members += 1;
        }
        let (network, (requests, members, any)) =
            networks.into_iter().max_by_key(|(_, it)| it.0)?;
        if self.requests < REQUESTS_FOR_WARNING || requests * 2 < self.requests {
            return None;
        }
        let origin = match members {
            1 => any.to_string(),
            _ => format!("{} in {network}", counted(members, "IP")),
        };
        Some(format!(
            "{}% of the requests come from {origin}, which may be a proxy or a CDN; a limit by \
             address would then count its visitors together; log their own addresses, or log \
             X-Forwarded-For and set `trusted_proxies` and `client_address_from`",
            requests * 100 / self.requests
        ))
    }
}

impl Timeline {
    fn add(&mut self, second: u64, is_denied: bool) {
        if self.step_seconds == 0 {
            (self.start, self.step_seconds) = (second, 1);
        }
        while second.saturating_sub(self.start) / self.step_seconds >= INTERVALS_MAX {
            self.widen();
        }
        self.count(second, if is_denied { [0, 1] } else { [1, 0] });
    }

    fn widen(&mut self) {
        let step = self.step_seconds;
        let step_seconds = STEPS.into_iter().find(|it| *it > step).unwrap_or(step * 2);
        let start = self.start - self.start % step_seconds;
        let narrow = std::mem::replace(self, Self { start, step_seconds, ..Self::default() });
        for (index, (allowed, denied)) in (0..).zip(narrow.allowed.into_iter().zip(narrow.denied)) {
            self.count(narrow.start + index * step, [allowed, denied]);
        }
    }

    fn count(&mut self, second: u64, [allowed, denied]: [u64; 2]) {
        let index = (second.saturating_sub(self.start) / self.step_seconds) as usize;
        if index >= self.allowed.len() {
            self.allowed.resize(index + 1, 0);
            self.denied.resize(index + 1, 0);
        }
        self.allowed[index] += allowed;
        self.denied[index] += denied;
    }
}
