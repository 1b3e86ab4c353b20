//! Load generation: each caller keeps one call in flight until the run ends.
//!
//! In a closed-loop run a caller sends its next call when the last one completes, which measures
//! saturation. In an open-loop run calls are due at a fixed rate and wait if all callers are busy;
//! latency counts from the due time, so a server cannot hide a pause (coordinated omission). A run
//! is bounded in calls and time.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::clock::Stopwatch;
use super::outcome::{Outcome, Tally};

/// The most calls of a run that ends by time: minutes at any rate that one thread reaches, so that
/// what is kept of each call stays bounded.
const CALLS_MAX: u64 = 50_000_000;

/// The timer's own resolution: calls of an open run are due together, so many times a second.
const TICK: Duration = Duration::from_millis(1);

/// A longer run means that the server is not responding.
pub(crate) const RUN_TIME_MAX: Duration = Duration::from_secs(120);

/// A client with one call in flight.
pub(crate) trait Caller: Send + 'static {
    /// Why a call has no valid response.
    type Error: Display;

    /// Makes the call of this number and says what was decided.
    fn call(&mut self, number: u64) -> impl Future<Output = Result<Code, Self::Error>> + Send;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunLength {
    Calls(u64),
    /// Calls are begun for this long.
    Time(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// A caller makes its next call when its last one is answered.
    ClosedLoop(RunLength),
    /// Calls are due at a fixed rate, whether or not earlier ones are answered.
    OpenLoop { per_second: u64, time: Duration },
}

/// Runs the callers to the end, or fails after `time_max`. A call that fails is only counted.
pub(crate) async fn run<C: Caller>(
    callers: impl IntoIterator<Item = C>,
    pace: Pace,
    time_max: Duration,
) -> anyhow::Result<Outcome> {
    let scheduler = Arc::new(Scheduler::new(pace));
    let mut tasks = JoinSet::new();
    let stopwatch = Stopwatch::start();
    for caller in callers {
        tasks.spawn(call(caller, Arc::clone(&scheduler)));
    }
    let mut total = Tally::default();
    let took = with_timeout(time_max, async {
        scheduler.drive(pace, tasks.len()).await;
        while let Some(tally) = tasks.join_next().await {
            total.add(tally?);
        }
        Ok(stopwatch.elapsed())
    })
    .await?;
    Ok(total.into_outcome(took)?)
}

pub(super) async fn with_timeout<T>(
    time_max: Duration,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::time::timeout(time_max, work)
        .await
        .with_context(|| format!("not done after {time_max:?}"))?
}

async fn call<C: Caller>(mut caller: C, scheduler: Arc<Scheduler>) -> Tally {
    let mut tally = Tally::default();
    while let Some((number, due)) = scheduler.next().await {
        match caller.call(number).await {
            Ok(code) => tally.count(code, due.elapsed()),
            Err(error) => tally.fail(&error),
        }
    }
    tally
}

/// Hands out calls to the callers.
struct Scheduler {
    /// Calls that all callers together have begun.
    started: AtomicU64,
    calls: u64,
    due: Option<DueQueue>,
}

/// The calls of an open run that are due and not begun; at most those of all its time.
struct DueQueue {
    since: Mutex<VecDeque<Stopwatch>>,
    /// One permit per due call, plus a final one per caller to stop it.
    permits: Semaphore,
}

impl Scheduler {
    fn new(pace: Pace) -> Self {
        let calls = match pace {
            Pace::ClosedLoop(RunLength::Calls(calls)) => calls,
            Pace::ClosedLoop(RunLength::Time(_)) | Pace::OpenLoop { .. } => CALLS_MAX,
        };
        let nothing = || DueQueue { since: Mutex::default(), permits: Semaphore::new(0) };
        let due = matches!(pace, Pace::OpenLoop { .. }).then(nothing);
        Self { started: AtomicU64::new(0), calls, due }
    }

    /// Schedules calls until the run ends.
    async fn drive(&self, pace: Pace, callers: usize) {
        match (pace, &self.due) {
            (Pace::ClosedLoop(RunLength::Time(time)), _) => {
                tokio::time::sleep(time).await;
                self.started.fetch_max(self.calls, Ordering::Relaxed);
            }
            (Pace::OpenLoop { per_second, time }, Some(due)) => {
                due.schedule(per_second, time).await;
                due.permits.add_permits(callers);
            }
            _ => {}
        }
    }

    /// Waits until a call is due; its number, and since when it is. `None` when the run is over.
    async fn next(&self) -> Option<(u64, Stopwatch)> {
        let since = match &self.due {
            Some(due) => due.next().await?,
            None => Stopwatch::start(),
        };
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        (number < self.calls).then_some((number, since))
    }
}

impl DueQueue {
    /// Releases due calls on each tick. They are due when the tick fires, so timer or driver lag
    /// does not count as server latency.
    async fn schedule(&self, per_second: u64, time: Duration) {
        let stopwatch = Stopwatch::start();
        let mut ticks = tokio::time::interval(TICK);
        let mut scheduled = 0;
        loop {
            ticks.tick().await;
            let elapsed = stopwatch.elapsed().min(time);
            let owed = (elapsed.as_secs_f64() * per_second as f64) as usize;
            let more = owed.saturating_sub(scheduled);
            scheduled = owed;
            self.lock().extend(std::iter::repeat_n(Stopwatch::start(), more));
            self.permits.add_permits(more);
            if elapsed == time {
                return;
            }
        }
    }

    async fn next(&self) -> Option<Stopwatch> {
        self.permits.acquire().await.ok()?.forget();
        self.lock().pop_front()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Stopwatch>> {
        self.since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME_MAX: Duration = Duration::from_secs(20);

    /// Answers at once, and refuses every third call.
    struct Quick;

    impl Caller for Quick {
        type Error = &'static str;

        async fn call(&mut self, number: u64) -> Result<Code, &'static str> {
            if number % 3 == 2 { Err("every third") } else { Ok(Code::Ok) }
        }
    }

    #[tokio::test]
    async fn closed_loop_makes_each_call_once() {
        let callers = [Quick, Quick, Quick, Quick];
        let outcome =
            run(callers, Pace::ClosedLoop(RunLength::Calls(300)), TIME_MAX).await.unwrap();
        assert_eq!((outcome.ok, outcome.failed), (200, 100));
        assert_eq!(outcome.first_failure.as_deref(), Some("every third"));
    }

    #[tokio::test]
    async fn open_loop_makes_all_due_calls() {
        let pace = Pace::OpenLoop { per_second: 10_000, time: Duration::from_millis(30) };
        let outcome = run([Quick, Quick], pace, TIME_MAX).await.unwrap();
        assert_eq!(outcome.completed() + outcome.failed, 300);
    }

    /// Takes so long for a call.
    struct Slow(Duration);

    impl Caller for Slow {
        type Error = &'static str;

        async fn call(&mut self, _: u64) -> Result<Code, &'static str> {
            let stopwatch = Stopwatch::start();
            while stopwatch.elapsed() < self.0 {}
            Ok(Code::Ok)
        }
    }

    #[tokio::test]
    async fn queueing_delay_counts_as_latency() {
        let each = Duration::from_millis(2);
        let pace = Pace::OpenLoop { per_second: 3_000, time: Duration::from_millis(1) };
        let outcome = run([Slow(each)], pace, TIME_MAX).await.unwrap();
        assert_eq!(outcome.ok, 3);
        // Due together, answered one after another.
        assert!(u128::from(outcome.latency.max()) >= 3 * each.as_nanos());
    }
}
