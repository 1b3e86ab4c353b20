//! Lowers the priority of a large snapshot transfer, so that calls do not wait for a core.

use std::sync::LazyLock;
use std::time::Duration;

use openraft::Instant as _;
use tokio::runtime::{Builder, Runtime};

use crate::events::{self, log};
use crate::executor::{BlockingExecutor, join};
use crate::types::Instant;

/// Frames that a thread takes at once. Waking it costs almost as much as one frame.
pub(super) const BATCH_FRAMES: usize = 8;

/// Batches that keep the normal priority. A small snapshot delays few calls.
const FIRST_BATCHES: u64 = 8;

/// Time after which a transfer has the normal priority again. On a machine without idle time, it
/// would otherwise take ten times as long.
const LOW_PRIORITY_MAX: Duration = Duration::from_secs(30);

/// What is added to the nice value. It leaves a tenth of a normal thread's share.
const NICENESS: i32 = 10;

/// Its threads for blocking work are separate, because a thread cannot raise its priority again.
static LOW_PRIORITY: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    Builder::new_current_thread()
        .thread_name("snapshot")
        .on_thread_start(lower_priority)
        .build()
        .ok()
});

/// Lowers the priority of this thread for good.
pub fn lower_priority() {
    if let Err(error) = tollgate_runtime::os::lower_thread_priority(NICENESS) {
        log!(
            events::SNAPSHOT_PRIORITY_UNCHANGED,
            %error,
            "cannot lower the priority of a snapshot transfer, which may delay requests; \
             under systemd, add `SystemCallFilter=setpriority`"
        );
    }
}

/// Lets other threads run between two frames. They would otherwise wait for the rest of this
/// thread's time slice, whatever its priority.
pub(super) fn yield_to_calls() {
    std::thread::yield_now();
}

/// Runs the work on the frames of one transfer.
pub(super) struct FrameExecutor {
    pub(super) executor: BlockingExecutor,
    batches: u64,
    started: Instant,
}

impl FrameExecutor {
    pub(super) fn new(executor: BlockingExecutor) -> Self {
        Self { executor, batches: 0, started: Instant::now() }
    }

    /// Does the work of the next batch, and waits for it.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.batches += 1;
        if self.executor == BlockingExecutor::ThreadPool
            && self.batches > FIRST_BATCHES
            && self.started.elapsed() < LOW_PRIORITY_MAX
            && let Some(runtime) = &*LOW_PRIORITY
        {
            return join(runtime.spawn_blocking(work)).await;
        }
        self.executor.run(work).await
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_middle_of_a_long_transfer_has_low_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let (normal, mut frames) = (niceness(), FrameExecutor::new(BlockingExecutor::ThreadPool));
        for _ in 0..FIRST_BATCHES {
            assert_eq!(frames.run(niceness).await, normal);
        }
        assert_eq!(frames.run(niceness).await, (normal + NICENESS).min(19));
        tokio::time::advance(LOW_PRIORITY_MAX).await;
        assert_eq!(frames.run(niceness).await, normal);
    }
}
