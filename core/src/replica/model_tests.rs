//! Checks a replica against one directly charged shard, as on a single node.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use super::*;
use crate::bucket::{Bucket, Outcome};
use crate::command::{Atomicity, Command, Reply};
use crate::descriptor::Charge;
use crate::key::{HoldKey, ReservationId};
use crate::reservation::{HOLD_MAX, HOLD_MIN};
use crate::store::{self, Part, SettleError, SettleOutcome, Shard, StoreFullError};

/// One shard, and the reservations in a map.
struct Model {
    shard: Shard,
    open: BTreeMap<ReservationId, Reservation>,
}

impl Model {
    fn new() -> Self {
        let bounds = store::ShardBounds { keys_max: BOUNDS.keys_max, bytes_max: BOUNDS.bytes_max };
        Self { shard: Shard::starting_at(at(0), bounds), open: BTreeMap::new() }
    }

    /// The expected reply; `None` if the command is not modelled.
    fn execute(&mut self, command: &Command, now: Now) -> Option<Reply> {
        let refused = |refused: StoreFullError| Reply::Failed(refused.into());
        Some(match command {
            Command::Charge { charges, atomicity } => {
                let passes = |outcomes: &[Outcome]| match atomicity {
                    Atomicity::AllOrNone(combiner) => combiner.passes(charges, outcomes),
                    Atomicity::Independent | Atomicity::All => true,
                };
                let charged = store::charge_all_or_none(&mut self.shard, charges, now, passes);
                charged.map_or_else(refused, Reply::Outcomes)
            }
            Command::Hold { id, hold_for, holds, combiner, .. } => {
                self.open.retain(|_, reservation| reservation.expiry > now.log);
                if self.open.contains_key(id) {
                    return Some(Reply::Failed(CommandError::Malformed));
                }
                let counted = self.open.values().map(Reservation::weight).sum::<usize>();
                let parts_max = BOUNDS.reservations_max * crate::reservation::PARTS_MEAN_MAX;
                if self.open.len() >= BOUNDS.reservations_max || counted + holds.len() > parts_max {
                    return Some(Reply::Failed(CommandError::ReservationsFull));
                }
                let hold =
                    HoldKey { end: now.log.plus((*hold_for).clamp(HOLD_MIN, HOLD_MAX)), id: *id };
                let passes = |outcomes: &[Outcome]| combiner.passes(holds, outcomes);
                let held =
                    store::hold_all_or_none(&mut self.shard, holds, hold, now, passes).unwrap();
                let is_held = passes(&held);
                if is_held {
                    let owned = combiner.clone();
                    let reservation = Reservation::from_holds(hold, holds, &held, owned);
                    self.open.insert(*id, reservation);
                }
                Reply::Held { id: *id, outcomes: held, is_held }
            }
            Command::Settle { id, hits, .. } => {
                let Some((parts, hold)) = self.find_open(*id, now) else {
                    return Some(Reply::Failed(CommandError::UnknownReservation));
                };
                let settled = store::settle(&mut self.shard, &parts, hold, *hits, now);
                self.close(*id, settled)
            }
            Command::Release { id } => {
                let Some((parts, hold)) = self.find_open(*id, now) else {
                    return Some(Reply::Failed(CommandError::UnknownReservation));
                };
                let released = store::release(&mut self.shard, &parts, hold, now);
                self.close(*id, released)
            }
            Command::Reset { keys, .. } => {
                let forgotten = keys.iter().map(|key| {
                    let slot = self.shard.slot(*key)?;
                    let previous = (slot.bucket.clone(), slot.text.into());
                    self.shard.reset(*key).then_some(previous)
                });
                Reply::Reset(forgotten.collect())
            }
            _ => return None,
        })
    }

    fn find_open(&self, id: ReservationId, now: Now) -> Option<(Vec<Part>, HoldKey)> {
        let found = self.open.get(&id).filter(|found| found.expiry > now.log)?;
        Some((found.parts.clone(), found.hold_key()))
    }

    fn close(&mut self, id: ReservationId, settled: Result<SettleOutcome, SettleError>) -> Reply {
        match (settled, self.open.remove(&id)) {
            (Ok(settled), Some(reservation)) => {
                Reply::Settled { settled, reservation: Box::new(reservation) }
            }
            _ => Reply::Failed(CommandError::UnknownReservation),
        }
    }
}

/// Commands that a single node also executes, without quota changes.
fn local() -> impl Strategy<Value = Command> {
    command().prop_filter_map("a lone node executes it", |command| match command {
        Command::Settle { id, hits, .. } => Some(Command::Settle { id, hits, quotas: Vec::new() }),
        Command::Hold { id, hold_for, holds, combiner, .. } => {
            Some(Command::Hold { id, hold_for, holds, combiner, accepts_late_commit: false })
        }
        Command::Charge { .. } | Command::Release { .. } => Some(command),
        Command::Reset { .. } => Some(command),
        _ => None,
    })
}

/// Turns reset buckets into peek outcomes. Empty ones are omitted: when they and their old
/// penalties are swept depends on the shard.
fn comparable(reply: Reply, now: Now) -> Reply {
    let Reply::Reset(all) = reply else { return reply };
    let peek = |(mut bucket, text): (Bucket, Box<str>)| {
        let limit = (0..LIMITS).find(|limit| charge_op(*limit, Charge::Hits(0)).text == text);
        bucket.charge(&quota(limit.unwrap()), Charge::Hits(0), now)
    };
    let peeks = all.into_iter().flatten().map(peek);
    Reply::Outcomes(peeks.filter(|peek| peek.over || peek.before > 0).collect())
}

proptest! {
    #[test]
    fn replica_agrees_with_single_shard(steps in vec((pause(), local()), 1..60)) {
        let (mut replica, mut model) = (bounded(), Model::new());
        let mut now = 0;
        let charges = (0..LIMITS).map(|limit| charge_op(limit, Charge::Hits(0))).collect();
        let peek = Command::Charge { charges, atomicity: Atomicity::Independent };
        for (pause, command) in steps {
            now += pause;
            for command in [command, peek.clone()] {
                let replies = replica.apply(&batch(now, vec![call(command.clone())]));
                let reply = comparable(replies[0].reply.clone(), at(now));
                let expected = comparable(model.execute(&command, at(now)).unwrap(), at(now));
                prop_assert_eq!(reply, expected, "{:?}", command);
            }
        }
    }
}
