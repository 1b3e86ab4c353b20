//! Limits anonymous callers' reservations per address, so that one caller cannot take all capacity
//! and none has to authenticate.
//!
//! A node counts the reservations made or extended through it. On a replicated ledger another node
//! may have settled one since, so the counts are reconciled with the ledger before a refusal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_config::OriginBounds;
use tollgate_core::descriptor::Request;
use tollgate_core::key::ReservationId;
use tollgate_core::replica::Selection;
use tollgate_core::reservation::PARTS_MEAN_MAX;
use tollgate_core::time::Monotonic;
use tollgate_runtime::log_throttle::LogThrottle;

use super::{ReserveError, ReserveResult};
use crate::events::{self, log};
use crate::ledger::Ledger;
use crate::origin::Origin;

/// The duration that weighs as one reservation. A longer one weighs more, because it holds its hits
/// longer.
const WEIGHT_UNIT: Duration = Duration::from_secs(600);

/// Minimum interval between reconciliations, because a refused caller can retry immediately.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);

/// A reservation this recent may not have reached this node's replica.
const REPLICATION_LAG: Duration = Duration::from_secs(10);

/// Reservations of callers without credentials.
#[derive(Debug)]
pub(super) struct OriginLimiter {
    bounds: OriginBounds,
    /// Reservations that may be open in all.
    max: usize,
    admissions: Mutex<Admissions>,
    refusal_log: LogThrottle,
}

/// Reservations and their origins, by admission number.
#[derive(Debug, Default)]
struct Admissions {
    open: BTreeMap<u64, Admission>,
    by_id: BTreeMap<ReservationId, u64>,
    by_expiry: BTreeSet<(Monotonic, u64)>,
    /// Total weight per address.
    sums: BTreeMap<Origin, usize>,
    last_number: u64,
    /// The time of the last comparison with the ledger.
    reconciled_at: Option<Monotonic>,
}

#[derive(Debug)]
struct Admission {
    origin: Origin,
    descriptors: usize,
    weight: usize,
    at: Monotonic,
    expires_at: Monotonic,
    /// `None` while the outcome is unknown.
    id: Option<ReservationId>,
}

/// A reservation's weight, by descriptor count and duration.
fn weight(descriptors: usize, hold_for: Duration) -> usize {
    let times = hold_for.as_nanos().div_ceil(WEIGHT_UNIT.as_nanos());
    let times = usize::try_from(times).unwrap_or(usize::MAX).max(1);
    descriptors.div_ceil(PARTS_MEAN_MAX).max(1).saturating_mul(times)
}

impl OriginLimiter {
    /// An empty limiter with the given total capacity.
    pub(super) fn new(max: usize, bounds: OriginBounds) -> Self {
        Self { bounds, max, admissions: Mutex::default(), refusal_log: LogThrottle::default() }
    }

    /// Runs `reserve` with the time that `origin` may hold hits for, if the address has capacity.
    pub(super) async fn limit<'a, F: Future<Output = Result<ReserveResult<'a>, ReserveError>>>(
        &self,
        ledger: &Ledger,
        origin: Origin,
        request: &Request<'_>,
        hold_for: Duration,
        reserve: impl FnOnce(Duration) -> F,
    ) -> F::Output {
        let hold_for = hold_for.min(self.bounds.hold_max);
        if self.max == 0 {
            return reserve(hold_for).await;
        }
        let number = self.admit(ledger, origin, None, request.descriptors.len(), hold_for).await?;
        // If the caller stops waiting, it counts until expiry, because it may still be made.
        let reserved = reserve(hold_for).await;
        match &reserved {
            Ok(ReserveResult { id: Some(id), .. }) => self.admissions.lock().set_id(number, *id),
            Err(ReserveError::Unavailable(error)) if error.may_be_executed() => {}
            Ok(_) | Err(_) => self.admissions.lock().remove(number),
        }
        reserved
    }

    /// Counts a reservation for longer, and returns the time that it may be extended by.
    pub(super) async fn extend(
        &self,
        ledger: &Ledger,
        origin: Origin,
        id: ReservationId,
        descriptors_max: usize,
        hold_for: Duration,
    ) -> Result<Duration, ReserveError> {
        let hold_for = hold_for.min(self.bounds.hold_max);
        if self.max > 0 {
            self.admit(ledger, origin, Some(id), descriptors_max, hold_for).await?;
        }
        Ok(hold_for)
    }

    async fn admit(
        &self,
        ledger: &Ledger,
        origin: Origin,
        id: Option<ReservationId>,
        descriptors: usize,
        hold_for: Duration,
    ) -> Result<u64, ReserveError> {
        let now = ledger.clock.monotonic();
        let mut admitted = self.try_admit(now, origin, id, descriptors, hold_for);
        // On a local ledger, settled reservations are removed immediately.
        let is_due = || ledger.is_replicated() && self.admissions.lock().is_reconcile_due(now);
        if admitted.is_err()
            && is_due()
            && let Ok(view) = Box::pin(ledger.read(Selection::Reservations)).await
        {
            let mut open = Vec::new();
            view.visit_reservations(|one| open.push(one.reservation.id));
            open.sort_unstable();
            self.admissions.lock().retain(&open, now);
            admitted = self.try_admit(now, origin, id, descriptors, hold_for);
        }
        admitted.map_err(|(origin, error)| {
            if let Some(number) = self.refusal_log.count() {
                log!(events::ANONYMOUS_RESERVATION_REFUSED, %origin, number, "{error}");
            }
            error
        })
    }

