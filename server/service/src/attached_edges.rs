//! Edges that have a stream to this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::time::Wall;
use tollgate_registry::EdgeReport;

/// Maximum edges per node; further ones try another node.
const EDGES_MAX: usize = 1_000;

/// An edge's self-reported identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeInfo {
    /// Differs on each start.
    pub(crate) instance: u64,
    /// The name that the edge reported.
    pub name: String,
    /// Its Tollgate version.
    pub version: String,
    /// When it attached.
    pub since: Wall,
}

/// The edges attached to this node.
#[derive(Debug, Default)]
pub struct AttachedEdges(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    next: u64,
    edges: BTreeMap<u64, (EdgeInfo, Vec<EdgeReport>)>,
}

/// An edge's entry while its stream is open. Its reports are dropped with it: the edge resends them
/// to the next node.
#[derive(Debug)]
pub(crate) struct EdgeSlot {
    attached: Arc<AttachedEdges>,
    id: u64,
}

impl AttachedEdges {
    /// Registers an edge, unless the node is full.
    pub(crate) fn add(self: &Arc<Self>, info: EdgeInfo) -> Option<EdgeSlot> {
        let mut inner = self.0.lock();
        if inner.edges.len() >= EDGES_MAX {
            return None;
        }
        inner.next += 1;
        let id = inner.next;
        inner.edges.insert(id, (info, Vec::new()));
        Some(EdgeSlot { attached: Arc::clone(self), id })
    }

    /// The rollout reports of all edges.
    pub(crate) fn reports(&self) -> Vec<EdgeReport> {
        self.0.lock().edges.values().flat_map(|(_, reports)| reports).cloned().collect()
    }

    /// The identities of all edges.
    pub fn list(&self) -> Vec<EdgeInfo> {
        self.0.lock().edges.values().map(|(info, _)| info.clone()).collect()
    }
}

impl EdgeSlot {
    /// Replaces the edge's previous reports.
    pub(crate) fn report(&self, reports: Vec<EdgeReport>) {
        if let Some((_, stored)) = self.attached.0.lock().edges.get_mut(&self.id) {
            *stored = reports;
        }
    }
}

impl Drop for EdgeSlot {
    fn drop(&mut self) {
        self.attached.0.lock().edges.remove(&self.id);
    }
}
