//! One current-thread runtime per core, and an acceptor that hands each connection to the core with
//! the fewest.
//!
//! A connection lives on one core from its first byte to its last, so nothing of a call crosses
//! threads. The acceptor balances by open connections: a proxy opens few and keeps them, and the
//! kernel's own hashing would load one core with most of them. Limits and eviction are in
//! `connections.rs`.

mod proxy_wait;
mod worker;

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use self::proxy_wait::IsProxy;
use self::proxy_wait::ProxyWait;
use self::worker::Worker;
use crate::connections::{Connection, Connections, EvictionPolicy};
use crate::drain::DrainSignal;
use crate::events::{self, log};
use crate::host::Host;
use crate::log_throttle::LogThrottle;
use crate::stream::{AsyncListener, Listener, Peer, StdStream, Stream};

/// Accepted connections that may wait for a core to take them.
const PENDING_MAX: usize = 1_024;

/// The pause after an accept that failed for want of resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// How often the age of connections is looked at.
const TICK: Duration = Duration::from_secs(1);

/// How many cores to use, and what for.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The thread name prefix, followed by an index, so that `top -H` distinguishes listeners.
    pub name: &'static str,
    /// Runtimes, each on a thread of its own.
    pub count: usize,
    /// Connections open at the same time, over all cores and listeners; more are closed on arrival,
    /// unless another one is closed for them.
    pub connections_max: usize,
    /// Which connections may be evicted.
    pub eviction: EvictionPolicy,
    /// How long a core waits for its connections at shutdown.
    pub drain_max: Duration,
}

/// Serves a listener's connections. Each core has its own instance.
pub trait Serve: 'static {
    /// Serves the connection until it closes, marking its use in the tracker. Returns soon after
    /// the tracker signals a drain.
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        tracker: Connection,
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
    workers: Vec<Worker>,
    acceptors: Vec<Arc<Acceptor>>,
    closing: CancellationToken,
}

/// Gives connections of one listener to the cores.
#[derive(Debug)]
pub struct Acceptor {
    cores: Arc<[CoreHandle]>,
    /// The connections of all listeners on these cores.
    all: Arc<Connections>,
    /// This listener's index.
    listener: usize,
    proxies: ProxyWait,
    refused: LogThrottle,
    failed: LogThrottle,
}

/// A handle for sending connections to one core.
#[derive(Clone, Debug)]
struct CoreHandle {
    sender: mpsc::Sender<NewConnection>,
    open: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct NewConnection {
    stream: StdStream,
    peer: Peer,
    listener: usize,
    open: OpenGuard,
}

/// Counts a connection as open until it is dropped: on its core, and of its listener.
#[derive(Debug)]
struct OpenGuard {
    on_core: Arc<AtomicUsize>,
    tracker: Connection,
}

impl OpenGuard {
    fn new(on_core: &Arc<AtomicUsize>, tracker: Connection) -> Self {
        on_core.fetch_add(1, Ordering::Relaxed);
        Self { on_core: Arc::clone(on_core), tracker }
    }
}

impl Drop for OpenGuard {
    fn drop(&mut self) {
        self.on_core.fetch_sub(1, Ordering::Relaxed);
        self.tracker.release();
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
        Self::start_on(None, options, make)
    }

    /// Like [`Cores::start`], with the first core on `host` if there is one.
    ///
    /// # Errors
    /// As of [`Cores::start`].
    pub fn start_on(
        host: Option<Host>,
        options: Options,
        make: impl Fn(usize) -> BoxServe + Send + Sync + 'static,
    ) -> io::Result<Self> {
        Self::shared(options, 1, host, Box::new(move |index| vec![make(index)]))
    }

    /// Starts threads shared by several listeners. `make` runs on each thread and returns one
    /// handler per listener, in order. The first core runs on `host`, if there is one.
    ///
    /// # Errors
    /// As of [`Cores::start`].
    pub fn shared(
        options: Options,
        listeners: usize,
        mut host: Option<Host>,
        make: Box<dyn Fn(usize) -> Vec<BoxServe> + Send + Sync>,
    ) -> io::Result<Self> {
        let make = Arc::new(make);
        let closing = CancellationToken::new();
        let (mut workers, mut cores) = (Vec::new(), Vec::new());
        for index in 0..options.count.max(1) {
            let (sender, receiver) = mpsc::channel(PENDING_MAX);
            let (make, closing) = (Arc::clone(&make), closing.clone());
            let make = move || make(index);
            workers.push(Worker::start(options, index, host.take(), make, receiver, closing)?);
            cores.push(CoreHandle { sender, open: Arc::default() });
        }
        let all = Connections::new(listeners, options.connections_max, options.eviction);
        let acceptors = Acceptor::per_listener(&all, &cores.into());
        Ok(Self { workers, acceptors, closing })
    }

    /// The first listener's acceptor; usually the only one.
    pub fn acceptor(&self) -> Arc<Acceptor> {
        Arc::clone(&self.acceptors[0])
    }

