//! Tracks a listener's connections by client address, and picks one to evict when it is full.
//!
//! An address may open connections within [its share](tollgate_core::share), which is nearly all of
//! them if it is alone, as a proxy is. Beyond that, a new connection replaces an idle one of an
//! address that has more than its own. So one address cannot lock others out, and a proxy's active
//! connections stay. A request only marks its connection; the lock is taken on open and close.

mod handle;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::{self, AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tollgate_core::share::{self, has_room};

pub use self::handle::{Connection, RequestGuard};
use crate::events::{self, log};
use crate::log_throttle::LogThrottle;
use crate::stream::{Peer, subscriber_prefix};

/// When listeners share capacity, 1/N of it is reserved for those with few connections, so a flood
/// on one does not shut out the others.
pub(crate) const RESERVED_DIVISOR: usize = 4;

/// Seconds without a request after which a connection is not in use any more, for
/// [`EvictionPolicy::Idle`]. A new one has as long for its handshake and its first request.
const IDLE_MIN: u32 = 2;

/// Addresses, and connections of each, scanned for one newcomer; bounds the work of an accept.
const ORIGINS_SCANNED: usize = 4;
const CONNECTIONS_SCANNED: usize = 256;

/// An extra 1/N of the capacity may be closing after eviction, up to [`CLOSING_MAX`].
const CLOSING_DIVISOR: usize = 16;
const CLOSING_MAX: usize = 128;

/// Seconds after which an evicted connection is aborted: without a request in flight, and with one.
const IDLE_GRACE: u32 = 3;
const BUSY_GRACE: u32 = 10;

/// Flags a connection with no request yet; the seconds counter needs 68 years to reach it.
const UNUSED: u32 = 1 << 31;

/// Which connections a full listener may close for a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// Connections that nobody has used for seconds.
    Idle,
    /// Idle connections first, and then any other, so that probes and operators always get in.
    Any,
}

/// The state of one connection.
struct ConnectionState {
    all: Arc<Connections>,
    number: u64,
    listener: usize,
    /// Changes only under the lock of `all`.
    peer: Mutex<Peer>,
    /// The second in which it was used last; with [`UNUSED`], in which it began.
    last_used: AtomicU32,
    in_flight: AtomicU32,
    is_evicted: AtomicBool,
    /// Whether its peer has lost its access, so that its task must end at once.
    is_cut: AtomicBool,
    /// Starts its drain.
    drain_token: OnceLock<CancellationToken>,
    task: OnceLock<AbortHandle>,
}

/// A connection's source: an IPv4 address, an IPv6 /64, or this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Origin(Option<IpAddr>);

impl Origin {
    fn from_peer(peer: Peer) -> Self {
        let Peer::Address(address) = peer else { return Self(None) };
        Self(Some(subscriber_prefix(address.ip())))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(address) => address.fmt(f),
            None => f.write_str("unix"),
        }
    }
}

/// The connections that one address can have at one of these listeners, if it is alone.
pub const fn largest_share(max: usize, listeners: usize) -> usize {
    share::largest(max) - reserved(max, listeners) * listeners.saturating_sub(1)
}

/// The connections that are kept for each listener.
const fn reserved(max: usize, listeners: usize) -> usize {
    max / (RESERVED_DIVISOR * listeners)
}

/// The connections of all listeners that share cores.
#[derive(Debug)]
pub(crate) struct Connections {
    /// Seconds since the start, counted by the acceptor.
    now: AtomicU32,
    /// How many each listener has, without those that were evicted.
    open: Box<[AtomicUsize]>,
    max: usize,
    eviction: EvictionPolicy,
    table: Mutex<Table>,
    evicted: LogThrottle,
}

#[derive(Debug, Default)]
struct Table {
    next: u64,
    by_origin: HashMap<Origin, BTreeMap<u64, Arc<ConnectionState>>>,
    /// Origins by ascending connection count.
    ranks: BTreeSet<(usize, Origin)>,
    /// The connection that was scanned last: the next scan begins behind it.
    cursor: u64,
    /// Evicted connections still open, with the second of eviction.
    closing: Vec<(Arc<ConnectionState>, u32)>,
}

impl Connections {
    /// Creates a tracker for at least one listener.
    pub(crate) fn new(listeners: usize, max: usize, eviction: EvictionPolicy) -> Arc<Self> {
        Arc::new(Self {
            now: AtomicU32::new(0),
            open: (0..listeners.max(1)).map(|_| AtomicUsize::new(0)).collect(),
            max,
            eviction,
            table: Mutex::default(),
            evicted: LogThrottle::default(),
        })
    }

