//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Edge {
        /// A node of an agent or a standalone edge changed its state. Calls go to the nearest nodes
        /// that are `serving`.
        pub(crate) NODE_HEALTH = INFO "node_health" [node, state, error],
        /// A node runs a version before 0.1.4, or a proxy in front of it does not forward Tollgate's
        /// own gRPC services. Action: Upgrade the nodes before their edges and agents.
        pub(crate) NODE_TOO_OLD = WARN "node_too_old" [node],
    }
}
