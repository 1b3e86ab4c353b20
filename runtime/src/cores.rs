//! One current-thread runtime a core, and an acceptor that hands each connection to the core with
//! the fewest.
//!
//! A connection lives on one core from its first byte to its last, so nothing of a call crosses
//! threads. The acceptor balances by open connections: a proxy opens few and keeps them, and the
//! kernel's own hashing would load one core with most of them. How many there may be, and who has to give one up, is
//! in `connections.rs`.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::LocalOptions;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::connections::{Connection, Connections, Evicts};
use crate::courier;
use crate::drain::Draining;
use crate::seldom::Seldom;
use crate::stream::{Accepting, Listener, Loose, Peer, Stream};
use crate::turns::{self, Owner};

/// Accepted connections that may wait for a core to take them.
const HANDOVER_MAX: usize = 1_024;

/// The pause after an accept that failed for want of resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// How often the age of connections is looked at.
const TICK: Duration = Duration::from_secs(1);

/// How many cores to use, and what for.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// What their threads are called, with a number behind it: `top -H` tells listeners apart.
    pub name: &'static str,
    /// Runtimes, each on a thread of its own.
    pub count: usize,
    /// Connections open at the same time, over all cores and listeners; more are closed on arrival, unless
    /// another one is closed for them.
    pub connections_max: usize,
    /// Which one that may be.
    pub evicts: Evicts,
    /// How long a core that ends waits for its connections.
    pub drain_max: Duration,
}

/// What a core does with each connection of a listener. One is made on every core.
pub trait Serve: 'static {
    /// Serves the connection to its end, and marks its use in `own`; returns soon after the drain has started, as
    /// `own` passes it on.
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        own: Connection,
    ) -> impl Future<Output = ()> + 'static;
}

/// A type-erased [`Serve`].
///
/// Rust compiles a future in the crate that boxes it, at that crate's optimization level. Crates
/// with a hot path therefore box their own servers, and the code of the cores exists only once.
pub struct BoxServe(Box<dyn Fn(Stream, Peer, Connection) -> ConnectionFuture>);

type ConnectionFuture = Pin<Box<dyn Future<Output = ()>>>;

impl BoxServe {
    /// Erases the type of `serve`.
    pub fn new(serve: impl Serve) -> Self {
        Self(Box::new(move |stream, peer, handle| Box::pin(serve.connection(stream, peer, handle))))
    }
}

/// The running cores.
#[derive(Debug)]
pub struct Cores {
    threads: Vec<JoinHandle<()>>,
    acceptors: Vec<Arc<Acceptor>>,
    closing: CancellationToken,
}

/// Gives connections of one listener to the cores.
#[derive(Debug)]
pub struct Acceptor {
    desks: Arc<[Desk]>,
    /// Those of all listeners of these cores.
    all: Arc<Connections>,
    /// Which listener is this one's.
    listener: usize,
    refused: Seldom,
    failed: Seldom,
}

/// The way to one core.
#[derive(Clone, Debug)]
struct Desk {
    sender: mpsc::Sender<Handover>,
    open: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Handover {
    stream: Loose,
    peer: Peer,
    listener: usize,
    open: Open,
}

/// Counts a connection as open until it is dropped: on its core, and of its listener.
#[derive(Debug)]
struct Open {
    on_core: Arc<AtomicUsize>,
    own: Connection,
}

impl Open {
    fn count(on_core: &Arc<AtomicUsize>, own: Connection) -> Self {
        on_core.fetch_add(1, Ordering::Relaxed);
        Self { on_core: Arc::clone(on_core), own }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.on_core.fetch_sub(1, Ordering::Relaxed);
        self.own.forget();
    }
}

impl Cores {
    /// Starts the threads. `make` is called once on each.
    ///
    /// # Errors
    /// If a thread or its runtime cannot be made.
    pub fn start(
        options: Options,
        make: impl Fn(usize) -> BoxServe + Send + Sync + 'static,
    ) -> io::Result<Self> {
        Self::shared(options, 1, Box::new(move |index| vec![make(index)]))
    }