    pub(crate) fn listeners(&self) -> usize {
        self.open.len()
    }

    /// How many `listener` has.
    pub(crate) fn open(&self, listener: usize) -> usize {
        self.open[listener].load(Ordering::Relaxed)
    }

    /// Whether `peer` would get a connection of `listener` without evicting another.
    pub(crate) fn has_room(&self, listener: usize, peer: Peer) -> bool {
        self.fits(&self.table(), listener, Origin::from_peer(peer))
    }

    fn fits(&self, table: &Table, listener: usize, origin: Origin) -> bool {
        // A load balancer that fills its share at one listener still reaches the others.
        let is_reserved = self.open(listener) < self.reserved();
        let own = if is_reserved { 0 } else { table.count(origin) + 1 };
        has_room(self.max, self.counted(listener) + 1, own)
    }

    /// Registers a connection of `listener`; `None` if there is no capacity for `peer`.
    pub(crate) fn admit(self: &Arc<Self>, listener: usize, peer: Peer) -> Option<Connection> {
        let origin = Origin::from_peer(peer);
        let mut table = self.table();
        if !self.fits(&table, listener, origin) && !self.evict(&mut table, listener, origin) {
            return None;
        }
        table.next += 1;
        let conn = Arc::new(ConnectionState {
            all: Arc::clone(self),
            number: table.next,
            listener,
            peer: Mutex::new(peer),
            last_used: AtomicU32::new(self.now.load(Ordering::Relaxed) | UNUSED),
            in_flight: AtomicU32::new(0),
            is_evicted: AtomicBool::new(false),
            is_cut: AtomicBool::new(false),
            drain_token: OnceLock::new(),
            task: OnceLock::new(),
        });
        table.insert(origin, Arc::clone(&conn));
        self.open[listener].fetch_add(1, Ordering::Relaxed);
        Some(Connection(Some(conn)))
    }

    /// Advances one second and aborts evicted connections past their grace period.
    pub(crate) fn tick(&self) {
        let now = self.now.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        let closing = self.table().closing.clone();
        for (conn, since) in closing {
            // Its token may have been set only after it was evicted.
            conn.start_drain();
            let (waited, is_busy) = (now.saturating_sub(since), conn.usage(now).is_busy);
            if waited >= BUSY_GRACE || (waited >= IDLE_GRACE && !is_busy) {
                conn.task.get().into_iter().for_each(AbortHandle::abort);
            }
        }
    }

    /// Ends the connections of `listener` whose peers are not allowed, with their requests.
    pub(crate) fn cut_unless(&self, listener: usize, is_allowed: &dyn Fn(Peer) -> bool) {
        let open: Vec<_> = {
            let table = self.table();
            let closing = table.closing.iter().map(|(conn, _)| conn);
            let all = table.by_origin.values().flat_map(BTreeMap::values).chain(closing);
            all.filter(|conn| conn.listener == listener).cloned().collect()
        };
        for conn in open.iter().filter(|conn| !is_allowed(conn.peer())) {
            conn.is_cut.store(true, Ordering::SeqCst);
            conn.abort_if_cut();
        }
    }

    /// The connections that count against one of `listener`. Other listeners count as at least their
    /// reservation.
    fn counted(&self, listener: usize) -> usize {
        let counted = (0..self.open.len()).map(|other| {
            let open = self.open(other);
            if other == listener { open } else { open.max(self.reserved()) }
        });
        counted.sum()
    }

    fn reserved(&self) -> usize {
        reserved(self.max, self.open.len())
    }

