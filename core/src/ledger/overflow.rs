//! Lets the first limit of a [pair](Overflow) pay all of a cost that it has room for.
//!
//! An estimate is no price, and another group may still deny a request that holds its fixed cost.
//! So a hold must not move another request's cost to the second limit. It moves there itself.

use super::admission::{estimate, final_cost};
use super::indirect::Counter;
use super::{LedgerState, inspect};
use crate::command::{ChargeOp, FinalCost};
use crate::descriptor::Charge;
use crate::key::{HoldKey, Key, ReservationId};
use crate::limit::{Overflow, Quota};
use crate::reservation::{Reservation, ReservationKind};
use crate::store::{Cost, Part, Shards};
use crate::time::Now;

/// A cost that is about to be charged to a pair.
struct Claim<'a> {
    keys: [Key; 2],
    /// The quota of the first limit.
    quota: &'a Quota,
    cost: u64,
    /// The hits of the first limit that the same request holds.
    own: u64,
    /// The most hits that may move to the second limit.
    moved_max: u64,
}

/// Whether a reservation has a pair.
#[inline]
pub(super) fn has_pair(parts: &[Part]) -> bool {
    parts.iter().any(|part| part.quota.overflow.is_paired())
}

/// Makes room for the known costs of a request, as far as the second limits can take the holds.
#[inline]
pub(super) fn make_way(state: &mut impl LedgerState, charges: &[impl AsRef<ChargeOp>]) {
    for [first, second] in charges.array_windows() {
        if let (Overflow::First, Charge::Hits(cost)) =
            (first.as_ref().quota.overflow, first.as_ref().charge)
        {
            let (first, second, now) = (first.as_ref(), second.as_ref(), state.now());
            let room = state
                .read(second.key, |it| Counter::new(it, second.key, &second.quota, now).room());
            let (keys, moved_max) = ([first.key, second.key], room.unwrap_or(0));
            give_way(state, &Claim { keys, quota: &first.quota, cost, own: 0, moved_max });
        }
    }
}

/// Makes each pair of an admission hold exactly its final cost, and returns `costs` with those of
/// the single limits. The admission must not be in the table.
#[cold]
pub(super) fn divide(
    state: &mut impl LedgerState,
    admission: &mut Reservation,
    costs: &[FinalCost],
) -> Vec<FinalCost> {
    follow_upgrades(state, admission);
    let (hold, now, mut divided) = (admission.hold_key(), state.now(), Vec::new());
    for at in pairs(&admission.parts) {
        let Some([first, second]) = admission.parts.get_mut(at..at + 2) else { continue };
        let (cost, is_estimated) = pair_cost(first, second, costs);
        let (keys, own) = ([first.key, second.key], estimate(first));
        give_way(state, &Claim { keys, quota: &first.quota, cost, own, moved_max: u64::MAX });
        let mut shards = state.lock(keys);
        set_hold(&mut shards, first, hold, 0);
        let taken = cost.min(room(&mut shards, first, now));
        set_hold(&mut shards, first, hold, taken);
        set_hold(&mut shards, second, hold, cost - taken);
        divided.extend(single_costs([first, second], [taken, cost - taken], is_estimated));
    }
    divided.extend_from_slice(costs);
    divided
}

/// Divides the fixed costs again that a reservation holds of pairs, and returns its parts.
#[cold]
pub(super) fn divide_held(state: &mut impl LedgerState, id: ReservationId) -> Vec<Part> {
    let Some(mut held) = state.reservations().0.take(id) else { return Vec::new() };
    divide(state, &mut held, &[]);
    let parts = held.parts.clone();
    state.reservations().0.insert(held);
    parts
}

/// Gives a first limit the higher quota under which later requests have spent the hits that this
/// admission held. Otherwise an upgrade would move a running request's cost to the second limit.
#[cold]
fn follow_upgrades(state: &impl LedgerState, admission: &mut Reservation) {
    let now = state.now();
    for part in admission.parts.iter_mut().filter(|it| it.quota.overflow == Overflow::First) {
        let (quota, held) = (part.quota, estimate(part));
        let (bucket, _) = inspect(state, part.key, &quota);
        let Some(account) = bucket.account().filter(|it| now.epoch < it.window.ends) else {
            continue;
        };
        let is_passed = account.used().saturating_add(held) > account.quota_for(quota.limit);
        if held > 0 && is_passed && account.hits > 0 {
            part.quota = match account.limit {
                Some(limit) => Quota { limit: limit.max(quota.limit), ..quota },
                None => quota.unlimited(),
            };
        }
    }
}

