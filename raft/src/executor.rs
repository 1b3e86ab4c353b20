//! Chooses where blocking snapshot work runs.

use std::panic;

use tokio::task;

/// Where blocking work runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BlockingExecutor {
    /// On tokio's threads for blocking work, so that heartbeats go on.
    #[default]
    ThreadPool,
    /// On the current task, which keeps a simulation deterministic.
    Inline,
}

impl BlockingExecutor {
    /// Does `work` and waits for it.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            Self::Inline => {
                task::yield_now().await;
                work()
            }
            Self::ThreadPool => join(task::spawn_blocking(work)).await,
        }
    }

    /// Drops a value that is slow to free.
    pub fn dispose<T: Send + 'static>(self, value: T) {
        match self {
            Self::Inline => drop(value),
            Self::ThreadPool => {
                task::spawn_blocking(move || drop(value));
            }
        }
    }
}

/// Waits for blocking work, and passes on its panic.
pub(crate) async fn join<T>(work: task::JoinHandle<T>) -> T {
    match work.await.map_err(task::JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panicked)) => panic::resume_unwind(panicked),
        // The runtime ends, and this task with it at this await.
        Err(Err(_)) => std::future::pending().await,
    }
}
