//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Configuration {
        /// The names of the active configuration were not saved in the data directory, so the next
        /// start compares its file with an earlier one. Action: Check `error` and the volume.
        pub(crate) CONFIG_BASELINE_NOT_SAVED = WARN "config_baseline_not_saved" [error],
        /// A configuration became active.
        pub(crate) CONFIG_LOADED = INFO "config_loaded" [hash, domains, limits],
        /// After a rejected change, the files or the xDS server's resources are valid again.
        pub(crate) CONFIG_RECOVERED = INFO "config_recovered" [],
        /// A new configuration is invalid. The previous one, if any, stays active. Action: Run
        /// `tollgate check` or `tollgate status` to list the errors, and fix them.
        pub(crate) CONFIG_REJECTED = ERROR "config_rejected" [issues, first, domains],
        /// A standalone edge keeps its previous configuration until its nodes have the new routes.
        /// `tollgate status` names the nodes.
        pub(crate) CONFIG_WAITING = INFO "config_waiting" [],
        /// A setting is valid, but is unsafe or has no effect. Logged at startup and at each
        /// reload. Action: Follow the message. `tollgate status` lists the current warnings.
        pub(crate) CONFIG_WARNING = WARN "config_warning" [],
        /// Watching the configuration files failed. Tollgate polls them every 30 s instead. Action:
        /// Check `error` and the inotify limits. SIGHUP reloads at once.
        pub(crate) CONFIG_WATCH_FAILED = WARN "config_watch_failed" [error],
        /// Durable counters or revocations depend on something that the configuration lacks.
        /// Action: Restore it, set `renamed_from`, or list the limit in `retired_limits`.
        pub(crate) COUNTERS_ORPHANED = WARN "counters_orphaned" [],
        /// Clients or their API keys depend on something that the configuration lacks.
        /// Action: Restore it, set `renamed_from`, or change the records.
        pub(crate) CLIENTS_STRANDED = WARN "clients_stranded" [client],
        /// API keys have a tier that the configuration lacks. `key` is one of them. Action: Define
        /// the tier in `tiers`, set `renamed_from`, or move the keys with `tollgate keys update`.
        pub(crate) TIER_REMOVED = WARN "tier_removed" [tier, key, client],
        /// A limit counts by a value that clients choose, so one client can fill the counter
        /// store. Action: Add a limit that counts by address, client or user to the same requests.
        pub(crate) LIMIT_KEY_CHOSEN_BY_CLIENTS = WARN "limit_key_chosen_by_clients" [limit],
        /// Reloading has stopped. The active configuration stays in use. Action: Restart the
        /// process to apply changes.
        pub(crate) RELOAD_ENDED = ERROR "reload_ended" [error],
        /// A reload changed settings that apply only at startup. The other changes are active.
        /// Action: Restart the process to apply `keys`.
        pub(crate) RELOAD_NEEDS_RESTART = WARN "reload_needs_restart" [keys],
        /// Applying xDS resources panicked. The active limits stay in use. Action: Report a bug.
        pub(crate) XDS_BUILD_FAILED = ERROR "xds_build_failed" [error],
        /// The node connected to its xDS server.
        pub(crate) XDS_CONNECTED = INFO "xds_connected" [server, node_id],
        /// The xDS stream failed or ended. The active limits stay in use, and the client retries.
        /// Action: If it persists, check `error` and the xDS server.
        pub(crate) XDS_DISCONNECTED = WARN "xds_disconnected" [server, number, error, retry_in_ms],
        /// A domain from the xDS server is invalid, in whole or in part. Action: Run `tollgate
        /// status` to list the errors, and fix them on the server.
        pub(crate) XDS_DOMAIN_REJECTED = ERROR "xds_domain_rejected" [domain, issues, first],
        /// Domains that the xDS server no longer sends were removed after their grace period.
        pub(crate) XDS_DOMAINS_GONE = INFO "xds_domains_gone" [domains],
        /// The first response after a reconnect lacks active domains. They keep their limits for
        /// `for_s` seconds. Action: Restore them on the xDS server, unless you removed them on
        /// purpose.
        pub(crate) XDS_DOMAINS_MISSING = WARN "xds_domains_missing" [domains, first, for_s],
        /// The xDS server sent another resource type, which is ignored. Action: Configure it to
        /// send only rate-limit resources.
        pub(crate) XDS_FOREIGN_RESPONSE = WARN "xds_foreign_response" [number, type_url],
        /// The xDS client reconnects after SIGHUP.
        pub(crate) XDS_RECONNECTING = INFO "xds_reconnecting" [server],
        /// The xDS server has sent nothing for 15 s after the subscription. Action: Check that it
        /// has a snapshot for `node_id`.
        pub(crate) XDS_SILENT = WARN "xds_silent" [server, node_id],
    }
}
