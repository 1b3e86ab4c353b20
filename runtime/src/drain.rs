//! Drain: finish what is in flight, take nothing new, end within a bound.
//!
//! One [`Drain`] belongs to a process; parts of it hold a [`DrainSignal`] and stop when it fires.
//! The first signal starts the drain, a second one ends the process at once.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::connections::Connection;

/// The grace period for a peer that may be about to send, when shutdown is urgent: enough for a
/// local peer.
const SHORT_GRACE: Duration = Duration::from_millis(50);

/// Starts the drain.
#[derive(Clone, Debug, Default)]
pub struct Drain {
    token: CancellationToken,
    expedite: CancellationToken,
}

impl Drain {
    /// A drain that has not started.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts it. Repeating changes nothing.
    pub fn start(&self) {
        self.token.cancel();
    }

    /// Shortens the wait for idle peers, because a person is waiting for the exit.
    pub fn expedite(&self) {
        self.expedite.cancel();
    }

    /// A signal for one part of the process.
    pub fn watch(&self) -> DrainSignal {
        let connection = Connection::default();
        DrainSignal { token: self.token.clone(), expedite: self.expedite.clone(), connection }
    }
}

/// Notifies a part of the process that the drain has started.
#[derive(Clone, Debug)]
pub struct DrainSignal {
    token: CancellationToken,
    expedite: CancellationToken,
    /// The one connection that this is for, if it may have to end before the others.
    connection: Connection,
}

impl DrainSignal {
    /// Whether the drain has started.
    pub fn has_started(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Waits until it starts.
    pub fn started(&self) -> impl Future<Output = ()> + Send + use<> {
        Started {
            token: self.token.clone(),
            waker: None,
            wait: self.token.clone().cancelled_owned(),
        }
    }

    /// Holds a queued request back. Returns `false` as soon as it is known that the process exits,
    /// `drain_timeout` after the drain's start, before the request can finish.
    pub async fn delay(&self, delay: Duration, drain_timeout: Duration) -> bool {
        let due = sleep(delay);
        let due_at = due.deadline();
        let too_late = async {
            self.started().await;
            // The request needs the other half.
            if due_at <= sleep(drain_timeout / 2).deadline() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = due => true,
            () = too_late => false,
        }
    }

    /// A signal for one connection, and the token that fires only that signal.
    fn for_connection(&self, connection: Connection) -> (Self, CancellationToken) {
        let token = self.token.child_token();
        (Self { token: token.clone(), expedite: self.expedite.clone(), connection }, token)
    }

    /// Waits the given time for a peer that may be about to send. The wait is cut short if the
    /// drain is expedited, or the connection was evicted without ever sending a request.
    pub async fn grace_period(&self, max: Duration) {
        let max = if self.connection.is_evicted_unused() { SHORT_GRACE.min(max) } else { max };
        // Boxed: every connection's future would carry this state, but needs it only once.
        Box::pin(async {
            let expedited = async {
                self.expedite.cancelled().await;
                sleep(SHORT_GRACE.min(max)).await;
            };
            tokio::select! {
                () = sleep(max) => {}
                () = expedited => {}
            }
        })
        .await;
    }
}

pin_project! {
    /// Waits for a token. Every step of a connection polls it, so it registers a waker only once.
    struct Started {
        token: CancellationToken,
        // The registered waker.
        waker: Option<Waker>,
        #[pin]
        wait: WaitForCancellationFutureOwned,
    }
}

impl Future for Started {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        if !this.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            *this.waker = Some(cx.waker().clone());
        } else if !this.token.is_cancelled() {
            return Poll::Pending;
        }
        this.wait.poll(cx)
    }
}

/// The shutdown signal handlers. Installed before the first wait, so that no signal is missed.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    ignores_terminate: bool,
}

tollgate_core::named_enum! {
    /// The signal that requested shutdown.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ShutdownSignal {
        /// SIGINT: a person at a terminal.
        Interrupt = "SIGINT",
        /// SIGTERM: an orchestrator.
        Terminate = "SIGTERM",
    }
}

impl Signals {
    /// Listens for both.
    ///
    /// # Errors
    /// If the process cannot install a handler.
    pub fn listen() -> std::io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Self {
            interrupt,
            terminate: signal(SignalKind::terminate())?,
            ignores_terminate: false,
        })
    }

    /// Ignores SIGTERM from now on.
    pub const fn ignore_terminate(&mut self) {
        self.ignores_terminate = true;
    }

    /// The next one.
    pub async fn next(&mut self) -> ShutdownSignal {
        tokio::select! {
            _ = self.interrupt.recv() => ShutdownSignal::Interrupt,
            _ = self.terminate.recv(), if !self.ignores_terminate => ShutdownSignal::Terminate,
        }
    }
}

impl Connection {
    /// A drain signal that also fires when this connection is evicted.
    #[must_use]
    pub fn draining(&self, draining: &DrainSignal) -> DrainSignal {
        if !self.is_tracked() {
            return draining.clone();
        }
        let (part, token) = draining.for_connection(self.clone());
        self.cancel_on_eviction(token);
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expedited_drain_shortens_grace_period() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let drain = Drain::new();
        let draining = drain.watch();
        // Longer than any test.
        let grace_period = draining.grace_period(Duration::from_secs(3_600));
        runtime.block_on(async { tokio::join!(grace_period, async { drain.expedite() }) });
    }
}
