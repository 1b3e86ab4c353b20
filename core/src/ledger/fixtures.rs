//! Test fixtures: a ledger with a clock, and short ways to give it commands.

use std::time::Duration;

use crate::bucket::Outcome;
use crate::command::{
    Atomicity, ChargeOp, Combiner, Command, FinalCost, GroupBounds, HoldAction, HoldOp, HoldUpdate,
    Reply, UpdateResult,
};
use crate::descriptor::Charge;
use crate::key::ReservationId;
use crate::limit::{Algorithm, Quota, Unit};
use crate::replica::Replica;
use crate::replica::fixtures::{BOUNDS, at, bounded, call, charge_op};
use crate::time::saturating_nanos;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The number of shards, and so of a key in the shard of the key 0.
pub(super) const SAME_SHARD: u64 = 64;

/// A fixed window, a sliding window and a token bucket.
pub(super) fn quotas(limit: u64, unit: Unit) -> [Quota; 3] {
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: limit }]
        .map(|algorithm| Quota { algorithm, counts_refused: false, ..Quota::per_unit(limit, unit) })
}

/// Hits on the key of this number.
pub(super) fn op(number: u64, quota: Quota, hits: u64) -> ChargeOp {
    ChargeOp { quota, shadow: false, quota_mode: false, ..charge_op(number, Charge::Hits(hits)) }
}

pub(super) fn id(number: u64) -> ReservationId {
    ReservationId::from_halves(number, 0)
}

/// Settles every budget with this cost.
pub(super) fn cost(hits: u64) -> HoldAction {
    HoldAction::Settle(vec![FinalCost::measured("budget", hits)])
}

#[derive(Clone)]
pub(super) struct Ledger {
    pub(super) replica: Replica,
    pub(super) now: Duration,
}

impl Ledger {
    pub(super) fn new() -> Self {
        Self { replica: bounded(), now: Duration::ZERO }
    }

    pub(super) fn run(&mut self, command: Command) -> Reply {
        self.replica.apply_call(&call(command), at(saturating_nanos(self.now))).reply
    }

    pub(super) fn resize(&mut self, keys_per_shard: usize) {
        let bounds = GroupBounds { keys_max: keys_per_shard * SAME_SHARD as usize, ..BOUNDS };
        self.run(Command::Resize { bounds, evicts_exhausted: false, weights: Default::default() });
    }

    /// Lets time pass, and sweeps.
    pub(super) fn wait(&mut self, time: Duration) -> &mut Self {
        self.now += time;
        self.run(Command::Tick);
        self
    }

    pub(super) fn charge(&mut self, charges: &[ChargeOp]) -> Vec<Outcome> {
        let atomicity = Atomicity::AllOrNone(Combiner::all_of(charges.len()));
        match self.run(Command::Charge { charges: charges.to_vec(), atomicity }) {
            Reply::Outcomes(outcomes) => outcomes,
            other => panic!("{other:?}"),
        }
    }

    /// Charges the key 0.
    pub(super) fn hit(&mut self, quota: Quota, hits: u64) -> Outcome {
        self.charge(&[op(0, quota, hits)])[0]
    }

    /// The held and the spent hits of a key.
    pub(super) fn counts(&self, op: &ChargeOp) -> (u64, u64) {
        let (mut bucket, held) = self.replica.inspect(op.key, &op.quota);
        (held.total(), bucket.charge(&op.quota, Charge::Hits(0), self.replica.latest()).before)
    }

    pub(super) fn admit(&mut self, number: u64, holds: &[ChargeOp], charges: &[ChargeOp]) -> bool {
        let (id, holds, charges) = (id(number), hold_ops(holds, true), charges.to_vec());
        matches!(self.run(Command::Admit { id, holds, charges }), Reply::Held { is_held: true, .. })
    }

    /// Reserves for ten seconds, as the decision API does.
    pub(super) fn reserve(&mut self, number: u64, holds: &[ChargeOp]) -> bool {
        let (combiner, holds) = (Combiner::all_of(holds.len()), hold_ops(holds, false));
        let command = Command::Hold {
            id: id(number),
            hold_for: SECOND * 10,
            holds,
            combiner,
            accepts_late_commit: true,
        };
        matches!(self.run(command), Reply::Held { is_held: true, .. })
    }

    /// The hits that a commit has charged, if its reservation was open.
    pub(super) fn commit(&mut self, number: u64, hits: u64) -> Option<u64> {
        match self.run(Command::Settle { id: id(number), hits, quotas: Vec::new() }) {
            Reply::Settled { settled, .. } => Some(settled.charged),
            _ => None,
        }
    }

    pub(super) fn update(&mut self, number: u64, action: HoldAction) -> UpdateResult {
        match self
            .run(Command::UpdateHolds { updates: vec![HoldUpdate { id: id(number), action }] })
        {
            Reply::Updated(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }
}

fn hold_ops(ops: &[ChargeOp], is_fixed: bool) -> Vec<HoldOp> {
    ops.iter().map(|op| HoldOp { op: op.clone(), is_fixed, name: Some("budget".into()) }).collect()
}
