//! Edges that have a stream to this node, or had one a moment ago.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic, Wall};
use tollgate_registry::EdgeReport;

/// Maximum edges per node; further ones try another node.
const EDGES_MAX: usize = 1_000;

/// How long operators see an edge whose stream has closed.
const CLOSED_FOR: Duration = Duration::from_secs(60);

/// An edge's self-reported identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeInfo {
    /// Differs on each start.
    pub instance: u64,
    /// The name that the edge reported.
    pub name: String,
    /// The edge's Tollgate version.
    pub version: String,
    /// When the edge attached.
    pub since: Wall,
}

/// An edge's last known state.
#[derive(Clone, Debug)]
pub struct KnownEdge {
    /// The edge's identity.
    pub info: EdgeInfo,
    /// The newest `EdgeStatus` as JSON, unchecked.
    pub status: Option<Bytes>,
    /// When the status arrived; before the first, when the edge attached.
    pub updated: Monotonic,
    /// When the edge's stream closed.
    pub closed_at: Option<Wall>,
}

/// The edges attached to this node.
#[derive(Debug, Default)]
pub struct AttachedEdges(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    next: u64,
    edges: BTreeMap<u64, (KnownEdge, Vec<EdgeReport>)>,
    /// The oldest first, each updated when it closed.
    closed: Vec<KnownEdge>,
}

/// An edge's entry while its stream is open. Its reports are dropped with it: the edge resends them
/// to the next node.
pub(crate) struct EdgeSlot {
    attached: Arc<AttachedEdges>,
    id: u64,
    clock: Arc<dyn Clock>,
}

impl AttachedEdges {
    /// Registers an edge, unless the node is full.
    pub(crate) fn add(self: &Arc<Self>, info: EdgeInfo, clock: Arc<dyn Clock>) -> Option<EdgeSlot> {
        let mut inner = self.0.lock();
        if inner.edges.len() >= EDGES_MAX {
            return None;
        }
        inner.next += 1;
        let id = inner.next;
        let edge = KnownEdge { info, status: None, updated: clock.monotonic(), closed_at: None };
        inner.edges.insert(id, (edge, Vec::new()));
        Some(EdgeSlot { attached: Arc::clone(self), id, clock })
    }

    /// The rollout reports of all edges.
    pub(crate) fn reports(&self) -> Vec<EdgeReport> {
        self.0.lock().edges.values().flat_map(|(_, reports)| reports).cloned().collect()
    }

    /// The identities of all edges.
    pub fn list(&self) -> Vec<EdgeInfo> {
        self.0.lock().edges.values().map(|(edge, _)| edge.info.clone()).collect()
    }

    /// All edges, and those whose stream closed in the last minute.
    pub fn known(&self, now: Monotonic) -> Vec<KnownEdge> {
        let mut inner = self.0.lock();
        inner.closed.retain(|edge| now.since(edge.updated) < CLOSED_FOR);
        inner.edges.values().map(|(edge, _)| edge).chain(&inner.closed).cloned().collect()
    }
}

impl EdgeSlot {
    /// Replaces the edge's previous reports.
    pub(crate) fn report(&self, reports: Vec<EdgeReport>) {
        if let Some((_, stored)) = self.attached.0.lock().edges.get_mut(&self.id) {
            *stored = reports;
        }
    }

    /// Replaces the edge's previous status.
    pub(crate) fn set_status(&self, status: Bytes) {
        if let Some((edge, _)) = self.attached.0.lock().edges.get_mut(&self.id) {
            (edge.status, edge.updated) = (Some(status), self.clock.monotonic());
        }
    }
}

impl Drop for EdgeSlot {
    fn drop(&mut self) {
        let mut inner = self.attached.0.lock();
        let Some((KnownEdge { info, .. }, _)) = inner.edges.remove(&self.id) else { return };
        inner.closed.retain(|edge| edge.info.instance != info.instance);
        // An edge that tries all nodes at once can reach this one twice.
        if inner.edges.values().any(|(edge, _)| edge.info.instance == info.instance) {
            return;
        }
        if inner.closed.len() >= EDGES_MAX {
            inner.closed.remove(0);
        }
        let (updated, closed_at) = (self.clock.monotonic(), Some(self.clock.wall()));
        inner.closed.push(KnownEdge { info, status: None, updated, closed_at });
    }
}
