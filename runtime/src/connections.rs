//! Who holds the connections of a listener, and which one is closed when it is full.
//!
//! As long as there is room, everybody may hold as many as they like: a proxy needs them. When the last one is
//! taken, a newcomer gets the place of an idle connection of an address that holds more than its own. So one address
//! cannot keep all others out, and what a proxy uses stays. A request costs a mark on its own connection; the lock
//! here is taken when a connection begins and ends.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;

use crate::seldom::Seldom;
use crate::stream::{Peer, subscriber};

/// Where several listeners share the connections, one part in so many is kept for those that have few: a flood of
/// one listener does not close the others.
pub(crate) const KEPT_PART: usize = 4;

/// Seconds without a request after which a connection is not in use any more, for [`Evicts::Idle`]. A new one has as
/// long for its handshake and its first request.
const IDLE_MIN: u32 = 2;

/// Addresses, and connections of each, that are scanned for one newcomer: this bounds the work of
/// an accept.
const ORIGINS_SCANNED: usize = 4;
const CONNECTIONS_SCANNED: usize = 256;

/// Of all connections, one part in so many may be on its way out beside them, within [`LEAVING_MAX`].
const LEAVING_PART: usize = 16;
const LEAVING_MAX: usize = 128;

/// Seconds after which an evicted connection is aborted: without a request in flight, and with one.
const IDLE_GRACE: u32 = 3;
const BUSY_GRACE: u32 = 10;

/// Marks a connection that has had no request yet; seconds do not come so far in 68 years.
const UNUSED: u32 = 1 << 31;

/// What a listener that is full closes for a newcomer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evicts {
    /// Connections that nobody has used for seconds.
    Idle,
    /// Those first, and if there are none, any other: probes and operators always get in.
    Any,
}

/// One connection, as whoever serves it marks its use. The default is one that nobody counts.
#[derive(Clone, Debug, Default)]
pub struct Connection(Option<Arc<Tracked>>);

/// A request in flight, until it is dropped.
#[derive(Debug)]
pub struct InUse(Connection);

/// What is known of one connection.
struct Tracked {
    all: Arc<Connections>,
    number: u64,
    listener: usize,
    /// Changes only under the lock of `all`.
    origin: Mutex<Origin>,
    /// The second in which it was used last; with [`UNUSED`], in which it began.
    used: AtomicU32,
    in_flight: AtomicU32,
    is_evicted: AtomicBool,
    /// Starts its drain.
    ending: OnceLock<CancellationToken>,
    task: OnceLock<AbortHandle>,
}

/// Whom connections come from: an address, of IPv6 the 64 bits that one customer is given, or this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Origin(Option<IpAddr>);