    /// A reservation that is counted already keeps its address and its number of descriptors.
    fn try_admit(
        &self,
        now: Monotonic,
        origin: Origin,
        id: Option<ReservationId>,
        descriptors: usize,
        hold_for: Duration,
    ) -> Result<u64, (Origin, ReserveError)> {
        let mut admissions = self.admissions.lock();
        admissions.sweep(now);
        let known = id.and_then(|id| admissions.find(id));
        let (origin, descriptors) =
            known.map_or((origin, descriptors), |known| (known.origin, known.descriptors));
        let (weight, expires_at) = (weight(descriptors, hold_for), now.plus(hold_for));
        let admission = Admission { origin, descriptors, weight, at: now, expires_at, id };
        self.check_capacity(&admissions, &admission).map_err(|error| (origin, error))?;
        Ok(admissions.insert(admission))
    }

    pub(super) fn origin_of(&self, id: ReservationId) -> Option<Origin> {
        Some(self.admissions.lock().find(id)?.origin)
    }

    /// Counts a reservation no more.
    pub(super) fn forget(&self, id: ReservationId) {
        let mut admissions = self.admissions.lock();
        if let Some(number) = admissions.by_id.get(&id).copied() {
            admissions.remove(number);
        }
    }

    fn check_capacity(
        &self,
        admissions: &Admissions,
        admission: &Admission,
    ) -> Result<(), ReserveError> {
        let known = admission.id.and_then(|id| admissions.find(id));
        if known.is_none() && admissions.open.len() >= self.max {
            return Err(ReserveError::Full);
        }
        let max = self.max.saturating_mul(self.bounds.percent.into()).div_ceil(100);
        let sum = admissions.sums.get(&admission.origin).copied().unwrap_or(0);
        let sum = sum.saturating_sub(known.map_or(0, |known| known.weight));
        // The first one always fits, whatever its weight.
        let fits = sum == 0 || sum.saturating_add(admission.weight) <= max;
        if fits || self.bounds.percent >= 100 { Ok(()) } else { Err(ReserveError::OriginFull) }
    }
}

impl Admissions {
    fn find(&self, id: ReservationId) -> Option<&Admission> {
        self.open.get(self.by_id.get(&id)?)
    }

    /// Replaces an admission of the same reservation, which never gets shorter.
    fn insert(&mut self, mut admission: Admission) -> u64 {
        self.last_number += 1;
        if let Some(id) = admission.id {
            if let Some(&number) = self.by_id.get(&id)
                && let Some(known) = self.open.get(&number)
            {
                admission.weight = admission.weight.max(known.weight);
                admission.expires_at = admission.expires_at.max(known.expires_at);
                self.remove(number);
            }
            self.by_id.insert(id, self.last_number);
        }
        *self.sums.entry(admission.origin).or_default() += admission.weight;
        self.by_expiry.insert((admission.expires_at, self.last_number));
        self.open.insert(self.last_number, admission);
        self.last_number
    }

    /// Records the id of a reservation that was made.
    fn set_id(&mut self, number: u64, id: ReservationId) {
        if self.by_id.contains_key(&id) {
            // The same call again, with the same idempotency key.
            return self.remove(number);
        }
        if let Some(admission) = self.open.get_mut(&number) {
            admission.id = Some(id);
            self.by_id.insert(id, number);
        }
    }

    fn remove(&mut self, number: u64) {
        let Some(Admission { origin, weight, expires_at, id, .. }) = self.open.remove(&number)
        else {
            return;
        };
        self.by_expiry.remove(&(expires_at, number));
        if let Some(id) = id {
            self.by_id.remove(&id);
        }
        if let Some(sum) = self.sums.get_mut(&origin) {
            *sum = sum.saturating_sub(weight);
            if *sum == 0 {
                self.sums.remove(&origin);
            }
        }
    }

    /// Removes expired entries.
    fn sweep(&mut self, now: Monotonic) {
        while let Some((expires_at, number)) = self.by_expiry.first().copied()
            && expires_at <= now
        {
            self.remove(number);
        }
    }

    fn is_reconcile_due(&mut self, now: Monotonic) -> bool {
        let is_due = self.reconciled_at.is_none_or(|at| now.since(at) >= RECONCILE_INTERVAL);
        if is_due {
            self.reconciled_at = Some(now);
        }
        is_due
    }

    /// Removes those that are not among `open`: all that this node's copy of the ledger had at
    /// `now`, sorted.
    fn retain(&mut self, open: &[ReservationId], now: Monotonic) {
        let is_replicated = |one: &Admission| one.at.plus(REPLICATION_LAG) <= now;
        let is_settled = |id| open.binary_search(&id).is_err();
        let is_gone = |one: &Admission| is_replicated(one) && one.id.is_some_and(is_settled);
        let gone = self.open.iter().filter(|(_, one)| is_gone(one)).map(|(number, _)| *number);
        for number in gone.collect::<Vec<_>>() {
            self.remove(number);
        }
    }
}

#[cfg(test)]
#[path = "origins_tests.rs"]
mod tests;
