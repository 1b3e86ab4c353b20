//! The simulated cluster: one replica, and a leader's clock that drifts, slews and changes hands.

use std::sync::Arc;
use std::time::Duration;

use super::rng::{MILLI, Rng, SECOND};
use crate::bucket::Outcome;
use crate::command::{Atomicity, Call, ChargeOp, Command, GroupBounds, HashSlot, LeaseOp, Reply};
use crate::descriptor::Charge;
use crate::key::{DomainTag, Key};
use crate::lease::defects::{self, Defect};
use crate::lease::{Grant, LeaseId, Renewal};
use crate::limit::{Mode, Quota};
use crate::replica::{Batch, IDEMPOTENCY_PARTS, Replica, ReplicaSnapshot};
use crate::store::{Leases, Shard};
use crate::time::{LogClock, Monotonic, Now, Wall};

const KEY: Key = Key::from_halves(7, 7);
/// The wall clock at the start of a run.
const START: u64 = 1_700_000_000 * SECOND;

pub(super) struct Ledger {
    replica: Replica,
    quota: Quota,
    mode: Mode,
    clock: LogClock,
    /// By how much the leader's monotonic clock is slow, in parts per million.
    slow_ppm: u64,
    /// The leader's wall clock at the start of the run.
    wall_origin: u64,
    /// The latest entry's stamp, and its true time.
    last: (Now, u64),
    /// Whether there is a leader.
    pub(super) is_up: bool,
}

impl Ledger {
    pub(super) fn new(quota: Quota, mode: Mode, rng: &mut Rng) -> Self {
        let wall_origin = START + rng.between(0, 10 * SECOND);
        let clock = LogClock::new(Monotonic::default(), Wall::from_nanos(wall_origin));
        let (replica, last) = (Replica::new(), Default::default());
        let mut ledger =
            Self { replica, quota, mode, clock, slow_ppm: 0, wall_origin, last, is_up: true };
        let bounds = GroupBounds { keys_max: 64, bytes_max: 1 << 22, reservations_max: 0 };
        ledger.execute(Command::SetBounds(bounds), 0);
        ledger
    }

    fn monotonic(&self, now: u64) -> Monotonic {
        Monotonic::from_nanos(now - now / 1_000_000 * self.slow_ppm)
    }

    /// The ledger's epoch time at the true time `now`.
    pub(super) fn epoch(&self, now: u64) -> u64 {
        self.clock.now(self.monotonic(now)).epoch.max(self.last.0.epoch).as_nanos()
    }

    fn execute(&mut self, command: Command, now: u64) -> Reply {
        let at = self.clock.now(self.monotonic(now));
        let calls = vec![Call::new(command)];
        let replies = self.replica.apply(&Batch { at, session: None, calls });
        self.last = (self.replica.latest(), now);
        replies[0].reply.clone()
    }

    fn charge_op(&self, hits: u64) -> ChargeOp {
        ChargeOp {
            key: KEY,
            slot: HashSlot(0),
            quota: self.quota,
            charge: Charge::Hits(hits),
            domain: DomainTag(1),
            text: Box::default(),
            shadow: false,
            quota_mode: false,
            tier: None,
            thresholds: None,
        }
    }

    pub(super) fn charge(&mut self, hits: u64, now: u64) -> Outcome {
        let (charges, atomicity) = (vec![self.charge_op(hits)], Atomicity::Independent);
        match self.execute(Command::Charge { charges, atomicity }, now) {
            Reply::Outcomes(outcomes) => outcomes[0],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn renew(&mut self, renewal: Renewal, now: u64) -> Option<Grant> {
        let (op, mode, holder) = (self.charge_op(0), self.mode, Box::default());
        match self
            .execute(Command::Renew { leases: vec![LeaseOp { op, mode, holder, renewal }] }, now)
        {
            Reply::Granted(grants) => grants[0],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn held_by(&self, id: LeaseId) -> u64 {
        let leased = self.replica.leases().find_map(|leases| leases.by_key.get(&KEY));
        leased.map_or(0, |leased| leased.book.held_by(id))
    }

    pub(super) fn tick(&mut self, now: u64) {
        self.clock.discipline(self.monotonic(now), Wall::from_nanos(self.wall_origin + now));
        self.execute(Command::Tick, now);
    }

    /// Another node takes over, from a snapshot and with clocks of its own.
    pub(super) fn fail_over(&mut self, rng: &mut Rng, now: u64) {
        let view = self.replica.view();
        let shard = |at| {
            let mut snapshot = view.shard_snapshot(at).unwrap();
            if defects::is_planted(Defect::ForgottenAtFailover) {
                snapshot.leases = Leases::default();
            }
            Arc::new(Shard::from_snapshot(snapshot).unwrap())
        };
        let snapshot = ReplicaSnapshot {
            head: view.head(),
            shards: (0..view.head().shards).map(shard).collect(),
            idempotency: vec![Default::default(); IDEMPOTENCY_PARTS],
            ..ReplicaSnapshot::default()
        };
        self.replica = Replica::from_snapshot(snapshot).unwrap();
        (self.slow_ppm, self.wall_origin) =
            (rng.between(0, 100), START + rng.between(0, 10 * SECOND));
        let is_ahead = defects::is_planted(Defect::LeaderClockJumps);
        let elapsed = now - self.last.1 + if is_ahead { rng.between(0, 400 * MILLI) } else { 0 };
        self.clock =
            LogClock::resume(self.last.0, Duration::from_nanos(elapsed), self.monotonic(now));
        self.is_up = true;
    }
}