impl Origin {
    fn of(peer: Peer) -> Self {
        let Peer::Address(address) = peer else { return Self(None) };
        Self(Some(subscriber(address.ip())))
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

/// The connections of all listeners that share cores.
#[derive(Debug)]
pub(crate) struct Connections {
    /// Seconds since the start, counted by whoever accepts.
    now: AtomicU32,
    /// How many each listener has, without those that were evicted.
    open: Box<[AtomicUsize]>,
    most: usize,
    evicts: Evicts,
    held: Mutex<Held>,
    evicted: Seldom,
}

#[derive(Debug, Default)]
struct Held {
    next: u64,
    by_origin: HashMap<Origin, BTreeMap<u64, Arc<Tracked>>>,
    /// Who holds how many, the most last.
    ranks: BTreeSet<(usize, Origin)>,
    /// The connection that was scanned last: the next scan begins behind it.
    cursor: u64,
    /// Those that were evicted and have not ended, with the second in which they were.
    leaving: Vec<(Arc<Tracked>, u32)>,
}

impl Connections {
    /// Of so many listeners, and of one at least.
    pub(crate) fn new(listeners: usize, most: usize, evicts: Evicts) -> Arc<Self> {
        Arc::new(Self {
            now: AtomicU32::new(0),
            open: (0..listeners.max(1)).map(|_| AtomicUsize::new(0)).collect(),
            most,
            evicts,
            held: Mutex::default(),
            evicted: Seldom::default(),
        })
    }

    pub(crate) fn listeners(&self) -> usize {
        self.open.len()
    }

    /// How many `listener` has.
    pub(crate) fn open(&self, listener: usize) -> usize {
        self.open[listener].load(Ordering::Relaxed)
    }

    /// Counts another one of `listener`; nothing, if there is no room for `peer`.
    pub(crate) fn admit(self: &Arc<Self>, listener: usize, peer: Peer) -> Option<Connection> {
        let origin = Origin::of(peer);
        let mut held = self.held();
        if !self.has_room(listener) && !self.evict(&mut held, listener, origin) {
            return None;
        }
        held.next += 1;
        let own = Arc::new(Tracked {
            all: Arc::clone(self),
            number: held.next,
            listener,
            origin: Mutex::new(origin),
            used: AtomicU32::new(self.now.load(Ordering::Relaxed) | UNUSED),
            in_flight: AtomicU32::new(0),
            is_evicted: AtomicBool::new(false),
            ending: OnceLock::new(),
            task: OnceLock::new(),
        });
        held.insert(origin, Arc::clone(&own));
        self.open[listener].fetch_add(1, Ordering::Relaxed);
        Some(Connection(Some(own)))
    }

    /// A second has passed: those that were evicted and stay are cut off.
    pub(crate) fn tick(&self) {
        let now = self.now.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        let leaving = self.held().leaving.clone();
        for (own, since) in leaving {
            // Its token may have been set only after it was evicted.
            own.end();
            let (waited, is_busy) = (now.saturating_sub(since), own.usage(now).is_busy);
            if waited >= BUSY_GRACE || (waited >= IDLE_GRACE && !is_busy) {
                own.task.get().into_iter().for_each(AbortHandle::abort);
            }
        }
    }

    /// Whether another one may be opened: each listener counts at least as many as are kept for it.
    fn has_room(&self, listener: usize) -> bool {
        let counted = (0..self.open.len()).map(|other| {
            let open = self.open(other);
            if other == listener { open } else { open.max(self.kept()) }
        });
        counted.sum::<usize>() < self.most
    }

    fn kept(&self) -> usize {
        self.most / (KEPT_PART * self.open.len())
    }

    /// Makes room for a newcomer, if somebody holds more than it does and does not use it.
    fn evict(&self, held: &mut Held, listener: usize, newcomer: Origin) -> bool {
        if held.leaving.len() >= (self.most / LEAVING_PART).clamp(1, LEAVING_MAX) {
            return false;
        }
        let now = self.now.load(Ordering::Relaxed);
        // One of another listener makes room here only if that one has more than is kept for it.
        let is_of_use =
            |own: &Tracked| own.listener == listener || self.open(own.listener) > self.kept();
        let (own_count, mut cursor) = (held.count(newcomer), held.cursor);
        // Where probes always get in, one that has no connection gets one, however many others have one each.
        let is_first = self.evicts == Evicts::Any && own_count == 0;
        let least = if is_first { 1 } else { own_count + 2 };
        let more = held.ranks.iter().rev().take_while(|(count, _)| *count >= least);
        let found = more.take(ORIGINS_SCANNED).find_map(|(_, origin)| {
            let all = held.by_origin.get(origin)?;
            let behind = all.range((Excluded(cursor), Unbounded));
            let in_turn = behind.chain(all.range(..=cursor)).take(CONNECTIONS_SCANNED);
            let in_turn = in_turn.inspect(|(number, _)| cursor = **number);
            let of_use = in_turn.filter(|(_, own)| is_of_use(own));
            longest_idle(of_use.map(|(_, own)| (own, own.usage(now))), self.evicts).cloned()
        });
        held.cursor = cursor;
        let Some(own) = found else { return false };
        let origin = own.origin();
        held.remove(origin, own.number);
        held.leaving.push((Arc::clone(&own), now));
        self.open[own.listener].fetch_sub(1, Ordering::Relaxed);
        own.is_evicted.store(true, Ordering::Relaxed);
        own.end();
        if let Some(number) = self.evicted.count() {
            let advice = "the listener is full, and this address holds more of it than others";
            tracing::warn!(event = "connection_evicted", number, from = %origin, "{advice}");
        }
        self.has_room(listener)
    }

    /// One has ended.
    fn forget(&self, own: &Tracked) {
        let mut held = self.held();
        if own.is_evicted.load(Ordering::Relaxed) {
            held.leaving.retain(|(leaving, _)| leaving.number != own.number);
        } else {
            held.remove(own.origin(), own.number);
            self.open[own.listener].fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        // Nothing panics while it is held.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    fn count(&self, origin: Origin) -> usize {
        self.by_origin.get(&origin).map_or(0, BTreeMap::len)
    }

    fn insert(&mut self, origin: Origin, own: Arc<Tracked>) {
        let all = self.by_origin.entry(origin).or_default();
        self.ranks.remove(&(all.len(), origin));
        all.insert(own.number, own);
        self.ranks.insert((all.len(), origin));
    }

    fn remove(&mut self, origin: Origin, number: u64) -> Option<Arc<Tracked>> {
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

/// What a connection is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Usage {
    /// A request is in flight.
    is_busy: bool,
    /// Seconds since the last one, or since it began.
    idle: u32,
    was_used: bool,
}

/// Which of these connections is closed for a newcomer, if one may be.
fn longest_idle<T>(all: impl Iterator<Item = (T, Usage)>, evicts: Evicts) -> Option<T> {
    let may_go = |usage: &Usage| match evicts {
        Evicts::Idle => !usage.is_busy && usage.idle >= IDLE_MIN,
        Evicts::Any => true,
    };
    let all = all.filter(|(_, usage)| may_go(usage));
    // Of equals one that was of no use yet, and the oldest of those.
    let rank = |usage: &Usage| (usage.is_busy, u32::MAX - usage.idle, usage.was_used);
    all.min_by_key(|(_, usage)| rank(usage)).map(|(one, _)| one)
}

/// Without all others.
impl fmt::Debug for Tracked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracked").field("number", &self.number).finish_non_exhaustive()
    }
}

impl Tracked {
    fn usage(&self, now: u32) -> Usage {
        let used = self.used.load(Ordering::Relaxed);
        let idle = now.saturating_sub(used & !UNUSED);
        let is_busy = self.in_flight.load(Ordering::Relaxed) > 0;
        Usage { is_busy, idle, was_used: used & UNUSED == 0 }
    }

    fn origin(&self) -> Origin {
        *self.origin.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn end(&self) {
        self.ending.get().into_iter().for_each(CancellationToken::cancel);
    }
}

impl Connection {
    /// Marks that it was used now.
    pub fn touch(&self) {
        if let Some(own) = &self.0 {
            own.used.store(own.all.now.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    /// Marks it as in use until the result is dropped.
    #[must_use]
    pub fn begin(&self) -> InUse {
        if let Some(own) = &self.0 {
            own.in_flight.fetch_add(1, Ordering::Relaxed);
        }
        InUse(self.clone())
    }

    pub(crate) fn is_tracked(&self) -> bool {
        self.0.is_some()
    }

    /// Cancels `token` when the connection is evicted, or now if it already has been.
    pub(crate) fn cancel_on_eviction(&self, token: CancellationToken) {
        let Some(own) = &self.0 else { return };
        let _ = own.ending.set(token);
        if own.is_evicted.load(Ordering::Relaxed) {
            own.end();
        }
    }

    /// Replaces the proxy's address by that of the client, as the PROXY protocol reports it.
    pub fn set_peer(&self, peer: Peer) {
        let Some(own) = &self.0 else { return };
        let origin = Origin::of(peer);
        let mut held = own.all.held();
        if let Some(removed) = held.remove(own.origin(), own.number) {
            *own.origin.lock().unwrap_or_else(PoisonError::into_inner) = origin;
            held.insert(origin, removed);
        }
    }

    /// Whether it was evicted without ever having had a request.
    pub(crate) fn is_evicted_unused(&self) -> bool {
        let Some(own) = &self.0 else { return false };
        let Usage { is_busy, was_used, .. } = own.usage(0);
        own.is_evicted.load(Ordering::Relaxed) && !was_used && !is_busy
    }

    /// Names the task that serves it.
    pub(crate) fn is_served_by(&self, task: AbortHandle) {
        if let Some(own) = &self.0 {
            let _ = own.task.set(task);
        }
    }

    /// It has ended.
    pub(crate) fn forget(&self) {
        if let Some(own) = &self.0 {
            own.all.forget(own);
        }
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.touch();
        if let Some(own) = &self.0.0 {
            own.in_flight.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
#[path = "connections_tests.rs"]
mod tests;
