//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Edge {
        /// Writing the access log failed, so lines are lost. Logged once per outage. Action: Check
        /// the free space and permissions of `listeners.edge.access_log`.
        pub(crate) ACCESS_LOG_FAILED = ERROR "access_log_failed" [error],
        /// The edge cannot restrict the access log to `listeners.edge.access_log_mode`. Action: Run
        /// `chmod` on the file, or make Tollgate's user its owner.
        pub(crate) ACCESS_LOG_OPEN = WARN "access_log_open" [path, error],
        /// With `proxy_protocol`, the edge closed a connection from an address outside
        /// `trusted_proxies`.
        pub(crate) PROXY_NOT_TRUSTED = DEBUG "proxy_not_trusted" [peer],
        /// No node told a standalone edge whether its open requests may continue. Streams end
        /// once that has lasted for `authorization.max_staleness`.
        pub(crate) RECHECK_FAILED = DEBUG "recheck_failed" [error],
        /// A standalone edge received no decision from its nodes for a request.
        pub(crate) UNDECIDED = DEBUG "undecided" [error],
    }
}
