//! Polls a condition with a timeout; a failure reports the last state seen.
//!
//! This is the only place with a pause in it: a test that slept for a fixed time would be slow on
//! a fast machine and wrong on a slow one.

use std::time::Duration;

use anyhow::bail;
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;

/// A pause is this many times as long as its poll. Otherwise polls that start a command would take
/// a core away from the processes that they wait for.
const PAUSE_FACTOR: u32 = 6;

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(150);

/// The result of one poll.
#[derive(Debug)]
pub enum Probe<T> {
    /// The condition holds.
    Ready(T),
    /// The condition does not hold yet; the text is the state seen instead.
    NotYet(String),
    /// The condition can no longer come to hold; the text says why.
    Never(String),
}

/// Polls a condition until it holds, at most for `bound`.
///
/// # Errors
/// When the bound is over or the condition can never hold: with `what` and the last state seen.
pub async fn until<T>(
    what: &str,
    bound: Duration,
    mut probe: impl AsyncFnMut() -> Probe<T>,
) -> anyhow::Result<T> {
    let mut last = String::from("nothing: the first look did not end");
    let polled = async {
        loop {
            let clock = SystemClock::start();
            match probe().await {
                Probe::Ready(value) => return Ok(value),
                Probe::Never(reason) => return Err(reason),
                Probe::NotYet(state) => last = state,
            }
            let pause = Duration::from_nanos(clock.monotonic().as_nanos()) * PAUSE_FACTOR;
            tokio::time::sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await; // tidy: bounded poll
        }
    };
    let outcome = tokio::time::timeout(bound, polled).await;
    match outcome {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(reason)) => bail!("{what} will never be: {reason}"),
        Err(_) => bail!("waited {bound:?} for {what}; last seen: {last}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn returns_what_the_condition_gave() {
        let mut polls = 0;
        let found = until("the third look", Duration::from_secs(5), async || {
            polls += 1;
            if polls == 3 { Probe::Ready(polls) } else { Probe::NotYet(format!("look {polls}")) }
        })
        .await;
        assert_eq!(found.unwrap(), 3);
    }

    #[tokio::test]
    async fn timeout_reports_condition_and_state() {
        let waited = until::<()>("rain", SHORT, async || Probe::NotYet("sunshine".into())).await;
        let message = waited.unwrap_err().to_string();
        assert!(message.contains("for rain") && message.contains("sunshine"), "{message}");
    }

    #[tokio::test]
    async fn hanging_probe_times_out() {
        let waited = until::<()>("nothing", SHORT, async || std::future::pending().await).await;
        assert!(waited.unwrap_err().to_string().contains("did not end"));
    }

    #[tokio::test]
    async fn impossible_condition_fails_immediately() {
        let bound = Duration::from_secs(3600);
        let waited = until::<()>("an answer", bound, async || Probe::Never("it is dead".into()));
        assert!(waited.await.unwrap_err().to_string().contains("it is dead"));
    }
}