/// Makes room for what the costs of a lapsed admission add to its estimates.
#[cold]
pub(super) fn make_way_for_lapsed(
    state: &mut impl LedgerState,
    admission: &Reservation,
    costs: &[FinalCost],
) {
    for at in pairs(&admission.parts) {
        let Some([first, second]) = admission.parts.get(at..at + 2) else { continue };
        let spent = spent(admission, first).saturating_add(spent(admission, second));
        let (keys, cost) =
            ([first.key, second.key], pair_cost(first, second, costs).0.saturating_sub(spent));
        give_way(state, &Claim { keys, quota: &first.quota, cost, own: 0, moved_max: u64::MAX });
    }
}

/// Like [`divide`], for a lapsed admission. A cost below the estimate returns to the second limit first.
#[cold]
pub(super) fn divide_lapsed(
    shards: &mut impl Shards,
    admission: &Reservation,
    costs: &[FinalCost],
    now: Now,
) -> Vec<FinalCost> {
    let mut divided = Vec::new();
    for at in pairs(&admission.parts) {
        let Some([first, second]) = admission.parts.get(at..at + 2) else { continue };
        let (cost, is_estimated) = pair_cost(first, second, costs);
        let [one, other] = [first, second].map(|part| spent(admission, part));
        let missing = cost.saturating_sub(one.saturating_add(other));
        let taken = cost.min(one) + missing.min(room(shards, first, now));
        divided.extend(single_costs([first, second], [taken, cost - taken], is_estimated));
    }
    divided.extend_from_slice(costs);
    divided
}

/// The positions of the first parts of all pairs.
fn pairs(parts: &[Part]) -> Vec<usize> {
    let roles =
        parts.array_windows().map(|[one, other]| (one.quota.overflow, other.quota.overflow));
    let pairs =
        roles.enumerate().filter(|(_, roles)| *roles == (Overflow::First, Overflow::Second));
    pairs.map(|(at, _)| at).collect()
}

/// The hits that the expiry of a lapsed admission has charged one part.
const fn spent(admission: &Reservation, part: &Part) -> u64 {
    match admission.kind {
        ReservationKind::Lapsed { charged_at: Some(_) } => estimate(part),
        _ => 0,
    }
}

/// The holder reports the cost of a pair under the name of its first limit.
fn pair_cost(first: &Part, second: &Part, costs: &[FinalCost]) -> (u64, bool) {
    let is_reported = costs.iter().any(|cost| Some(&cost.limit) == first.name.as_ref());
    let (hits, is_estimated) = final_cost(first, Some(costs));
    (if is_reported { hits } else { hits.saturating_add(estimate(second)) }, is_estimated)
}

fn single_costs(parts: [&Part; 2], hits: [u64; 2], is_estimated: bool) -> Vec<FinalCost> {
    let cost = |(part, hits): (&Part, _)| {
        Some(FinalCost { limit: part.name.clone()?, hits, is_estimated })
    };
    parts.into_iter().zip(hits).filter_map(cost).collect()
}

/// Moves the holds of other requests to the second limit, until the first has room for the claim.
#[cold]
fn give_way(state: &mut impl LedgerState, claim: &Claim<'_>) {
    let (key, now) = (claim.keys[0], state.now());
    let found = state.read(key, |shard| {
        let counter = Counter::new(shard, key, claim.quota, now);
        let (room, others) =
            (counter.room_without_holds(), counter.held().saturating_sub(claim.own));
        let lacking = others.saturating_sub(room - claim.cost.min(room)).min(claim.moved_max);
        let is_needed = lacking > 0 && claim.cost.min(room) > 0;
        is_needed.then(|| (lacking, Vec::from_iter(shard.holders(key, now))))
    });
    let Some((mut lacking, holders)) = found.flatten() else { return };
    for id in holders {
        let (open, _) = state.reservations();
        let Some(other) = open.get(id) else { continue };
        let is_same = |at: &usize| [*at, at + 1].map(|at| other.parts[at].key) == claim.keys;
        let Some(at) = pairs(&other.parts).into_iter().find(is_same) else { continue };
        let Some(mut other) = open.take(id) else { continue };
        let hold = other.hold_key();
        if let Some([first, second]) = other.parts.get_mut(at..at + 2) {
            let (moved, mut shards) = (lacking.min(estimate(first)), state.lock(claim.keys));
            set_hold(&mut shards, first, hold, estimate(first) - moved);
            set_hold(&mut shards, second, hold, estimate(second).saturating_add(moved));
            lacking -= moved;
        }
        state.reservations().0.insert(other);
        if lacking == 0 {
            break;
        }
    }
}

fn room(shards: &mut impl Shards, part: &Part, now: Now) -> u64 {
    shards.shard(part.key).map_or(0, |shard| Counter::new(shard, part.key, &part.quota, now).room())
}

fn set_hold(shards: &mut impl Shards, part: &mut Part, hold: HoldKey, hits: u64) {
    (part.cost, part.is_held) = (Cost::Fixed(hits), hits > 0);
    if let Some(shard) = shards.shard(part.key) {
        shard.remove_hold(part.key, hold);
        if hits > 0 {
            shard.restore_hold(part.key, hold, hits);
        }
    }
}
