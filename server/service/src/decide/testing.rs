//! Test deciders, on a local ledger or on a fake replicated one with a single replica.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tollgate_core::command::{self, Call, Command, HashSlot, Reply};
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::replica::{CallResult, Replica, Selection};
use tollgate_core::store;
use tollgate_core::time::{Clock, LogClock, Monotonic, Now};
use tollgate_proto::log;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::ledger::Groups;

/// The group bits of a reservation id.
const ALL_GROUPS: u8 = 0b111;

/// Ticks in a full sweep.
const TICKS: u32 = 30;

/// Which ledger a decider is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerKind {
    /// A local ledger.
    Local,
    /// A fake ledger whose replies are never ready immediately.
    Replicated,
}

impl LedgerKind {
    /// A decider with an empty ledger.
    pub fn decider(
        self,
        active: ActiveConfig,
        secret: KeySecret,
        bounds: store::ShardBounds,
        clock: Arc<dyn Clock>,
    ) -> Decider {
        match self {
            Self::Local => Decider::new(active, secret, bounds, clock),
            Self::Replicated => {
                FakeLedger::new(bounds, RESERVATIONS_MAX, &clock).decider(active, secret, clock)
            }
        }
    }
}

/// Sets the decider's maximum open reservations.
pub fn with_reservations_max(decider: Decider, max: usize) -> Decider {
    let (keys_max, bytes_max) = (1 << 20, 1 << 30);
    let bounds = command::GroupBounds { keys_max, bytes_max, reservations_max: max };
    let command = Command::Resize { bounds, evicts_exhausted: false, weights: Default::default() };
    let call = Call::new(command);
    assert_eq!(decider.ledger().execute(call, None).block_on().unwrap().reply, Reply::Done);
    decider.with_reservations_max(max)
}

/// Runs each of the named functions as a test, once on each kind of ledger.
#[macro_export]
macro_rules! on_both {
    ($($name:ident),+ $(,)?) => {
        mod local_ledger {
            $(#[test] fn $name() { super::$name($crate::decide::testing::LedgerKind::Local) })+
        }
        mod replicated_ledger {
            $(#[test] fn $name() { super::$name($crate::decide::testing::LedgerKind::Replicated) })+
        }
    };
}
pub use on_both;

/// A single-replica ledger that replies asynchronously and can be made to fail.
pub struct FakeLedger {
    replica: Arc<Mutex<Replica>>,
    time: Arc<LogClock>,
    clock: Arc<dyn Clock>,
    id_secret: KeySecret,
    next_id: AtomicU64,
    /// Errors to return for the next calls instead of executing them.
    failures: Arc<Mutex<VecDeque<LedgerError>>>,
    /// How long every answer takes.
    delay: Mutex<Duration>,
    is_local: AtomicBool,
}

impl FakeLedger {
    /// An empty replica.
    pub fn new(
        bounds: store::ShardBounds,
        reservations_max: usize,
        clock: &Arc<dyn Clock>,
    ) -> Arc<Self> {
        let time = LogClock::new(clock.monotonic(), clock.wall());
        let fake = Self {
            replica: Arc::default(),
            time: Arc::new(time),
            clock: Arc::clone(clock),
            id_secret: KeySecret::new([77; 16]),
            next_id: AtomicU64::new(0),
            failures: Arc::default(),
            delay: Mutex::default(),
            is_local: AtomicBool::new(true),
        };
        let store::ShardBounds { keys_max, bytes_max } = bounds;
        let bounds = command::GroupBounds { keys_max, bytes_max, reservations_max };
        let reply = fake.execute(&Call::new(Command::SetBounds(bounds)));
        assert_eq!(reply.reply, Reply::Done);
        Arc::new(fake)
    }

    /// A decider that charges this ledger.
    pub fn decider(
        self: Arc<Self>,
        active: ActiveConfig,
        secret: KeySecret,
        clock: Arc<dyn Clock>,
    ) -> Decider {
        let fallback = store::ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 };
        Decider::replicated(active, secret, self, fallback, clock)
    }

    /// Fails the next call with `failure`.
    pub fn fail(&self, failure: LedgerError) {
        self.failures.lock().push_back(failure);
    }

    /// Replaces the replica by one that is read from its snapshot.
    pub fn restart(&self) {
        let (mut replica, mut builder) = (self.replica.lock(), log::Builder::new());
        log::chunks(replica.view()).for_each(|chunk| builder.push(chunk).unwrap());
        *replica = builder.finish().unwrap();
    }

    /// Moves the replica to another member.
    pub fn move_away(&self) {
        self.is_local.store(false, Ordering::Relaxed);
    }

    /// Delays all later replies; needs a runtime.
    pub fn delay(&self, delay: Duration) {
        *self.delay.lock() = delay;
    }

    fn execute(&self, call: &Call) -> LedgerReply {
        execute(&self.replica, self.now(), call)
    }
}

fn execute(replica: &Mutex<Replica>, at: Now, call: &Call) -> LedgerReply {
    let CallResult { reply, at, is_replay } = replica.lock().apply_call(call, at);
    LedgerReply { reply, at, is_replay }
}

impl ReplicatedStore for FakeLedger {
    fn submit(
        &self,
        call: Call,
        _: Option<Monotonic>,
    ) -> BoxFuture<'static, Result<LedgerReply, LedgerError>> {
        let failure = self.failures.lock().pop_front();
        let (replica, time) = (Arc::clone(&self.replica), Arc::clone(&self.time));
        let (clock, delay) = (Arc::clone(&self.clock), *self.delay.lock());
        let reply = async move {
            // Execute in call order, and never reply on the first poll.
            let reply = match failure {
                Some(failure) => Err(failure),
                None => Ok(execute(&replica, time.now(clock.monotonic()), &call)),
            };
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await; // tidy: virtual time
            }
            reply
        };
        reply.boxed()
    }

    fn reservation_id(&self, _: &[HashSlot]) -> ReservationId {
        let number = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.id_secret.replicated_reservation_id(1, number, ALL_GROUPS)
    }

    fn voters(&self) -> u32 {
        3
    }

    fn now(&self) -> Now {
        self.time.now(self.clock.monotonic())
    }

    fn totals(&self) -> Totals {
        // Tick as the leader does every second, until the sweep is complete.
        for _ in 0..TICKS {
            self.execute(&Call::new(Command::Tick));
        }
        let mut totals = Totals::default();
        totals += self.replica.lock().totals();
        totals
    }

    fn any_replica(&self, groups: Groups, test: &mut dyn FnMut(&Replica) -> bool) -> bool {
        self.is_local.load(Ordering::Relaxed) && groups.contains(0) && test(&self.replica.lock())
    }

    fn visit_copies(&self, groups: Groups, visit: &mut dyn FnMut(&Replica)) {
        if groups.contains(0) {
            visit(&self.replica.lock());
        }
    }

    fn copy(&self, _: usize, _: Selection) -> BoxFuture<'_, Result<Replica, LedgerError>> {
        let failure = self.failures.lock().pop_front();
        std::future::ready(failure.map_or_else(|| Ok(self.replica.lock().clone()), Err)).boxed()
    }

    fn catch_up(&self, _: Groups) -> BoxFuture<'_, Result<(), LedgerError>> {
        std::future::ready(Ok(())).boxed()
    }

    fn is_coordinator(&self) -> bool {
        true
    }
}
