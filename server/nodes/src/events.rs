//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Edge {
        /// A node of an agent or a standalone edge changed its state. Calls go to the nearest nodes
        /// that are `serving`.
        pub(crate) NODE_HEALTH = INFO "node_health" [node, state, error],
    }
}
