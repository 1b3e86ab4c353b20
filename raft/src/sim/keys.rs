//! The limits that a run's calls use: every algorithm, hot and cold, in every group.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::command::{ChargeOp, HashSlot, HoldOp};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Algorithm, Penalty, Quota, Storage, Window};

use super::rng::SimRng;

/// The window of a budget. No run is long enough to refill one hit of it.
pub(super) const YEAR_MILLIS: u64 = 365 * 86_400_000;

/// The operations that a bucket gets, so that invariants know what to expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    /// Nothing but hits.
    Hits,
    /// Hits, refunds and occasional resets.
    Refunds,
    /// Hits of requests that meet several limits.
    Plans,
    /// Reservations.
    Holds,
    /// Slots or estimates of admissions.
    Admissions,
    /// Hits of an edge's decisions, which never expire.
    Decisions,
}

/// A limit for a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct SimLimit {
    pub(super) key: Key,
    pub(super) slot: HashSlot,
    pub(super) quota: Quota,
    pub(super) usage: Usage,
    /// Maximum hits per call.
    pub(super) hits_max: u64,
}

/// A charge's unique tag within a run, carried in its text.
pub(super) fn charge_tag(op: usize, position: usize) -> Box<str> {
    format!("{op}.{position}").into()
}

impl SimLimit {
    pub(super) fn name(&self) -> Arc<str> {
        self.key.low().to_string().into()
    }

    pub(super) fn charging(&self, charge: Charge, text: Box<str>) -> ChargeOp {
        ChargeOp {
            key: self.key,
            slot: self.slot,
            quota: self.quota,
            charge,
            domain: DomainTag(1),
            text,
            shadow: false,
            quota_mode: false,
            tier: None,
            thresholds: None,
        }
    }

    pub(super) fn holding(&self, hits: u64, text: Box<str>) -> HoldOp {
        let charging = self.charging(Charge::Hits(hits), text);
        HoldOp { op: charging, is_fixed: false, name: None }
    }
}

/// A bucket of its own, by a number.
pub(super) fn sim_limit(
    number: u64,
    slot: u16,
    quota: Quota,
    usage: Usage,
    hits_max: u64,
) -> SimLimit {
    let key = Key::from_halves(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number);
    SimLimit { key, slot: HashSlot(slot), quota, usage, hits_max }
}

pub(super) fn quota(limit: u64, millis: u64, algorithm: Algorithm) -> Quota {
    let window = Window::from_duration(Duration::from_millis(millis)).unwrap();
    Quota { algorithm, counts_refused: false, ..Quota::per_window(limit, window) }
}

/// The limits of a run, in these many groups.
pub(super) fn limits(rng: &mut SimRng, groups: u16) -> Vec<SimLimit> {
    let mut all = Vec::new();
    let mut add = |slot: u16, quota, usage, hits_max| {
        all.push(sim_limit(all.len() as u64 + 1, slot, quota, usage, hits_max));
    };
    for usage in [Usage::Hits, Usage::Refunds, Usage::Plans, Usage::Holds] {
        for slot in 0..groups {
            let limit = rng.between(5, 25);
            let millis = rng.between(300, 2_000);
            let burst = rng.between(2, 12);
            add(slot, quota(limit, millis, Algorithm::SlidingWindow), usage, 3);
            add(slot, quota(limit, millis, Algorithm::FixedWindow), usage, 3);
            add(slot, quota(limit, millis, Algorithm::TokenBucket { burst }), usage, 2);
        }
    }
    // Beyond 128 hits a sliding window counts in parts.
    add(0, quota(400, 1_000, Algorithm::SlidingWindow), Usage::Hits, 40);
    let refused = Quota { counts_refused: true, ..quota(6, 700, Algorithm::FixedWindow) };
    add(0, refused, Usage::Hits, 2);
    let penalty = Some(Penalty::back_off(Duration::from_secs(2)));
    let penalised = Quota { penalty, ..quota(4, 500, Algorithm::SlidingWindow) };
    add(groups - 1, penalised, Usage::Hits, 1);
    for cold in 0..12 {
        let usage = if cold % 2 == 0 { Usage::Hits } else { Usage::Plans };
        add(cold % groups, quota(3, 4_000, Algorithm::FixedWindow), usage, 1);
    }
    for slot in 0..groups {
        add(slot, Quota::concurrent(rng.between(2, 4)), Usage::Admissions, 1);
        add(slot, Quota::concurrent(rng.between(4, 12)), Usage::Admissions, 2);
        let (burst, scale) = (rng.between(15, 100), *rng.pick(&[1, 1 << 40]));
        let bucket = quota(burst, YEAR_MILLIS, Algorithm::TokenBucket { burst });
        add(slot, bucket, Usage::Admissions, 5);
        for algorithm in [Algorithm::FixedWindow, Algorithm::SlidingWindow] {
            let budget = quota(rng.between(15, 100) * scale, YEAR_MILLIS, algorithm);
            // The token bucket takes no late cost, like a shadow limit.
            add(slot, Quota { accepts_late_costs: true, ..budget }, Usage::Admissions, 5 * scale);
        }
        let plain = quota(1_000, YEAR_MILLIS, Algorithm::SlidingWindow);
        add(slot, plain, Usage::Decisions, 1);
        add(
            slot,
            Quota { algorithm: Algorithm::TokenBucket { burst: 1_000 }, ..plain },
            Usage::Decisions,
            1,
        );
        for limit in [burst / 4, 1_000] {
            let billed = quota(limit, YEAR_MILLIS, Algorithm::FixedWindow);
            add(
                slot,
                Quota { is_metered: true, storage: Storage::Durable, ..billed },
                Usage::Decisions,
                1,
            );
        }
    }
    all
}