    /// One acceptor per listener.
    pub fn acceptors(&self) -> &[Arc<Acceptor>] {
        &self.acceptors
    }

    /// Waits for every core to end; call after the drain has started and the acceptor has ended.
    /// Connections accepted until then are served.
    pub fn join(self) {
        self.closing.cancel();
        self.workers.into_iter().for_each(Worker::join);
    }
}

impl Acceptor {
    /// Creates one acceptor for each listener.
    fn per_listener(all: &Arc<Connections>, cores: &Arc<[CoreHandle]>) -> Vec<Arc<Self>> {
        let build = |listener| Self {
            cores: Arc::clone(cores),
            all: Arc::clone(all),
            listener,
            proxies: ProxyWait::default(),
            refused: LogThrottle::default(),
            failed: LogThrottle::default(),
        };
        (0..all.listeners()).map(|listener| Arc::new(build(listener))).collect()
    }

    /// Names the peers that wait a moment for a connection if the listener is full. Only the first
    /// call counts.
    pub fn set_proxies(&self, is_proxy: IsProxy) {
        self.proxies.is_proxy.get_or_init(|| is_proxy);
    }

    /// Accepts connections from any peer, as [`Acceptor::accept_from`].
    ///
    /// # Errors
    /// If the listener cannot be used.
    pub async fn accept(&self, listener: Listener, draining: DrainSignal) -> io::Result<()> {
        self.accept_from(listener, draining, |_| true).await
    }

    /// Accepts connections until the drain starts, giving each to the core with the fewest. Those
    /// of peers that are not allowed are closed, without evicting another.
    ///
    /// # Errors
    /// If the listener cannot be used.
    pub async fn accept_from(
        &self,
        listener: Listener,
        draining: DrainSignal,
        is_allowed: impl Fn(Peer) -> bool,
    ) -> io::Result<()> {
        // The socket file is removed when accepting stops.
        let (listener, _file) = match listener {
            Listener::Tcp(tcp) => {
                (AsyncListener::Tcp(tokio::net::TcpListener::from_std(tcp)?), None)
            }
            Listener::Unix(socket) => {
                let (unix, file) = socket.into_parts();
                (AsyncListener::Unix(tokio::net::UnixListener::from_std(unix)?), Some(file))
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
                Ok((stream, peer)) => {
                    self.proxies.wait(peer, || self.all.has_room(self.listener, peer)).await;
                    self.dispatch(stream, peer, &is_allowed);
                }
                // The peer went away, or file descriptors ran out: neither ends the listener.
                Err(error) => {
                    if let Some(number) = self.failed.count() {
                        log!(
                            events::ACCEPT_FAILED,
                            number,
                            %error,
                            "cannot accept a connection; retrying"
                        );
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        self.accept_backlog(listener, is_allowed)
    }

    /// Connections of this listener that are open now.
    pub fn connections(&self) -> usize {
        self.all.open(self.listener)
    }

    /// Ends this listener's open connections from peers that are no longer allowed. To leave no gap,
    /// change what [`Acceptor::accept_from`] allows first.
    pub fn cut_unless(&self, is_allowed: impl Fn(Peer) -> bool) {
        self.all.cut_unless(self.listener, &is_allowed);
    }

    /// Drains the kernel's accept queue: those clients are already connected, and their requests
    /// would be lost.
    fn accept_backlog(
        &self,
        listener: AsyncListener,
        is_allowed: impl Fn(Peer) -> bool,
    ) -> io::Result<()> {
        let listener = listener.into_std()?;
        for _ in 0..PENDING_MAX {
            // Stop on an empty queue or any error.
            let Ok((stream, peer)) = listener.accept() else { break };
            self.dispatch(stream, peer, &is_allowed);
        }
        Ok(())
    }

    fn dispatch(&self, stream: StdStream, peer: Peer, is_allowed: &dyn Fn(Peer) -> bool) {
        if !is_allowed(peer) {
            return;
        }
        // Skip stopped cores, which would always have the fewest.
        let alive = self.cores.iter().filter(|core| !core.sender.is_closed());
        let least = alive.min_by_key(|core| core.open.load(Ordering::Relaxed));
        let Some(core) = least else { return self.refuse(peer, "no worker thread is running") };
        let listener = self.listener;
        let Some(tracker) = self.all.admit(listener, peer) else {
            return self.refuse(peer, "connections_max");
        };
        let open = OpenGuard::new(&core.open, tracker);
        // A cut between the first check and the admission has missed this connection.
        if !is_allowed(peer) {
            return;
        }
        if core.sender.try_send(NewConnection { stream, peer, listener, open }).is_err() {
            self.refuse(peer, "the worker thread's queue is full");
        }
    }

    /// Throttled, because refused clients can reconnect at once and would fill the log.
    fn refuse(&self, peer: Peer, reason: &str) {
        if let Some(number) = self.refused.count() {
            log!(
                events::CONNECTION_REFUSED,
                number,
                %peer,
                reason,
                "connection rejected: the listener is at capacity"
            );
        }
    }
}

#[cfg(test)]
#[path = "cores_tests.rs"]
mod tests;
