//! Connection pools, by endpoint.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::{self, Arc};
use std::time::Duration;

use foldhash::HashMap;
use tokio::task::JoinSet;
use tollgate_core::time::{Clock, Monotonic};

use super::endpoint::Endpoint;
use super::http1::Http1Connection;
use super::http2::Http2Pool;

/// Idle connections per endpoint and core.
const IDLE_MAX: usize = 256;

/// How often idle connections, and aged ones over HTTP/2, are dropped.
const SWEEP: Duration = Duration::from_secs(1);

/// The expiry of a connection without a maximum age.
pub(super) const NEVER: Monotonic = Monotonic::from_nanos(u64::MAX);

/// Which connections a request may go over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reuse {
    /// Also one that was used before.
    Any,
    /// Only one opened after this connection number: the server closed the one tried, and maybe all
    /// of that age.
    NewerThan(u64),
}

/// One core's pools, keyed by the endpoint's address in memory. New settings create a new endpoint,
/// so no connection is reused under different settings.
#[derive(Debug)]
pub(super) struct Pools {
    all: RefCell<HashMap<usize, PoolEntry>>,
    /// The pools that logins own.
    private: RefCell<Vec<Weak<Pool>>>,
    /// The task that closes idle connections.
    sweeper: RefCell<JoinSet<()>>,
    /// Connections over HTTP/2 that were opened so far.
    opened: Rc<Cell<u64>>,
    idle: Rc<IdleSlots>,
    clock: SharedClock,
}

type PoolEntry = (sync::Weak<Endpoint>, Rc<Pool>);

/// The connections to one endpoint.
#[derive(Debug)]
pub(super) struct Pool {
    /// Used LIFO, so that the others can expire.
    http1: RefCell<Vec<IdleConnection>>,
    http1_max: usize,
    idle: Rc<IdleSlots>,
    pub(super) http2: Http2Pool,
    /// The idle timeout.
    idle_max: Cell<Duration>,
    clock: SharedClock,
}

/// Bounds the idle connections of all of a core's pools: each holds a reference to `count`.
#[derive(Debug)]
struct IdleSlots {
    count: Rc<()>,
    max: usize,
}

#[derive(Debug)]
struct IdleConnection {
    conn: Box<Http1Connection>,
    _slot: Rc<()>,
}

impl IdleSlots {
    fn is_full(&self) -> bool {
        Rc::strong_count(&self.count) > self.max
    }
}

/// One core's handle to the clock. Every request clones it, and cores would contend for the count
/// of the `Arc`.
#[derive(Clone)]
pub(crate) struct SharedClock(Rc<Arc<dyn Clock>>);

impl SharedClock {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self(Rc::new(clock))
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.0.monotonic()
    }
}

tollgate_core::partial_debug!(SharedClock, "Clocked");

impl Pools {
    /// Pools that keep at most `idle_max` idle connections together.
    pub(super) fn new(clock: Arc<dyn Clock>, idle_max: usize) -> Self {
        Self {
            all: RefCell::default(),
            private: RefCell::default(),
            sweeper: RefCell::default(),
            opened: Rc::default(),
            idle: Rc::new(IdleSlots { count: Rc::default(), max: idle_max }),
            clock: SharedClock::new(clock),
        }
    }

    pub(super) const fn clock(&self) -> &SharedClock {
        &self.clock
    }

    pub(super) fn opened(&self) -> u64 {
        self.opened.get()
    }

    /// The endpoint's pool, with `idle_max` as its idle timeout.
    pub(super) fn get(self: &Rc<Self>, endpoint: &Arc<Endpoint>, idle_max: Duration) -> Rc<Pool> {
        let key = Arc::as_ptr(endpoint) as usize;
        if let Some((_, pool)) = self.all.borrow().get(&key) {
            pool.idle_max.set(idle_max);
            return Rc::clone(pool);
        }
        let pool = self.new_pool(IDLE_MAX, idle_max);
        // The weak handle keeps the address from being reused while the pool exists.
        self.all.borrow_mut().insert(key, (Arc::downgrade(endpoint), Rc::clone(&pool)));
        pool
    }

    /// A pool for one connection, which closes when the pool is dropped or idle.
    pub(super) fn new_private(self: &Rc<Self>, idle_max: Duration) -> Rc<Pool> {
        let pool = self.new_pool(1, idle_max);
        self.private.borrow_mut().push(Rc::downgrade(&pool));
        pool
    }

    #[cold]
    fn new_pool(self: &Rc<Self>, http1_max: usize, idle_max: Duration) -> Rc<Pool> {
        let mut sweeper = self.sweeper.borrow_mut();
        if sweeper.is_empty() {
            sweeper.spawn_local(sweep(Rc::downgrade(self)));
        }
        Rc::new(Pool {
            http1: RefCell::default(),
            http1_max,
            idle: Rc::clone(&self.idle),
            http2: Http2Pool::new(Rc::clone(&self.opened), self.clock.clone()),
            idle_max: Cell::new(idle_max),
            clock: self.clock.clone(),
        })
    }
}

/// Closes idle connections; nothing polls them, so a close by the server goes unnoticed.
async fn sweep(pools: Weak<Pools>) {
    loop {
        tokio::time::sleep(SWEEP).await;
        let Some(pools) = pools.upgrade() else { return };
        let now = pools.clock.now();
        let mut all = pools.all.borrow_mut();
        all.retain(|_, (endpoint, _)| endpoint.strong_count() > 0);
        all.values().for_each(|(_, pool)| pool.sweep(now));
        let mut private = pools.private.borrow_mut();
        private.retain(|pool| pool.strong_count() > 0);
        private.iter().filter_map(Weak::upgrade).for_each(|pool| pool.sweep(now));
    }
}

impl Pool {
    /// Takes a usable connection, and drops those that are aged, closed or about to be closed.
    pub(super) fn take(&self, now: Monotonic) -> Option<Box<Http1Connection>> {
        loop {
            let mut conn = self.http1.borrow_mut().pop()?.conn;
            let is_fresh = self.is_fresh(conn.last_used, now) && conn.is_within_keep_alive(now);
            if is_fresh && now < conn.expires_at && conn.is_ready() {
                return Some(conn);
            }
        }
    }

    /// Adds an idle connection.
    pub(super) fn put(&self, mut conn: Box<Http1Connection>) {
        conn.last_used = self.clock.now();
        let mut http1 = self.http1.borrow_mut();
        if http1.len() < self.http1_max && !self.idle_max.get().is_zero() && !self.idle.is_full() {
            http1.push(IdleConnection { conn, _slot: Rc::clone(&self.idle.count) });
        }
    }

    /// Whether a connection that was used then may be used again.
    pub(super) fn is_fresh(&self, used: Monotonic, now: Monotonic) -> bool {
        now.since(used) < self.idle_max.get()
    }

    fn sweep(&self, now: Monotonic) {
        let mut http1 = self.http1.borrow_mut();
        // Otherwise the remains of a flood would keep other endpoints from reusing any connection.
        let is_crowded = self.idle.is_full();
        let is_unwanted = |it: &&IdleConnection| {
            let used = it.conn.last_used;
            !self.is_fresh(used, now) || is_crowded && now.since(used) >= SWEEP
        };
        let idle = http1.iter().take_while(is_unwanted).count();
        http1.drain(..idle);
        self.http2.sweep(now, |used| self.is_fresh(used, now));
    }
}
