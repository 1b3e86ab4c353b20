//! Runs work that cannot pause, such as a parser, without holding up a core's other connections.
//!
//! Short work runs at once, longer work in [a slice](crate::time_slice), and the longest on another
//! thread, which the kernel slices. One caller gets at most half of those threads.

use std::future::pending;
use std::panic::resume_unwind;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use tokio::task::spawn_blocking;

use crate::share::{CallerId, Turns};
use crate::time_slice;

/// The worst JSON of this length takes about as long as two requests. On a busy core, a slice can take
/// milliseconds to come, which ordinary bodies should not wait for.
const AT_ONCE_BYTES_MAX: usize = 4 * 1_024;

/// The worst JSON of this length takes about a millisecond, and ordinary JSON less time than the way
/// to another thread and back.
const SLICE_BYTES_MAX: usize = 32 * 1_024;

static THREADS: LazyLock<Turns> = LazyLock::new(|| {
    let threads = available_parallelism().map_or(1, usize::from).max(2);
    Turns::new(threads, threads / 2)
});

/// Runs `work` on so many bytes for this caller. If the future is dropped, work that has begun goes
/// on, and keeps its turn.
pub async fn run<R: Send + 'static>(
    caller: CallerId,
    bytes: usize,
    work: impl FnOnce() -> R + Send + 'static,
) -> R {
    if bytes <= SLICE_BYTES_MAX {
        wait_for_slice(caller, bytes).await;
        return work();
    }
    let turn = THREADS.wait(caller).await;
    let task = spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    match task.await.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, and drops this task next.
        Err(Err(_)) => pending().await,
    }
}

/// Waits until work on so many bytes may run on this core.
pub async fn wait_for_slice(caller: CallerId, bytes: usize) {
    if bytes > AT_ONCE_BYTES_MAX {
        time_slice::next_of(caller).await;
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn only_long_work_leaves_the_core() {
        for (bytes, is_here) in [(0, true), (SLICE_BYTES_MAX, true), (SLICE_BYTES_MAX + 1, false)] {
            let worker = run(CallerId::default(), bytes, || thread::current().id()).await;
            assert_eq!(worker == thread::current().id(), is_here, "{bytes} bytes");
        }
    }
}
