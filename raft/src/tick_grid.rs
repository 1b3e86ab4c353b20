//! Lets all Raft groups of a thread tick in one wake-up.
//!
//! openraft ticks each group five times a heartbeat, each at a phase of its own. On a quiet node,
//! these wake-ups cost more than everything else. Here a tick waits for the next line of a grid.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use openraft::Instant as _;
use openraft_rt_tokio::TokioInstant as Instant;
use tollgate_core::time::saturating_nanos;

/// Shorter waits are exact: openraft waits a microsecond to batch log flushes, and commits wait
/// for those.
const WAIT_MIN: Duration = Duration::from_micros(100);

thread_local! {
    static GRID: Cell<Option<TickGrid>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct TickGrid {
    origin: Instant,
    step: Duration,
}

/// Aligns the ticks of the groups that run on this thread.
pub fn align_ticks(heartbeat: Duration) {
    // Three steps are a little more than a heartbeat, so a late wake-up does not cost a fourth.
    let step = (heartbeat * 3 / 8).max(WAIT_MIN);
    // Nodes that start together must not also stand for election together.
    let phase = Duration::from_nanos(RandomState::new().hash_one(()) % saturating_nanos(step));
    GRID.set(Some(TickGrid { origin: Instant::now() + phase, step }));
}

/// When a wait until `deadline` ends on this thread.
pub(crate) fn aligned(deadline: Instant) -> Instant {
    GRID.get().map_or(deadline, |grid| grid.round_up(deadline, Instant::now()))
}

impl TickGrid {
    fn round_up(self, deadline: Instant, now: Instant) -> Instant {
        if deadline.saturating_duration_since(now) < WAIT_MIN {
            return deadline;
        }
        let elapsed = saturating_nanos(deadline.saturating_duration_since(self.origin));
        self.origin + Duration::from_nanos(elapsed.next_multiple_of(saturating_nanos(self.step)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use openraft_rt::AsyncRuntime as _;
    use openraft_rt_tokio::TokioRuntime;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn ticks_share_wake_ups() {
        align_ticks(MS * 32);
        let start = Instant::now();
        let ticks = (1..=120).map(|at| async move {
            TokioRuntime::sleep_until(aligned(start + MS * at)).await; // tidy: virtual time
            assert!((MS * at..=MS * (at + 13)).contains(&start.elapsed()), "{at}");
            Instant::now()
        });
        let woken = BTreeSet::from_iter(futures_util::future::join_all(ticks).await);
        assert!((10..=11).contains(&woken.len()), "{woken:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn log_flushes_are_not_delayed() {
        align_ticks(MS * 1_000);
        let deadline = Instant::now() + Duration::from_micros(1);
        assert_eq!(aligned(deadline), deadline);
    }
}