    /// Starts threads that several listeners share, so many. `make` gives on each thread what serves the
    /// connections of each listener, in their order.
    ///
    /// # Errors
    /// As of [`Cores::start`].
    pub fn shared(
        options: Options,
        listeners: usize,
        make: Box<dyn Fn(usize) -> Vec<BoxServe> + Send + Sync>,
    ) -> io::Result<Self> {
        let make = Arc::new(make);
        let closing = CancellationToken::new();
        let (mut threads, mut desks) = (Vec::new(), Vec::new());
        for index in 0..options.count.max(1) {
            let (sender, receiver) = mpsc::channel(HANDOVER_MAX);
            let (make, closing) = (Arc::clone(&make), closing.clone());
            let (made, is_made) = std::sync::mpsc::sync_channel(1);
            let runtime = move || -> io::Result<()> {
                let mut builder = tokio::runtime::Builder::new_current_thread();
                let runtime = builder.enable_all().build_local(LocalOptions::default())?;
                let serve = make(index);
                // Whoever starts the cores waits for this.
                let _ = made.send(());
                runtime.block_on(work(&serve, receiver, closing, options.drain_max));
                Ok(())
            };
            let thread = std::thread::Builder::new()
                .name(format!("{}-{index}", options.name))
                .spawn(move || {
                    if let Err(error) = runtime() {
                        tracing::error!(event = "core_failed", index, %error);
                    }
                })?;
            if is_made.recv().is_err() {
                return Err(io::Error::other(format!("core {index} could not be made")));
            }
            threads.push(thread);
            desks.push(Desk { sender, open: Arc::default() });
        }
        let all = Connections::new(listeners, options.connections_max, options.evicts);
        let acceptors = Acceptor::of_each(&all, &desks.into());
        Ok(Self { threads, acceptors, closing })
    }

    /// What gives connections of the first listener to these cores; mostly there is no other.
    pub fn acceptor(&self) -> Arc<Acceptor> {
        Arc::clone(&self.acceptors[0])
    }

    /// What gives them connections, one for each listener.
    pub fn acceptors(&self) -> &[Arc<Acceptor>] {
        &self.acceptors
    }

    /// Waits for every core to end; call after the drain has started and the acceptor has ended.
    /// What was accepted until then is served.
    pub fn join(self) {
        self.closing.cancel();
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!(event = "core_panicked");
            }
        }
    }
}

impl Acceptor {
    /// One for each listener.
    fn of_each(all: &Arc<Connections>, desks: &Arc<[Desk]>) -> Vec<Arc<Self>> {
        let of = |listener| Self {
            desks: Arc::clone(desks),
            all: Arc::clone(all),
            listener,
            refused: Seldom::default(),
            failed: Seldom::default(),
        };
        (0..all.listeners()).map(|listener| Arc::new(of(listener))).collect()
    }

    /// Accepts connections of everybody, as [`Acceptor::accept_from`].
    ///
    /// # Errors
    /// If the listener cannot be used.
    pub async fn accept(&self, listener: Listener, draining: Draining) -> io::Result<()> {
        self.accept_from(listener, draining, |_| true).await
    }

