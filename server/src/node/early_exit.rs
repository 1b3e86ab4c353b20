//! Exits on a signal during startup, while the node waits for its cluster or reads its stored
//! state.
//!
//! Nothing is in flight then, so a signal ends the process at once. The system would do that by
//! itself, but not for the first process of a container. SIGHUP, which asks for a reload, is
//! ignored.

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tollgate_runtime::drain::Signals;
use tollgate_runtime::systemd;

use crate::events::{self, log};

/// Exits the process on SIGINT or SIGTERM, until it is dropped or hands the signals on.
#[derive(Debug)]
pub(super) struct EarlyExit {
    _until: oneshot::Sender<()>,
}

impl EarlyExit {
    /// Begins to wait for a signal.
    ///
    /// # Errors
    /// If the system refuses a thread or a handler.
    pub(super) fn start() -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut signals = {
            let _entered = runtime.enter();
            // The handler stays installed, and the node rereads its files once it serves.
            drop(signal(SignalKind::hangup())?);
            Signals::listen()?
        };
        let (until, over) = oneshot::channel::<()>();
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
                std::process::exit(0);
            }
        };
        std::thread::Builder::new().name("early_end".to_owned()).spawn(wait)?;
        Ok(Self { _until: until })
    }

    /// Hands the signals to the serving node; from now on they start a drain.
    ///
    /// # Errors
    /// If the process cannot install a handler.
    pub(super) fn listen(self) -> std::io::Result<Signals> {
        Signals::listen()
    }
}
