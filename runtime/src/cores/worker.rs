//! Starts and runs one core, on a thread of its own or on a [`Host`].

use std::future::poll_fn;
use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{BoxServe, NewConnection, Options};
use crate::events::{self, log};
use crate::host::Host;
use crate::memory;
use crate::time_slice::{self, Owner};
use crate::wake_batch;

/// A running core.
#[derive(Debug)]
pub(super) struct Worker {
    thread: Option<JoinHandle<()>>,
    /// Gets one message at the core's start, and one at its orderly end.
    progress: Receiver<()>,
}

impl Worker {
    /// Starts a core, and waits until `make` has run on it.
    pub(super) fn start(
        options: Options,
        index: usize,
        host: Option<Host>,
        make: impl FnOnce() -> Vec<BoxServe> + Send + 'static,
        receiver: mpsc::Receiver<NewConnection>,
        closing: CancellationToken,
    ) -> io::Result<Self> {
        let (report, progress) = channel();
        let core = async move || {
            let serve = make();
            let _ = report.send(());
            run_core(&serve, receiver, closing, options.drain_max).await;
            let _ = report.send(());
        };
        let thread = if let Some(host) = host {
            host.start(Box::new(|| Box::pin(core())));
            None
        } else {
            let run = move || match Builder::new_current_thread()
                .enable_all()
                .build_local(LocalOptions::default())
            {
                Ok(runtime) => runtime.block_on(async {
                    TaskTracker::new().spawn_local(wake_batch::serve());
                    core().await;
                }),
                Err(error) => {
                    log!(events::CORE_FAILED, index, %error, "cannot start a worker thread");
                }
            };
            Some(std::thread::Builder::new().name(format!("{}-{index}", options.name)).spawn(run)?)
        };
        let failed = |_| io::Error::other(format!("cannot start worker thread {index}"));
        progress.recv().map_err(failed)?;
        Ok(Self { thread, progress })
    }

    pub(super) fn join(self) {
        if self.thread.is_some_and(|it| it.join().is_err()) || self.progress.recv().is_err() {
            log!(events::CORE_PANICKED, "a worker thread panicked; please report this bug");
        }
    }
}

/// Runs one core: serves connections until shutdown, then waits for them up to the drain timeout.
async fn run_core(
    serve: &[BoxServe],
    mut receiver: mpsc::Receiver<NewConnection>,
    closing: CancellationToken,
    drain_max: Duration,
) {
    // Ends with the core, when no task is left that it could wake.
    TaskTracker::new().spawn_local(time_slice::serve());
    TaskTracker::new().spawn_local(memory::release_regularly());
    let connections = TaskTracker::new();
    let spawn = |NewConnection { stream, peer, listener, open }: NewConnection| {
        let (Ok(stream), Some(serve)) = (stream.into_tokio(), serve.get(listener)) else { return };
        let tracker = open.tracker.clone();
        let owner = Owner::unique();
        // Anything created for its calls inherits the owner.
        owner.set_current();
        let mut connection = serve.0(stream, peer, tracker.clone());
        let task = connections.spawn_local(async move {
            let owned = poll_fn(|cx| {
                owner.set_current();
                connection.as_mut().poll(cx)
            });
            owned.await;
            drop(connection);
            drop(open);
        });
        tracker.set_task(task.abort_handle());
    };
    loop {
        let incoming = tokio::select! {
            () = closing.cancelled() => break,
            incoming = receiver.recv() => incoming,
        };
        let Some(incoming) = incoming else { break };
        spawn(incoming);
    }
    while let Ok(incoming) = receiver.try_recv() {
        spawn(incoming);
    }
    connections.close();
    if tokio::time::timeout(drain_max, connections.wait()).await.is_err() {
        log!(
            events::DRAIN_CUT_OFF,
            connections = connections.len(),
            "graceful shutdown timed out; closing the remaining connections"
        );
    }
}
