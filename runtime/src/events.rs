//! The log events of this crate, and those that several crates share.

pub(crate) use crate::log;

crate::declare_events! {
    Lifecycle {
        /// Shutdown closed open connections because the drain timed out or a second signal arrived.
        /// Action: None, unless it recurs: then look for clients with long requests.
        pub DRAIN_CUT_OFF = WARN "drain_cut_off" [connections, signal],
        /// A listener is bound to `address`.
        pub LISTENING = INFO "listening" [listener, address],
        /// A report to systemd failed, so systemd may consider the process hung. Action: Check
        /// `error`. Outside systemd, unset `NOTIFY_SOCKET`.
        pub(crate) SYSTEMD_NOT_NOTIFIED = WARN "systemd_not_notified" [error],
    }
    Listeners {
        /// Accepting a connection failed. The listener retries. Action: If `error` reports too many
        /// open files, raise `ulimit -Hn`.
        pub ACCEPT_FAILED = WARN "accept_failed" [number, error],
        /// A full listener closed a connection of the busiest address. Action: Check `from`.
        /// Restrict `allow_from`, or raise `ulimit -Hn`.
        pub(crate) CONNECTION_EVICTED = WARN "connection_evicted" [number, from],
        /// A client connection ended with an error.
        pub CONNECTION_FAILED = DEBUG "connection_failed" [listener, error, peer],
        /// A listener was full or busy, or another user connected to the admin socket. Action:
        /// Check `reason`. For a full listener, raise `ulimit -Hn` or add nodes.
        pub CONNECTION_REFUSED = WARN "connection_refused" [number, peer, reason],
        /// A worker thread failed to start its runtime. Action: Check `error`. Raise `ulimit -Hn`
        /// or lower `node.workers`, then restart.
        pub(crate) CORE_FAILED = ERROR "core_failed" [index, error],
        /// A listener's thread had panicked; logged at shutdown. Action: Report a bug with the
        /// panic message.
        pub CORE_PANICKED = ERROR "core_panicked" [],
    }
}
