//! A shard's time, which goes back only when the clock is repaired.

use super::shard::Shard;
use crate::bucket::ClockStep;
use crate::time::{Now, Wall};

impl Shard {
    /// Advances the clock to `now`, never backward, and returns it.
    #[inline]
    pub(super) fn advance_clock(&mut self, now: Now) -> Now {
        // An earlier reading may be from before a repair.
        if now.log >= self.latest.log {
            self.latest = Now { log: now.log, epoch: self.latest.epoch.max(now.epoch) };
        }
        self.latest
    }

    /// The latest time that the shard has seen.
    #[inline]
    pub fn latest(&self) -> Now {
        self.latest
    }

    /// Follows a step of epoch time from `from` to that of `now`. Durable counters need a
    /// [`Redating`](crate::bucket::Redating) afterwards.
    pub fn set_clock(&mut self, from: Wall, now: Now) {
        let step = ClockStep { from, to: now.epoch };
        self.latest = Now { log: self.latest.log.max(now.log), epoch: now.epoch };
        if self.cold_start.at.epoch > now.epoch {
            let age = from.as_nanos().saturating_sub(self.cold_start.at.epoch.as_nanos());
            self.cold_start.at.epoch = Wall::from_nanos(now.epoch.as_nanos().saturating_sub(age));
        }
        for slot in self.slots.iter_mut() {
            slot.bucket.follow_step(step);
        }
        for at in 0..self.cell_count() {
            self.note_other_change(at);
        }
        for leased in self.leases.by_key.values_mut() {
            leased.window_end = leased.window_end.map(|end| step.window_end(end));
        }
    }
}
