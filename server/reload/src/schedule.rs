//! Schedules reloads: debounced after changes, on request, and by periodic polling.
//!
//! A state machine over instants that it is given; it reads no clock and waits for nothing.

use std::time::Duration;

use tollgate_core::time::Monotonic;

/// Quiet that ends a burst: an editor's save and a mount's swap are several changes.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// The longest that continuous changes delay a reload.
const DEBOUNCE_MAX: Duration = Duration::from_secs(2);

/// Poll interval, for file systems that emit no events.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// A scheduled action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Read the files.
    Reload,
    /// Read the files only if their metadata changed.
    Poll,
}

/// Debounce and poll timers.
#[derive(Debug)]
pub(super) struct Schedule {
    burst: Option<Burst>,
    requested: bool,
    /// Changes noticed before this are read already.
    taken_at: Monotonic,
    poll_at: Monotonic,
}

/// Changes that one reload will read.
#[derive(Clone, Copy, Debug)]
struct Burst {
    first: Monotonic,
    last: Monotonic,
}

impl Burst {
    fn due_at(self) -> Monotonic {
        self.last.plus(DEBOUNCE).min(self.first.plus(DEBOUNCE_MAX))
    }
}

impl Schedule {
    /// Nothing noticed yet.
    pub(super) fn new(now: Monotonic) -> Self {
        Self { burst: None, requested: false, taken_at: now, poll_at: now.plus(POLL_INTERVAL) }
    }

    /// Records a change at `at`. During a burst, occasionally recording the newest is enough.
    pub(super) fn record_change(&mut self, at: Monotonic) {
        if at < self.taken_at {
            return;
        }
        let burst = self.burst.get_or_insert(Burst { first: at, last: at });
        burst.last = burst.last.max(at);
    }

    /// Requests an immediate reload.
    pub(super) fn request_reload(&mut self) {
        self.requested = true;
    }

    /// Whether a burst has begun.
    pub(super) fn is_debouncing(&self) -> bool {
        self.burst.is_some()
    }

    /// How long until something may be due.
    pub(super) fn wait(&self, now: Monotonic) -> Duration {
        if self.requested {
            return Duration::ZERO;
        }
        let burst = self.burst.map_or(self.poll_at, Burst::due_at);
        burst.min(self.poll_at).since(now)
    }

    /// Takes the action that is due, which counts as done from `now` on.
    pub(super) fn take(&mut self, now: Monotonic) -> Option<Action> {
        let settled = self.burst.is_some_and(|burst| burst.due_at() <= now);
        let due = if self.requested || settled {
            Action::Reload
        } else if self.poll_at <= now {
            Action::Poll
        } else {
            return None;
        };
        if due == Action::Reload {
            (self.burst, self.requested) = (None, false);
            self.taken_at = now;
        }
        self.poll_at = now.plus(POLL_INTERVAL);
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Monotonic {
        Monotonic::from_nanos(millis * 1_000_000)
    }

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn burst_debounces_to_one_reload() {
        let mut schedule = Schedule::new(at(0));
        for change in [1_000, 1_050, 1_100, 1_249] {
            schedule.record_change(at(change));
            assert_eq!(schedule.take(at(change)), None);
        }
        assert_eq!(schedule.wait(at(1_249)), millis(200));
        assert_eq!(schedule.take(at(1_448)), None);
        assert_eq!(schedule.take(at(1_449)), Some(Action::Reload));
        assert_eq!(schedule.take(at(1_450)), None);
        assert!(!schedule.is_debouncing());
    }

    #[test]
    fn newest_change_extends_the_debounce() {
        let mut schedule = Schedule::new(at(0));
        schedule.record_change(at(1_000));
        schedule.record_change(at(1_150));
        assert_eq!(schedule.take(at(1_200)), None);
        assert_eq!(schedule.wait(at(1_200)), millis(150));
        // An older one than the newest changes nothing.
        schedule.record_change(at(1_100));
        assert_eq!(schedule.wait(at(1_200)), millis(150));
    }

    #[test]
    fn debounce_is_capped_at_two_seconds() {
        let mut schedule = Schedule::new(at(0));
        let mut reloads = Vec::new();
        for now in (1_000..=5_500).step_by(100) {
            schedule.record_change(at(now));
            if schedule.take(at(now)).is_some() {
                reloads.push(now);
            }
        }
        // A burst begins with the first change that was not read.
        assert_eq!(reloads, [3_000, 5_100]);
    }

    #[test]
    fn already_read_change_is_ignored() {
        let mut schedule = Schedule::new(at(0));
        schedule.record_change(at(1_000));
        assert_eq!(schedule.take(at(1_200)), Some(Action::Reload));
        schedule.record_change(at(1_199));
        assert!(!schedule.is_debouncing());
        schedule.record_change(at(1_200));
        assert!(schedule.is_debouncing());
    }

    #[test]
    fn requested_reload_is_immediate() {
        let mut schedule = Schedule::new(at(0));
        schedule.record_change(at(100));
        schedule.request_reload();
        assert_eq!(schedule.wait(at(100)), Duration::ZERO);
        assert_eq!(schedule.take(at(100)), Some(Action::Reload));
        assert_eq!(schedule.take(at(400)), None);
    }

    #[test]
    fn files_are_polled_every_30_seconds() {
        let mut schedule = Schedule::new(at(0));
        assert_eq!(schedule.wait(at(0)), millis(30_000));
        assert_eq!(schedule.take(at(29_999)), None);
        assert_eq!(schedule.take(at(30_000)), Some(Action::Poll));
        assert_eq!(schedule.take(at(30_001)), None);
        schedule.record_change(at(40_000));
        assert_eq!(schedule.take(at(40_200)), Some(Action::Reload));
        // A reload resets the poll timer.
        assert_eq!(schedule.take(at(60_000)), None);
        assert_eq!(schedule.take(at(70_200)), Some(Action::Poll));
    }

    #[test]
    fn poll_keeps_pending_burst() {
        let mut schedule = Schedule::new(at(0));
        schedule.record_change(at(29_950));
        assert_eq!(schedule.take(at(30_000)), Some(Action::Poll));
        assert_eq!(schedule.take(at(30_150)), Some(Action::Reload));
    }
}
