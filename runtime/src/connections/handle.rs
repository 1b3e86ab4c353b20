//! The handle by which a connection's task reports its use to the tracker.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tollgate_core::share::has_room;

use super::{ConnectionState, Origin, Usage};
use crate::stream::Peer;

/// A handle for marking a connection's use. The default is untracked.
#[derive(Clone, Debug, Default)]
pub struct Connection(pub(super) Option<Arc<ConnectionState>>);

/// A request in flight, until it is dropped.
#[derive(Debug)]
pub struct RequestGuard(Connection);

impl Connection {
    /// Marks that it was used now.
    pub fn touch(&self) {
        let Some(conn) = &self.0 else { return };
        conn.last_used.store(conn.all.now.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Marks it as in use until the result is dropped.
    #[must_use]
    pub fn start_request(&self) -> RequestGuard {
        if let Some(conn) = &self.0 {
            conn.in_flight.fetch_add(1, Ordering::Relaxed);
        }
        RequestGuard(self.clone())
    }

    pub(crate) fn is_tracked(&self) -> bool {
        self.0.is_some()
    }

    /// Cancels `token` when the connection is evicted, or now if it already has been.
    pub(crate) fn cancel_on_eviction(&self, token: CancellationToken) {
        let Some(conn) = &self.0 else { return };
        let _ = conn.drain_token.set(token);
        if conn.is_evicted.load(Ordering::Relaxed) {
            conn.start_drain();
        }
    }

    /// Replaces the proxy's address by that of the client, as the PROXY protocol reports it. Returns
    /// whether the connection is within that client's share.
    #[must_use]
    pub fn set_peer(&self, peer: Peer) -> bool {
        let Some(conn) = &self.0 else { return true };
        let origin = Origin::from_peer(peer);
        let all = &conn.all;
        let mut table = all.table();
        let Some(removed) = table.remove(conn.origin(), conn.number) else { return true };
        let is_within = has_room(all.max, all.counted(conn.listener), table.count(origin) + 1)
            || all.evict(&mut table, conn.listener, origin);
        *conn.peer.lock().unwrap_or_else(PoisonError::into_inner) = peer;
        table.insert(origin, removed);
        is_within
    }

    /// Whether the connection was evicted without ever having had a request.
    pub(crate) fn is_evicted_unused(&self) -> bool {
        let Some(conn) = &self.0 else { return false };
        let Usage { is_busy, was_used, .. } = conn.usage(0);
        conn.is_evicted.load(Ordering::Relaxed) && !was_used && !is_busy
    }

    /// Registers the task that serves it.
    pub(crate) fn set_task(&self, task: AbortHandle) {
        let Some(conn) = &self.0 else { return };
        let _ = conn.task.set(task);
        conn.abort_if_cut();
    }

    /// The task that serves it.
    pub fn task(&self) -> Option<&AbortHandle> {
        self.0.as_ref()?.task.get()
    }

    /// Unregisters the closed connection.
    pub(crate) fn release(&self) {
        let Some(conn) = &self.0 else { return };
        conn.all.release(conn);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.touch();
        let Some(conn) = &self.0.0 else { return };
        conn.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
