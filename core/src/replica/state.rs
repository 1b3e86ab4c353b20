//! A replica's buckets and reservations, and the commands that maintain them.

use super::shards::Shards;
use crate::command::{Command, CommandError, GroupBounds, Reply};
use crate::key::Key;
use crate::ledger::{self, LedgerState};
use crate::reservation::Reservations;
use crate::store::{self, Shard};
use crate::time::Now;

/// Expired reservations swept per tick.
const SWEEP_PER_TICK: usize = 4_096;

/// The replica's state without the reply caches.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) latest: Now,
    pub(super) bounds: Option<GroupBounds>,
    pub(super) shards: Shards,
    pub(super) open: Reservations,
}

impl State {
    /// Advances the clock to `at`, never backward, and returns it.
    pub(super) fn advance_clock(&mut self, at: Now) -> Now {
        let Now { log, epoch } = self.latest;
        self.latest = Now { log: log.max(at.log), epoch: epoch.max(at.epoch) };
        self.latest
    }

    /// Steps epoch time to that of `at`.
    pub(super) fn set_clock(&mut self, at: Now) {
        let from = self.latest.epoch.plus(at.log.since(self.latest.log));
        self.latest = Now { log: self.latest.log.max(at.log), epoch: at.epoch };
        self.shards.set_clock(from, self.latest);
    }

    /// Executes a command at the latest time.
    pub(super) fn execute(&mut self, command: &Command) -> Result<Reply, CommandError> {
        let now = self.latest;
        if self.bounds.is_none() {
            let Command::SetBounds(bounds) = command else { return Err(CommandError::NotReady) };
            self.set_bounds(*bounds, now);
        }
        match command {
            Command::Resize { bounds, evicts_exhausted, weights } => {
                self.shards.weights.clone_from(weights);
                self.set_bounds(*bounds, now);
                self.shards.trim(*evicts_exhausted, now);
                Ok(Reply::Done)
            }
            Command::Tick => {
                self.shards.sweep(now);
                ledger::sweep_reservations(self, SWEEP_PER_TICK);
                Ok(Reply::Done)
            }
            _ => ledger::execute(self, command),
        }
    }

    fn set_bounds(&mut self, bounds: GroupBounds, now: Now) {
        self.bounds = Some(bounds);
        self.shards.set_bounds(bounds, now);
        self.open.set_capacity(bounds.reservations_max);
    }
}

impl LedgerState for State {
    fn now(&self) -> Now {
        self.latest
    }

    fn read<R>(&self, key: Key, read: impl FnOnce(&Shard) -> R) -> Option<R> {
        self.shards.for_key(key).map(read)
    }

    fn lock(&mut self, _: impl IntoIterator<Item = Key>) -> impl store::Shards {
        &mut self.shards
    }

    fn reservations(&mut self) -> (&mut Reservations, Now) {
        (&mut self.open, self.latest)
    }
}
