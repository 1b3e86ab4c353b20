//! The end of a node that serves nobody yet, because it waits for its cluster or reads what it kept.
//!
//! Nothing is in flight then, so a signal ends the process at once. The system would do that by itself, but not
//! for the first process of a container.

use tokio::sync::oneshot;
use tollgate_runtime::drain::Signals;

/// Ends the process at SIGINT or SIGTERM until somebody listens, or this is dropped.
#[derive(Debug)]
pub(super) struct EarlyEnd {
    _until: oneshot::Sender<()>,
}

impl EarlyEnd {
    /// Begins to wait for a signal.
    ///
    /// # Errors
    /// If the system refuses a thread or a handler.
    pub(super) fn begin() -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut signals = {
            let _entered = runtime.enter();
            Signals::listen()?
        };
        let (until, over) = oneshot::channel::<()>();
        let wait = move || {
            let asked = runtime.block_on(async {
                tokio::select! {
                    asked = signals.next() => Some(asked),
                    _ = over => None,
                }
            });
            if let Some(asked) = asked {
                tracing::info!(
                    event = "early_shutdown",
                    signal = asked.name(),
                    "no request was served"
                );
                std::process::exit(0);
            }
        };
        std::thread::Builder::new().name("early_end".to_owned()).spawn(wait)?;
        Ok(Self { _until: until })
    }

    /// Leaves the signals to who serves: from now on they begin a drain.
    ///
    /// # Errors
    /// If the process cannot install a handler.
    pub(super) fn listen(self) -> std::io::Result<Signals> {
        Signals::listen()
    }
}
