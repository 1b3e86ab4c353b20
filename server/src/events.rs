//! The log events of this crate.

pub(crate) use tollgate_runtime::events::{DRAIN_CUT_OFF, LISTENING};
pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Lifecycle {
        /// The admin socket cannot be bound, so local commands cannot reach this process through
        /// it. Action: Set `TOLLGATE_ADMIN_SOCKET` to a usable path and restart.
        pub(crate) ADMIN_SOCKET_UNAVAILABLE = WARN "admin_socket_unavailable" [error],
        /// The admin listener is reachable from other machines in plaintext, which exposes admin
        /// tokens. Action: Set `listeners.admin.tls`, or bind it to `127.0.0.1`.
        pub(crate) ADMIN_WITHOUT_TLS = WARN "admin_without_tls" [],
        /// A path in `SSL_CERT_FILE` or `SSL_CERT_DIR` is unusable. The other CAs stay trusted.
        /// Action: Correct the variable or the path's permissions, and restart.
        pub(crate) CAS_IGNORED = WARN "cas_ignored" [],
        /// The admin listener serves probes during startup. `/readyz` reports why the node is not
        /// ready.
        pub(crate) ALIVE = INFO "alive" [address],
        /// The listeners have stopped accepting connections and finish the requests in flight.
        pub(crate) CLOSING = INFO "closing" [connections],
        /// The counter store started empty. `limits_spent` counts the limits that start exhausted
        /// because of their `initial_state`.
        pub(crate) COLD_START = INFO "cold_start" [limits_spent],
        /// The node ignores a repeated `--recover-from`, or another kind of node's data beside its
        /// own. Action: See the message.
        pub(crate) DATA_NOT_RESTORED = WARN "data_not_restored" [],
        /// The node has opened its data directory. `mark` is the file that stops an empty start if
        /// that directory goes missing, or says why there is none.
        pub(crate) DATA_DIR_OPENED = INFO "data_dir_opened" [folder, mark],
        /// The data directory's volume has fewer bytes available than a compaction may need.
        /// Action: Enlarge the volume.
        pub(crate) DISK_SPACE_LOW = WARN "disk_space_low" [folder, available, needed],
        /// Shutdown is complete.
        pub(crate) DRAINED = INFO "drained" [],
        /// Shutdown has begun. Health checks fail, while the listeners keep serving for
        /// `notice_ms`.
        pub(crate) DRAINING = INFO "draining" [signal, notice_ms],
        /// A signal stopped the process during startup, before it served any request.
        pub(crate) EARLY_SHUTDOWN = INFO "early_shutdown" [signal],
        /// Some variables of envoyproxy/ratelimit are set but have no effect in Tollgate. Action:
        /// Unset them. `tollgate check --env` explains each.
        pub(crate) ENVIRONMENT_IGNORED = WARN "environment_ignored" [names],
        /// The configuration file overrides some environment variables. Action: Unset them, or move
        /// their values into the file.
        pub(crate) ENVIRONMENT_OVERRIDDEN = WARN "environment_overridden" [names],
        /// The limit of open files reduces the listeners' connection limits. The level is `warn`
        /// if the main listener gets fewer than 100 connections. Action: For more connections,
        /// raise `ulimit -Hn`, or `LimitNOFILE` under systemd.
        pub(crate) FILES_SCARCE = WARN | INFO "files_scarce" [files, decide, http, admin, edge, upstream],
        /// The limit of open files was divided among the listeners and the edge's upstreams. The
        /// fields are their connection limits.
        pub(crate) FILES_SHARED = INFO "files_shared" [files, decide, http, admin, edge, upstream],
        /// The new configuration omits addresses of the running edge, which close when that edge
        /// exits. Action: If clients use them, add them to `listeners.edge.additional_addresses`.
        pub(crate) HOT_RESTART_ADDRESSES_DROPPED = WARN "hot_restart_addresses_dropped" [addresses],
        /// A new edge has taken over. This edge finishes its requests in flight and exits.
        pub(crate) HOT_RESTART_DONE = INFO "hot_restart_done" [connections],
        /// A new edge failed to take over. This edge keeps serving. Action: Check the new edge's
        /// log, then repeat `tollgate edge --take-over`.
        pub(crate) HOT_RESTART_FAILED = WARN "hot_restart_failed" [error],
        /// `--take-over` found no running edge, so this edge binds its own sockets. Action: None at
        /// the first start. Otherwise give both edges the same `TOLLGATE_ADMIN_SOCKET`.
        pub(crate) HOT_RESTART_NO_PREDECESSOR = WARN "hot_restart_no_predecessor" [path, error],
        /// A process of another user tried to take over the sockets. Action: Run the new edge as
        /// the same user.
        pub(crate) HOT_RESTART_REFUSED = WARN "hot_restart_refused" [reason],
        /// This edge received the sockets of the running edge.
        pub(crate) HOT_RESTART_STARTED = INFO "hot_restart_started" [],
        /// The socket for hot restarts failed, so no other edge can take over from this one.
        /// Action: Check `error` and the directory of the admin socket.
        pub(crate) HOT_RESTART_UNAVAILABLE = WARN "hot_restart_unavailable" [error],
        /// The demo, or a node that the variables of envoyproxy/ratelimit configure, accepts calls
        /// from any address without credentials. Action: Set `TOLLGATE_ALLOW_FROM`. Behind a
        /// firewall, `0.0.0.0/0,::/0` silences the warning.
        pub(crate) LISTENER_OPEN_TO_ALL = WARN "listener_open_to_all" [listener],
        /// Startup is complete, and the listeners accept connections.
        pub(crate) READY = INFO "ready" [version],
        /// The gRPC, HTTP and edge listeners are all off. Action: Set the `address` of one of
        /// them in `listeners`.
        pub(crate) SERVES_NOBODY = WARN "serves_nobody" [],
        /// The admin listener that serves probes during startup ended with an error. Action: None
        /// if `tollgate status` works. Otherwise restart the node.
        pub(crate) STARTUP_LISTENER_NOT_CLOSED = WARN "startup_listener_not_closed" [],
    }
    Configuration {
        /// `tollgate serve` found neither a `tollgate.yaml` nor a variable of envoyproxy/ratelimit.
        /// Action: Run `tollgate init`, or pass `--config`.
        pub(crate) FILE_NOT_FOUND = WARN "file_not_found" [file],
    }
}
