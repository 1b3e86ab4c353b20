//! A thread that runs a core beside its own tasks, so that calls reach them without a wake-up.
//!
//! The core's tasks are one `LocalSet`, which yields after a few dozen of them. However many
//! connections are ready, the host's own tasks do not queue behind them all.

use std::pin::Pin;

use tokio::sync::oneshot;
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;

type Guest = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// The offer of a thread to one core.
pub struct Host(oneshot::Sender<Guest>);

impl Host {
    /// The offer, and the thread's side of it.
    pub fn new() -> (Self, HostThread) {
        let (sender, receiver) = oneshot::channel();
        (Self(sender), HostThread(receiver))
    }

    /// Starts `guest` on the thread, or drops it if the thread has ended.
    pub(crate) fn start(self, guest: Guest) {
        drop(self.0.send(guest));
    }
}

/// The thread's side of a [`Host`].
pub struct HostThread(oneshot::Receiver<Guest>);

impl HostThread {
    /// Drives `runtime` until the core ends, the offer is dropped, or `shutdown`.
    pub fn run(self, runtime: &tokio::runtime::Runtime, shutdown: &CancellationToken) {
        let core = async {
            if let Ok(guest) = self.0.await {
                // As a task, it is not polled whenever a connection is.
                let tasks = LocalSet::new();
                drop(tasks.run_until(tasks.spawn_local(guest())).await);
            }
        };
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = core => {}
                () = shutdown.cancelled() => {}
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

    use tokio::task::JoinSet;

    use super::*;

    #[test]
    fn host_tasks_do_not_queue_behind_all_connections() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let ((host, thread), (sender, mut seen)) = (Host::new(), oneshot::channel());
        let core = async move || {
            let (served, mut tasks) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
            for served in std::iter::repeat_n(Arc::clone(&served), 10_000) {
                tasks.spawn_local(async move { _ = served.fetch_add(1, Relaxed) });
            }
            tasks.spawn(async move { sender.send(served.load(Relaxed)).unwrap() });
            tasks.join_all().await;
        };
        host.start(Box::new(|| Box::pin(core())));
        thread.run(&runtime, &CancellationToken::new());
        assert!(seen.try_recv().unwrap() < 200);
    }
}