    /// Accepts connections until the drain starts, giving each to the core with the fewest. Those of peers that are
    /// not allowed are closed, and take nobody's place.
    ///
    /// # Errors
    /// If the listener cannot be used.
    pub async fn accept_from(
        &self,
        listener: Listener,
        draining: Draining,
        is_allowed: impl Fn(Peer) -> bool,
    ) -> io::Result<()> {
        // Its file goes when the accepting ends: who comes later finds nobody.
        let (listener, _file) = match listener {
            Listener::Tcp(tcp) => (Accepting::Tcp(tokio::net::TcpListener::from_std(tcp)?), None),
            Listener::Unix(socket) => {
                let (unix, file) = socket.into_parts();
                (Accepting::Unix(tokio::net::UnixListener::from_std(unix)?), Some(file))
            }
        };
        let mut seconds = tokio::time::interval(TICK);
        seconds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            let accepted = tokio::select! {
                () = draining.started() => break,
                // Listeners that share connections count their seconds once.
                _ = seconds.tick(), if self.listener == 0 => {
                    self.all.tick();
                    continue;
                }
                accepted = poll_fn(|cx| listener.poll(cx)) => accepted,
            };
            match accepted {
                Ok((stream, peer)) if is_allowed(peer) => self.hand_over(stream, peer),
                Ok(_) => {}
                // The peer went away, or file descriptors ran out: neither ends the listener.
                Err(error) => {
                    if let Some(number) = self.failed.count() {
                        tracing::warn!(event = "accept_failed", number, %error);
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        self.take_rest(listener, is_allowed)
    }

    /// Connections of this listener that are open now.
    pub fn connections(&self) -> usize {
        self.all.open(self.listener)
    }

    /// Takes what the kernel has accepted already: for its clients these are connections like any
    /// other, and what they send on them would be lost.
    fn take_rest(&self, listener: Accepting, is_allowed: impl Fn(Peer) -> bool) -> io::Result<()> {
        let listener = listener.leave()?;
        for _ in 0..HANDOVER_MAX {
            // Nobody waits any more, or the system refuses: either way this is the end.
            let Ok((stream, peer)) = listener.accept() else { break };
            if is_allowed(peer) {
                self.hand_over(stream, peer);
            }
        }
        Ok(())
    }

    fn hand_over(&self, stream: Loose, peer: Peer) {
        // One that has ended has the fewest for ever.
        let there = self.desks.iter().filter(|desk| !desk.sender.is_closed());
        let least = there.min_by_key(|desk| desk.open.load(Ordering::Relaxed));
        let Some(desk) = least else { return self.refuse(peer, "no core is left") };
        let listener = self.listener;
        let Some(own) = self.all.admit(listener, peer) else {
            return self.refuse(peer, "connections_max");
        };
        let open = Open::count(&desk.open, own);
        if desk.sender.try_send(Handover { stream, peer, listener, open }).is_err() {
            self.refuse(peer, "core is busy");
        }
    }

    /// Whoever is refused can come back at once: the log must not be theirs to fill.
    fn refuse(&self, peer: Peer, reason: &str) {
        if let Some(number) = self.refused.count() {
            tracing::warn!(event = "connection_refused", number, %peer, reason);
        }
    }
}

/// The life of one core: take connections until the end is near, then wait for them, within the
/// bound.
async fn work(
    serve: &[BoxServe],
    mut receiver: mpsc::Receiver<Handover>,
    closing: CancellationToken,
    drain_max: Duration,
) {
    // Ends with the core's runtime, when no task is left that it could wake.
    let courier = TaskTracker::new();
    courier.spawn_local(courier::serve());
    courier.spawn_local(turns::serve());
    let connections = TaskTracker::new();
    let take = |Handover { stream, peer, listener, open }: Handover| {
        let (Ok(stream), Some(serve)) = (stream.settle(), serve.get(listener)) else { return };
        let own = open.own.clone();
        let owner = Owner::of_connection();
        // Whatever it makes for its calls knows whose they are.
        owner.begin();
        let mut connection = serve.0(stream, peer, own.clone());
        let task = connections.spawn_local(async move {
            let owned = poll_fn(|cx| {
                owner.begin();
                connection.as_mut().poll(cx)
            });
            owned.await;
            drop(connection);
            drop(open);
        });
        own.is_served_by(task.abort_handle());
    };
    loop {
        let handover = tokio::select! {
            () = closing.cancelled() => break,
            handover = receiver.recv() => handover,
        };
        let Some(handover) = handover else { break };
        take(handover);
    }
    while let Ok(handover) = receiver.try_recv() {
        take(handover);
    }
    connections.close();
    if tokio::time::timeout(drain_max, connections.wait()).await.is_err() {
        tracing::warn!(event = "drain_cut_off", connections = connections.len());
    }
}

#[cfg(test)]
#[path = "cores_tests.rs"]
mod tests;
