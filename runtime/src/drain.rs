//! Drain: finish what is in flight, take nothing new, end within a bound.
//!
//! One [`Drain`] belongs to a process; parts of it hold a [`Draining`] and end when told. The first
//! signal starts the drain, a second one ends the process at once.

use std::future::Future;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::connections::Connection;

/// What a peer is given that may be about to say something while a person waits for the end: as long as it takes
/// on this machine.
const MOMENT: Duration = Duration::from_millis(50);

/// Starts the drain.
#[derive(Clone, Debug, Default)]
pub struct Drain {
    token: CancellationToken,
    hurry: CancellationToken,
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

    /// Has it wait for nobody who asks nothing: a person waits for the end.
    pub fn hurry(&self) {
        self.hurry.cancel();
    }

    /// What a part of the process holds.
    pub fn watch(&self) -> Draining {
        let connection = Connection::default();
        Draining { token: self.token.clone(), hurry: self.hurry.clone(), connection }
    }
}

/// Tells a part of the process that the drain has started.
#[derive(Clone, Debug)]
pub struct Draining {
    token: CancellationToken,
    hurry: CancellationToken,
    /// The one connection that this is for, if it may have to end before the others.
    connection: Connection,
}

impl Draining {
    /// Whether it has started.
    pub fn has_started(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Waits until it starts.
    pub fn started(&self) -> impl Future<Output = ()> + Send + use<> {
        self.token.clone().cancelled_owned()
    }

    /// The same for one connection, and what starts it for that one alone.
    fn part(&self, connection: Connection) -> (Self, CancellationToken) {
        let token = self.token.child_token();
        (Self { token: token.clone(), hurry: self.hurry.clone(), connection }, token)
    }

    /// Waits for as long as a peer is given that may be about to say something: `most`, or only a moment if a
    /// person waits for the end, or if the peer has sent no request and others wait for its place.
    pub async fn courtesy(&self, most: Duration) {
        let most = if self.connection.is_evicted_unused() { MOMENT.min(most) } else { most };
        // In a box: connections keep room for it as long as they last, and need it once.
        Box::pin(async {
            let hurried = async {
                self.hurry.cancelled().await;
                sleep(MOMENT.min(most)).await;
            };
            tokio::select! {
                () = sleep(most) => {}
                () = hurried => {}
            }
        })
        .await;
    }
}

/// The signals that ask for an end. Made before the first is waited for, so that none is missed.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

/// Who asks for an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// SIGINT: a person at a terminal.
    Interrupt,
    /// SIGTERM: an orchestrator.
    Terminate,
}

impl Signals {
    /// Listens for both.
    ///
    /// # Errors
    /// If the process cannot install a handler.
    pub fn listen() -> std::io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Self { interrupt, terminate: signal(SignalKind::terminate())? })
    }

    /// The next one.
    pub async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.interrupt.recv() => Asked::Interrupt,
            _ = self.terminate.recv() => Asked::Terminate,
        }
    }
}

impl Asked {
    /// The signal's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Interrupt => "SIGINT",
            Self::Terminate => "SIGTERM",
        }
    }
}

impl Connection {
    /// What ends this connection: the drain, or that it is evicted.
    #[must_use]
    pub fn draining(&self, draining: &Draining) -> Draining {
        if !self.is_tracked() {
            return draining.clone();
        }
        let (part, token) = draining.part(self.clone());
        self.cancel_on_eviction(token);
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_is_not_kept_waiting_by_courtesy() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let drain = Drain::new();
        let draining = drain.watch();
        // Longer than any test.
        let courtesy = draining.courtesy(Duration::from_secs(3_600));
        runtime.block_on(async { tokio::join!(courtesy, async { drain.hurry() }) });
    }
}
