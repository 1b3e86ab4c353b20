//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Administration {
        /// An administrative write was made or may have been made. See its section below.
        ///
        /// The node that receives an administrative write logs one `audit` event, regardless of
        /// `telemetry.log_level` and `RUST_LOG`. `tollgate_audit_events_total` counts them. Reads,
        /// dry runs and rejected calls log none.
        ///
        /// - `action`: the kind of write, from the table below.
        /// - `outcome`: `done` or `unknown`.
        /// - `who`: `socket:UID`, `token:ID:NAME` or `certificate:NAME`. It is `dashboard:UID` for
        ///   a session from that user's link, and `node:NAME` for a node's own action. It is
        ///   `anybody` if the listener grants the permission to all callers.
        /// - `source`: the caller's address, or `unix` for a Unix socket.
        /// - `resource` and `label`: a counter's key and description, a reservation's ID and first
        ///   counter, or the ID and name of an admin token or API key.
        /// - `before` and `after`: the old and the new value, with `-` for none and `?` for unknown
        ///   hits. A counter has its hits, and an admin token its role, permissions and expiry. An
        ///   API key has its status, client, tier, limits, labels, networks and any changed name. A
        ///   rollout has its weight, phase and reason. An import has the number of keys per client,
        ///   over several lines if needed.
        ///
        /// The outcome is `unknown` if the cluster did not respond in time or the caller
        /// disconnected. The write may have been applied, or may still be; `resource` and `after`
        /// describe it. A node that is killed, or stopped by a second signal, logs nothing for its
        /// pending writes.
        pub(crate) AUDIT = INFO "audit"
            [action, outcome, who, source, resource, label, before, after],
        /// A call to one of Tollgate's own APIs was rejected with 401 or 403. See its section
        /// below. Action: If `source` is legitimate, check its credential with `tollgate admin
        /// token list`.
        ///
        /// A node logs `auth_failed` when it rejects a call to its own APIs with 401 or 403. The
        /// line never contains the credential. `tollgate_auth_failures_total` counts the 401
        /// responses. Denials on your routes are `decision` events instead.
        ///
        /// - `listener` and `source`: the listener that received the call, and the caller's
        ///   address.
        /// - `reason`: `forbidden` for 403, or a value from the table below.
        /// - `who`: the caller that received 403, if it is known.
        /// - `number`: the rejected calls of this address in the last ten minutes.
        /// - `suppressed`: the rejected calls of all addresses that were not logged since the
        ///   previous line.
        ///
        /// The node logs the 1st, 2nd, 4th, 8th and so on of each address's rejected calls. An IPv6
        /// /56 network counts as one address. All addresses together get at most 100 lines per
        /// minute.
        pub(crate) AUTH_FAILED = WARN "auth_failed"
            [listener, reason, source, who, number, suppressed],
        /// A reload changed `listeners.admin.roles`.
        pub(crate) CERTIFICATE_ROLES_CHANGED = INFO "certificate_roles_changed" [roles],
        /// An API key was rejected because this process lacks the pepper with this ID. Further such
        /// keys are not logged. Action: Give every node and agent the same peppers.
        pub(crate) PEPPER_MISSING = WARN "pepper_missing" [pepper, key],
        /// The starting node has not received all records yet, and rejects API keys until it has.
        /// Action: If it persists, check `tollgate cluster status`.
        pub(crate) RECORDS_AWAITED = WARN "records_awaited" [],
        /// A starting single node is still loading its records.
        pub(crate) RECORDS_READ = INFO "records_read" [],
        /// The thread that stores a single node's records had panicked; logged at shutdown. Action:
        /// Report a bug with the panic message.
        pub(crate) REGISTRY_PANICKED = ERROR "registry_panicked" [],
        /// An admin token was deleted from `listeners.admin.tokens_file` while the data had feature
        /// level 3 or lower, which revoked it. Action: If nobody meant to revoke it, create another.
        pub(crate) TOKEN_DELETED_FROM_FILE = WARN "token_deleted_from_file" [id],
        /// The node failed to store the cluster's admin tokens in its file. It retries. Action:
        /// Check the free space and permissions of `listeners.admin.tokens_file`.
        pub(crate) TOKENS_NOT_STORED = ERROR "tokens_not_stored" [number, error],
    }
}