    /// Evicts a connection of an address that has more than the newcomer, if the policy allows.
    fn evict(&self, table: &mut Table, listener: usize, newcomer: Origin) -> bool {
        if table.closing.len() >= (self.max / CLOSING_DIVISOR).clamp(1, CLOSING_MAX) {
            return false;
        }
        let now = self.now.load(Ordering::Relaxed);
        // Evicting from another listener helps only if it is above its reservation.
        let frees_slot = |conn: &ConnectionState| {
            conn.listener == listener || self.open(conn.listener) > self.reserved()
        };
        let (own_count, mut cursor) = (table.count(newcomer), table.cursor);
        // Where probes always get in, one that has no connection gets one, however many others have
        // one each.
        let is_first = self.eviction == EvictionPolicy::Any && own_count == 0;
        let least = if is_first { 1 } else { own_count + 2 };
        let more = table.ranks.iter().rev().take_while(|(count, _)| *count >= least);
        let victim = more.take(ORIGINS_SCANNED).find_map(|(_, origin)| {
            let all = table.by_origin.get(origin)?;
            let after = all.range((Excluded(cursor), Unbounded));
            let scanned = after.chain(all.range(..=cursor)).take(CONNECTIONS_SCANNED);
            let scanned = scanned.inspect(|(number, _)| cursor = **number);
            let candidates = scanned.filter(|(_, conn)| frees_slot(conn));
            longest_idle(candidates.map(|(_, conn)| (conn, conn.usage(now))), self.eviction)
                .cloned()
        });
        table.cursor = cursor;
        let Some(conn) = victim else { return false };
        let origin = conn.origin();
        table.remove(origin, conn.number);
        table.closing.push((Arc::clone(&conn), now));
        self.open[conn.listener].fetch_sub(1, Ordering::Relaxed);
        conn.is_evicted.store(true, Ordering::Relaxed);
        conn.start_drain();
        if let Some(number) = self.evicted.count() {
            let advice = "listener is full; closing a connection from the busiest IP address";
            log!(events::CONNECTION_EVICTED, number, from = %origin, "{advice}");
        }
        self.counted(listener) < self.max
    }

    /// Removes a closed connection.
    fn release(&self, conn: &ConnectionState) {
        let mut table = self.table();
        if conn.is_evicted.load(Ordering::Relaxed) {
            table.closing.retain(|(closing, _)| closing.number != conn.number);
        } else {
            table.remove(conn.origin(), conn.number);
            self.open[conn.listener].fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        // Nothing panics while it is held.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn count(&self, origin: Origin) -> usize {
        self.by_origin.get(&origin).map_or(0, BTreeMap::len)
    }

    fn insert(&mut self, origin: Origin, conn: Arc<ConnectionState>) {
        let all = self.by_origin.entry(origin).or_default();
        self.ranks.remove(&(all.len(), origin));
        all.insert(conn.number, conn);
        self.ranks.insert((all.len(), origin));
    }

    fn remove(&mut self, origin: Origin, number: u64) -> Option<Arc<ConnectionState>> {
        let all = self.by_origin.get_mut(&origin)?;
        let count = all.len();
        let removed = all.remove(&number)?;
        self.ranks.remove(&(count, origin));
        if count > 1 {
            self.ranks.insert((count - 1, origin));
        } else {
            self.by_origin.remove(&origin);
        }
        Some(removed)
    }
}

/// A connection's activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Usage {
    /// A request is in flight.
    is_busy: bool,
    /// Seconds since the last one, or since it began.
    idle: u32,
    was_used: bool,
}

/// Chooses the connection to evict for a new one, if the policy permits any.
fn longest_idle<T>(all: impl Iterator<Item = (T, Usage)>, eviction: EvictionPolicy) -> Option<T> {
    let is_evictable = |usage: &Usage| match eviction {
        EvictionPolicy::Idle => !usage.is_busy && usage.idle >= IDLE_MIN,
        EvictionPolicy::Any => true,
    };
    let all = all.filter(|(_, usage)| is_evictable(usage));
    // Ties go to a never-used connection, then to the oldest.
    let rank = |usage: &Usage| (usage.is_busy, u32::MAX - usage.idle, usage.was_used);
    all.min_by_key(|(_, usage)| rank(usage)).map(|(one, _)| one)
}

// Omits the shared tracker.
tollgate_core::partial_debug!(ConnectionState { number, .. });

impl ConnectionState {
    fn usage(&self, now: u32) -> Usage {
        let last_used = self.last_used.load(Ordering::Relaxed);
        let idle = now.saturating_sub(last_used & !UNUSED);
        let is_busy = self.in_flight.load(Ordering::Relaxed) > 0;
        Usage { is_busy, idle, was_used: last_used & UNUSED == 0 }
    }

    fn peer(&self) -> Peer {
        *self.peer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn origin(&self) -> Origin {
        Origin::from_peer(self.peer())
    }

    /// The cut and the task arrive in either order, from two threads.
    fn abort_if_cut(&self) {
        atomic::fence(Ordering::SeqCst);
        if self.is_cut.load(Ordering::SeqCst)
            && let Some(task) = self.task.get()
        {
            task.abort();
        }
    }

    fn start_drain(&self) {
        self.drain_token.get().into_iter().for_each(CancellationToken::cancel);
    }
}

#[cfg(test)]
#[path = "connections_tests.rs"]
mod tests;
