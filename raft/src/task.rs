//! Spawns a node's long-lived tasks.

use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Runs `task` until it ends or `shutdown` is cancelled. It is boxed because tokio's task machinery
/// is compiled anew for each type of future.
pub(crate) fn spawn_until(
    tasks: &TaskTracker,
    shutdown: CancellationToken,
    task: BoxFuture<'static, ()>,
) {
    tasks.spawn(async move { shutdown.run_until_cancelled(task).await });
}
