//! A timer that is cheap to poll on every step of a task and rarely fires.

use std::future::Future as _;
use std::pin::{Pin, pin};
use std::task::{Context, Waker};
use std::time::Duration;

use tokio::task::coop;
use tokio::time::{Sleep, sleep};

/// Fires at its deadline. Polling it again from the same task costs two comparisons.
#[derive(Debug)]
pub struct PollTimer {
    timer: Pin<Box<Sleep>>,
    /// The registered waker.
    waker: Option<Waker>,
}

impl PollTimer {
    /// Fires after this time.
    pub fn after(time: Duration) -> Self {
        Self { timer: Box::pin(sleep(time)), waker: None }
    }

    /// Whether the timer has fired. If not, registers the task's waker.
    pub fn poll_elapsed(&mut self, cx: &mut Context<'_>) -> bool {
        let is_registered = self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker()));
        if is_registered && !self.timer.is_elapsed() {
            return false;
        }
        // In a task that has spent its budget, as under a flood, the timer would not start.
        if pin!(coop::unconstrained(self.timer.as_mut())).poll(cx).is_ready() {
            return true;
        }
        self.waker = Some(cx.waker().clone());
        false
    }

    /// Restarts it with a new delay.
    pub fn reset_after(&mut self, time: Duration) {
        self.timer.set(sleep(time));
        self.waker = None;
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;

    const SHORT: Duration = Duration::from_millis(5);

    #[test]
    fn wakes_the_last_polling_task() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut alarm = PollTimer::after(SHORT);
            // The no-op waker must not block the later registration.
            assert!(!alarm.poll_elapsed(&mut Context::from_waker(Waker::noop())));
            for _ in 0..2 {
                poll_fn(|cx| {
                    // Poll twice to cover the fast path.
                    if alarm.poll_elapsed(cx) || alarm.poll_elapsed(cx) {
                        Poll::Ready(())
                    } else {
                        Poll::Pending
                    }
                })
                .await;
                alarm.reset_after(SHORT);
            }
        });
    }

    /// The task of a flooded connection exhausts its budget.
    #[tokio::test(start_paused = true)]
    async fn fires_despite_exhausted_task_budget() {
        let mut alarm = PollTimer::after(SHORT);
        poll_fn(|cx| {
            while let Poll::Ready(budget) = coop::poll_proceed(cx) {
                budget.made_progress();
            }
            assert!(!alarm.poll_elapsed(cx));
            Poll::Ready(())
        })
        .await;
        tokio::time::advance(SHORT * 2).await;
        assert!(poll_fn(|cx| Poll::Ready(alarm.poll_elapsed(cx))).await);
    }
}
