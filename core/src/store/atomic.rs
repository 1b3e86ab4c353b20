//! Atomic charges and holds across shards: all limits of a request, or none.
//!
//! The caller provides exclusive access to the shards.

use smallvec::SmallVec;

use super::charge_request::ChargeRequest;
use super::savepoint::Savepoint;
use super::shard::{Shard, StoreFullError};
use crate::bucket::Outcome;
use crate::key::{HoldKey, Key};
use crate::operands::{ChargeOp, HoldOp, all_allow};
use crate::time::Now;

/// Something for each charge of a request; most have so few that this allocates nothing.
type PerCharge<T> = SmallVec<T, 4>;

/// Exclusive access to the shards of a request's keys.
pub trait Shards {
    /// The shard of `key`; `None` if it is not among them, which is a defect and counts as full.
    fn shard(&mut self, key: Key) -> Option<&mut Shard>;
}

/// A ledger of one shard.
impl Shards for Shard {
    fn shard(&mut self, _: Key) -> Option<&mut Shard> {
        Some(self)
    }
}

/// Applies all charges, and rolls back the admitted ones unless `passes` accepts the outcomes.
/// Rolled-back charges report the state without them. The effects of a refusal, such as a penalty,
/// stay, unless the bucket refused only because of an earlier charge of the same request.
///
/// # Errors
/// [`StoreFullError`] if there is no room for one of them; nothing was charged then.
pub fn charge_all_or_none<'a, A>(
    shards: &mut impl Shards,
    charges: &'a [A],
    now: Now,
    passes: impl FnOnce(&[Outcome]) -> bool,
) -> Result<Vec<Outcome>, StoreFullError>
where
    &'a A: Into<ChargeRequest<'a>>,
{
    let pinned: PerCharge<_> = requests(charges).map(|request| request.key).collect();
    let mut saved = PerCharge::with_capacity(charges.len());
    let mut outcomes = Vec::with_capacity(charges.len());
    for request in requests(charges) {
        let charged = shards.shard(request.key).ok_or(StoreFullError).and_then(|shard| {
            let before = shard.save(request.key);
            Ok((before, shard.charge(request, &pinned, now)?))
        });
        match charged {
            Ok((before, outcome)) => {
                saved.push(before);
                outcomes.push(outcome);
            }
            Err(refused) => {
                restore(shards, saved);
                return Err(refused);
            }
        }
    }
    if passes(&outcomes) {
        return Ok(outcomes);
    }
    // Hits that may overdraw are for work that is already done.
    let admitted = outcomes
        .iter()
        .zip(requests(charges))
        .map(|(outcome, request)| request.quota.is_rolled_back(outcome.over));
    let to_restore = saved.into_iter().zip(admitted).filter(|(_, admitted)| *admitted);
    restore(shards, to_restore.map(|(saved, _)| saved));
    refresh_outcomes(shards, charges, &mut outcomes, now)?;
    Ok(outcomes)
}

/// Holds all requested hits for reservation `id`, and releases them again unless `passes` accepts
/// the outcomes. A limit that is over holds nothing, even if the request passes. The effects of a
/// refusal, such as a penalty, stay.
///
/// # Errors
/// [`StoreFullError`] if there is no room to store a refusal; nothing is held then.
pub fn hold_all_or_none<'a, A>(
    shards: &mut impl Shards,
    charges: &'a [A],
    hold: HoldKey,
    now: Now,
    passes: impl FnOnce(&[Outcome]) -> bool,
) -> Result<Vec<Outcome>, StoreFullError>
where
    &'a A: Into<ChargeRequest<'a>>,
{
    let pinned: PerCharge<_> = requests(charges).map(|request| request.key).collect();
    let mut outcomes = Vec::with_capacity(charges.len());
    for request in requests(charges) {
        let shard = shards.shard(request.key).ok_or(StoreFullError);
        match shard.and_then(|shard| shard.hold(request, hold, &pinned, now)) {
            Ok(outcome) => outcomes.push(outcome),
            Err(refused) => {
                release_holds(shards, pinned.iter().copied(), hold);
                return Err(refused);
            }
        }
    }
    if passes(&outcomes) {
        return Ok(outcomes);
    }
    release_holds(shards, pinned.iter().copied(), hold);
    refresh_outcomes(shards, charges, &mut outcomes, now)?;
    Ok(outcomes)
}

/// Takes all holds and applies all charges, or none of either if an enforced limit is over.
/// Returns the outcomes of the holds and then of the charges, and whether the request passed.
///
/// # Errors
/// [`StoreFullError`]; nothing is held or charged then.
pub(crate) fn admit_all_or_none(
    shards: &mut impl Shards,
    holds: &[HoldOp],
    charges: &[ChargeOp],
    hold: HoldKey,
    now: Now,
) -> Result<(Vec<Outcome>, bool), StoreFullError> {
    let mut outcomes = hold_all_or_none(shards, holds, hold, now, |it| all_allow(holds, it))?;
    let is_held = all_allow(holds, &outcomes);
    if charges.is_empty() {
        return Ok((outcomes, is_held));
    }
    let passes = |outcomes: &[Outcome]| is_held && all_allow(charges, outcomes);
    let charged = charge_all_or_none(shards, charges, now, passes);
    let is_admitted = charged.as_deref().is_ok_and(passes);
    if is_held && !is_admitted {
        release_holds(shards, holds.iter().map(|hold| hold.op.key), hold);
        refresh_outcomes(shards, holds, &mut outcomes, now)?;
    }
    outcomes.extend(charged?);
    Ok((outcomes, is_admitted))
}

/// Updates the outcomes of rolled-back charges to the state without them.
fn refresh_outcomes<'a, A>(
    shards: &mut impl Shards,
    charges: &'a [A],
    outcomes: &mut [Outcome],
    now: Now,
) -> Result<(), StoreFullError>
where
    &'a A: Into<ChargeRequest<'a>>,
{
    for (outcome, request) in outcomes.iter_mut().zip(requests(charges)) {
        if outcome.over {
            continue;
        }
        let shard = shards.shard(request.key).ok_or(StoreFullError)?;
        let peek = shard.peek(request.key, request.quota, now);
        *outcome = Outcome { over: false, retry_after: None, ..peek };
    }
    Ok(())
}

fn requests<'a, A>(
    charges: &'a [A],
) -> impl DoubleEndedIterator<Item = ChargeRequest<'a>> + ExactSizeIterator
where
    &'a A: Into<ChargeRequest<'a>>,
{
    charges.iter().map(Into::into)
}

/// Rolls back in reverse order, so that a bucket charged twice gets its original state.
pub(super) fn restore(
    shards: &mut impl Shards,
    saved: impl IntoIterator<Item = Savepoint, IntoIter: DoubleEndedIterator>,
) {
    for saved in saved.into_iter().rev() {
        if let Some(shard) = shards.shard(saved.key()) {
            shard.restore(saved);
        }
    }
}

/// Releases what a reservation holds of these keys.
pub(crate) fn release_holds(
    shards: &mut impl Shards,
    keys: impl IntoIterator<Item = Key>,
    hold: HoldKey,
) {
    for key in keys {
        if let Some(shard) = shards.shard(key) {
            shard.remove_hold(key, hold);
        }
    }
}

#[cfg(test)]
#[path = "atomic_tests.rs"]
mod tests;
