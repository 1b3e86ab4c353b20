//! What each call of a standalone edge to its nodes needs.

use std::sync::Arc;

use http::HeaderMap;
use tollgate_nodes::Nodes;

/// The nodes, and the metadata that admits this edge to them.
pub(super) struct NodeAccess {
    pub(super) nodes: Arc<Nodes>,
    pub(super) credentials: Arc<HeaderMap>,
}
