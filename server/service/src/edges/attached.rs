//! Edges that have a stream to this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::time::Wall;
use tollgate_registry::Seen;

/// Edges at one node, at most: each looks for another one then.
const EDGES_MAX: usize = 1_000;

/// Who an edge says that it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeInfo {
    /// Another one at each of its starts.
    pub(crate) instance: u64,
    /// The name that the edge reported.
    pub name: String,
    /// Its Tollgate version.
    pub version: String,
    /// When it attached.
    pub since: Wall,
}

/// All of them.
#[derive(Debug, Default)]
pub struct Attached(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    next: u64,
    edges: BTreeMap<u64, (EdgeInfo, Vec<Seen>)>,
}

/// The place of one edge, as long as its stream is open. What it saw goes with it: it tells the next node all of it.
#[derive(Debug)]
pub(crate) struct Place {
    of: Arc<Attached>,
    number: u64,
}

impl Attached {
    /// A place for an edge, if there is one.
    pub(crate) fn add(self: &Arc<Self>, info: EdgeInfo) -> Option<Place> {
        let mut inner = self.0.lock();
        if inner.edges.len() >= EDGES_MAX {
            return None;
        }
        inner.next += 1;
        let number = inner.next;
        inner.edges.insert(number, (info, Vec::new()));
        Some(Place { of: Arc::clone(self), number })
    }

    /// What all of them saw of rollouts.
    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.0.lock().edges.values().flat_map(|(_, seen)| seen).cloned().collect()
    }

    /// Who they are.
    pub fn list(&self) -> Vec<EdgeInfo> {
        self.0.lock().edges.values().map(|(info, _)| info.clone()).collect()
    }
}

impl Place {
    /// Takes the place of what the edge saw before.
    pub(crate) fn report(&self, seen: Vec<Seen>) {
        if let Some((_, known)) = self.of.0.lock().edges.get_mut(&self.number) {
            *known = seen;
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.of.0.lock().edges.remove(&self.number);
    }
}
