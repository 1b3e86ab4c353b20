//! Exits on a signal during startup, while the node waits for its cluster or reads its stored
//! state.
//!
//! Nothing is in flight then, so a signal ends the process as soon as its data directory is closed.
//! The system would not wait for that, and would not end the first process of a container. SIGHUP,
//! which asks for a reload, is ignored.

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tollgate_cluster::JoinProgress;
use tollgate_runtime::drain::Signals;
use tollgate_runtime::systemd;

use crate::events::{self, log};

/// Longest wait for a node to close its data directory. The next start recovers as after a crash.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Exits the process on SIGINT or SIGTERM, until it is dropped or hands the signals on.
pub(super) struct EarlyExit {
    pub(super) progress: JoinProgress,
    _until: oneshot::Sender<()>,
}

impl EarlyExit {
    /// Begins to wait for a signal. With `has_data`, that cancels the start, which then unwinds.
    ///
    /// # Errors
    /// If the system refuses a thread or a handler.
    pub(super) fn start(has_data: bool) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut signals = {
            let _entered = runtime.enter();
            // The handler stays installed, and the node rereads its files once it serves.
            drop(signal(SignalKind::hangup())?);
            drop(signal(SignalKind::user_defined2())?);
            Signals::listen()?
        };
        let (until, over) = oneshot::channel::<()>();
        let progress = JoinProgress::default();
        let start = progress.clone();
        let wait = move || {
            let signal = runtime.block_on(async {
                tokio::select! {
                    signal = signals.next() => Some(signal),
                    _ = over => None,
                    // A member may wait for its peers for hours.
                    () = systemd::feed_watchdog() => None,
                }
            });
            if let Some(signal) = signal {
                log!(
                    events::EARLY_SHUTDOWN,
                    signal = signal.name(),
                    "stopped by a signal during startup, before serving any request"
                );
                if has_data {
                    start.cancel();
                    runtime.block_on(async {
                        tokio::time::timeout(CLOSE_TIMEOUT, signals.next()).await.ok()
                    });
                }
                std::process::exit(0);
            }
        };
        std::thread::Builder::new().name("early_end".to_owned()).spawn(wait)?;
        Ok(Self { progress, _until: until })
    }

    /// Hands the signals to the serving node; from now on they start a drain.
    ///
    /// # Errors
    /// If the process cannot install a handler, or a signal has cancelled the start.
    pub(super) fn listen(self) -> std::io::Result<Signals> {
        let signals = Signals::listen()?;
        if self.progress.is_cancelled() {
            return Err(std::io::ErrorKind::Interrupted.into());
        }
        Ok(signals)
    }
}
