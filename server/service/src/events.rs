//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Limits {
        /// The agent cannot read or write the file beside its admin socket that keeps blocks across
        /// a restart. Action: Set `TOLLGATE_ADMIN_SOCKET` to a path in a writable directory.
        pub(crate) AGENT_BLOCKS_NOT_KEPT = WARN "agent_blocks_not_kept" [error],
        /// The agent reconnected to a node.
        pub(crate) AGENT_CONNECTED = INFO "agent_connected" [],
        /// The agent cannot connect to any node. Once its leases expire, limits follow their
        /// `on_unavailable`. Action: Check `agent.nodes`, and that `agent.token` has the permission
        /// `agent`.
        pub(crate) AGENT_DISCONNECTED = WARN "agent_disconnected" [error],
        /// Callers without credentials at one address have too many open reservations. Action: Give
        /// the caller an admin token, or raise `counter_store.anonymous_reservations_percent`.
        pub(crate) ANONYMOUS_RESERVATION_REFUSED = WARN "anonymous_reservation_refused"
            [origin, number],
        /// A proxy's call could not be decided, so its request was denied: the call is oversized or
        /// unreadable, its token is refused, it names an unknown limit, a late cost may follow it
        /// on a limit without `overdraft`, or a memory bound is reached. Action: See `error`.
        pub(crate) CALL_DENIED = WARN "call_denied" [api, reason, error, number],
        /// A rate-limit call with a `hits_addend` was denied, and the limit did not record those hits.
        /// That is right for a cost that is sent before the request runs. Action: If Envoy sends it
        /// with `apply_on_stream_done`, let the request's own call send `hits_addend: 0`, and set
        /// `overdraft: true` on the limit. `overdraft: false` ends this warning.
        pub(crate) CHARGE_DROPPED = WARN "charge_dropped" [limit, hits, number],
        /// A cost from the response failed or was negative, so its request was charged the
        /// estimate. Action: Let `cost` cover every model, and test for values that can be absent,
        /// as in `'/cost' in response.body`.
        pub(crate) COST_FAILED = WARN "cost_failed" [limit, number],
        /// A single node's last run ended before its journal was synced. After a power failure,
        /// durable counters may lack the hits of their last second. They have every acknowledged
        /// top-up. Action: If you need those hits, take them from the access log.
        pub(crate) COUNTERS_DAMAGED = WARN "counters_damaged" [file, bytes],
        /// Counters that the last run has saved start empty, or lack their latest hits. Durable counters are unaffected.
        /// Action: See `error`.
        pub(crate) COUNTERS_NOT_RESTORED = WARN "counters_not_restored" [file, error],
        /// Durable counters were hit while the clock was ahead, and reset late. Action: Check the
        /// machine's clock, and run `tollgate counters set-clock`.
        pub(crate) COUNTERS_AHEAD_OF_CLOCK = WARN "counters_ahead_of_clock" [count],
        /// The cluster had resumed by a wrong clock, and now follows the majority; `count` durable
        /// counters were redated. Action: Correct the clock that `tollgate status` warns of.
        pub(crate) CLOCK_CORRECTED = WARN "clock_corrected" [from, to, count],
        /// The costs of ended requests could be neither reported nor kept, so those requests are
        /// charged only their estimates, and a late cost of Envoy's rate-limit filter is not billed.
        /// Action: Correct the bills from the access log.
        pub(crate) COSTS_LOST = ERROR "costs_lost" [number, error],
        /// Costs and refunds that wait for the counter store could not be saved, so they are only in
        /// memory. Action: Free the disk, or make `$STATE_DIRECTORY` writable, before the process ends.
        pub(crate) COSTS_NOT_SAVED = ERROR "costs_not_saved" [number, error],
        /// A stopping process could not report the costs of its last requests, and has saved them in
        /// the directory `file`.
        /// Action: Start it again with the same file within seven days.
        pub(crate) COSTS_SAVED = WARN "costs_saved" [number, file],
        /// A node could not save its counters, while it runs or as it stops. Action: Repair or enlarge
        /// the disk.
        pub(crate) COUNTERS_NOT_SAVED = ERROR "counters_not_saved" [folder, error],
        /// The durable counters have reached their bound, so requests that need a new one fail.
        /// Action: Raise `counter_store.max_durable_counters`, or run `tollgate counters purge`.
        pub(crate) DURABLE_COUNTERS_FULL = ERROR "durable_counters_full" [max],
        /// A request's slots and estimates were gone before it ended, so other requests could take
        /// them. Action: Check the connection to the nodes; behind Envoy, raise the route's
        /// `hold_for`.
        pub(crate) HOLD_LOST = WARN "hold_lost" [number],
        /// No node refunded the billed hits of a request that reached no upstream. Action: Check
        /// the nodes, and find the request in the access log by `basis=not_sent`.
        pub(crate) REFUND_FAILED = WARN "refund_failed" [number],
        /// A single node cannot write its durable counters, so their limits return 503. It retries
        /// every second. Action: Repair the disk.
        pub(crate) JOURNAL_FAILED = ERROR "journal_failed" [folder, error],
        /// The durable counters can be written again. Action: None.
        pub(crate) JOURNAL_RECOVERED = WARN "journal_recovered" [],
        /// The counter store is available again. Action: None.
        pub(crate) LEDGER_IN_REACH = WARN "ledger_in_reach" [],
        /// The counter store became unavailable. Limits follow their `on_unavailable`. Action:
        /// Check `tollgate cluster status`, or `tollgate status` on an agent.
        pub(crate) LEDGER_OUT_OF_REACH = WARN "ledger_out_of_reach" [reason],
        /// Envoy's ext_proc filter is misconfigured, so a request was denied or may be charged for
        /// Envoy's own error. Action: Change the setting that `error` names.
        pub(crate) EXT_PROC_SETTINGS = WARN "ext_proc_settings" [error, number],
        /// Envoy's call at the end of a request has an unknown key, so the request was charged its
        /// estimate. Action: Compare Envoy's configuration with the recipe of this version.
        pub(crate) SETTLEMENT_INVALID = WARN "settlement_invalid" [error, number],
        /// Envoy did not report why a request ended before its output, so it was charged as if its
        /// client had left. Action: Unless Envoy has stopped, compare its configuration with the
        /// recipe in `docs/guides/envoy.md#ext_proc`.
        pub(crate) SETTLEMENT_UNREPORTED = WARN "settlement_unreported" [number],
        /// Events were given up before every webhook had them. Action: Repair the receiver, and read
        /// the missed totals with `tollgate usage --period`.
        pub(crate) WEBHOOK_EVENTS_DROPPED = ERROR "webhook_events_dropped" [reason, number],
        /// A webhook refused an event or did not answer. Delivery is retried for three days. Logged
        /// at most once a minute per webhook. Action: Check the receiver.
        pub(crate) WEBHOOK_FAILED = WARN "webhook_failed" [webhook, id, error],
    }
    Authorization {
        /// A request was allowed or denied. See its section below.
        ///
        /// `authorization.log` selects the authorization decisions to log: `denied`, `all` or
        /// `none`. `denied` includes requests that `shadow_allow` would deny. It logs at most 100
        /// lines per second, and 50 per address or IPv6 /64 network. Credentials and queries are
        /// never logged, and values from clients are cut at 256 characters.
        ///
        /// - `id` and `api`: the decision's ID, and the API that received the request.
        /// - `result`: `allowed`, or the error code that the client received.
        /// - `reason`: the exact cause of a denial, as listed in the error reference.
        /// - `header`: the reserved header that caused the denial.
        /// - `detail`: the claim of a rejected JWT and the setting that it violates.
        /// - `shadow_denied`: whether the route's `shadow_allow` policy would deny the request.
        /// - `route`: the ID of the matched route.
        /// - `method`, `host`, `path` and `source`: the request and the client's address.
        /// - `provider`, `user`, `client` and `tier`: the authenticated identity.
        /// - `applied`: each limit's values, condition and cost, unless all count one hit by the
        ///   caller or route.
        /// - `limits` and `left`: the `RateLimit-Policy` and `RateLimit` headers that the client
        ///   received.
        /// - `suppressed`: the denials that were not logged since the previous line.
        pub(crate) DECISION = INFO "decision"
            [id, api, result, reason, header, detail, shadow_denied, route, method, host, path,
             source, suppressed, provider, user, client, tier, applied, limits, left],
        /// A JWKS was not fetched in time at startup. Its provider's JWTs are rejected until it is.
        /// Action: Check the issuer and the provider's `keys.url`.
        pub(crate) KEYS_AWAITED = WARN "keys_awaited" [],
        /// The configuration lists too many revocations. The previous list stays active. Action:
        /// Shorten `authorization.revoked`.
        pub(crate) REVOCATIONS_REFUSED = ERROR "revocations_refused" [error],
        /// An edge used a route version that this node does not know. Logged at most every 10
        /// minutes per edge and route. Action: Deploy the same routes to edges and nodes.
        pub(crate) ROUTE_MISMATCH = WARN "route_mismatch" [edge, route],
        /// The node cannot save or restore replaced routes, so an edge that still has them gets 503
        /// after the node's restart. Action: Give the edges the nodes' file, and check `error`.
        pub(crate) ROUTE_VERSIONS_NOT_KEPT = WARN "route_versions_not_kept" [error],
        /// A starting edge found no node with all of its routes, and serves the others. Action: Run
        /// `tollgate status` on the edge, and deploy the same routes to edges and nodes.
        pub(crate) ROUTES_UNCONFIRMED = WARN "routes_unconfirmed" [reason],
        /// An address exceeded `authorization.api_keys.invalid_key_rate`. Its invalid API keys now
        /// get 429. Action: Fix the client's key, or block `address` if it is guessing keys.
        pub(crate) WRONG_KEYS_SLOWED = WARN "wrong_keys_slowed" [number, address],
    }
    Edge {
        /// A standalone edge opened its control stream to a node. Both sides log it.
        pub(crate) EDGE_ATTACHED = INFO "edge_attached" [node, edge, version],
        /// A standalone edge has no control stream to a node, so its rollouts keep their weights.
        /// Action: Check the nodes, and the edge's credential: `listeners.edge.decision_token` or
        /// `cluster.secret`.
        pub(crate) EDGE_DETACHED = WARN "edge_detached" [number, error],
        /// A rollout's step did not advance within its `deadline`, so the rollout was rolled back.
        /// Action: Fix the cause that `tollgate canary status` prints, then start it again.
        pub(crate) ROLLOUT_DEADLINE_EXCEEDED = WARN "rollout_deadline_exceeded"
            [rollout, held_seconds],
        /// A running rollout is not in this process's configuration, so it sends the new version no
        /// requests. Action: Deploy the same `rollouts` to all nodes and edges.
        pub(crate) ROLLOUT_MISSING = WARN "rollout_missing" [rollout, from, to],
        /// A rollout was removed and added again, or all endpoints of its new version were
        /// replaced. The rollout is reset to not started. Action: Run `tollgate canary start` when
        /// the version is ready.
        pub(crate) ROLLOUT_RESET = INFO "rollout_reset" [rollout],
        /// The controller evaluated a rollout's step. With `dry_run`, the weight does not change.
        pub(crate) ROLLOUT_VERDICT = INFO "rollout_verdict" [rollout, verdict, dry_run],
        /// Deleting the records of old rollouts failed.
        pub(crate) ROLLOUTS_NOT_FORGOTTEN = DEBUG "rollouts_not_forgotten" [error],
    }
}
