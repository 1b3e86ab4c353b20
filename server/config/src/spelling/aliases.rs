//! The other accepted names of keys and values. Released files use them, so no entry may go.

/// An alias and the documented name.
pub(crate) type Alias = (&'static str, &'static str);

/// The aliases of keys, by the paths of their mappings; `*` is any key or index. A parent comes
/// before its children, because paths have the documented names.
pub(crate) const KEYS: &[(&[&str], &[Alias])] = &[
    (&[""], &[("ledger", "counter_store")]),
    (&["node"], &[("drain_notice", "shutdown_delay")]),
    (&["listeners", "cluster.members.*.listeners"], &[("decide", "grpc")]),
    (
        &["listeners.edge"],
        &[
            ("head_bytes_max", "max_header_size"),
            ("others", "additional_addresses"),
            ("decided_by", "decision_service"),
            ("decided_by_token", "decision_token"),
        ],
    ),
    (
        &["listeners.*.tls", "listeners.edge.additional_addresses.*.tls"],
        &[("others", "certificates")],
    ),
    (
        &["bounds"],
        &[
            ("descriptors_max", "max_descriptors"),
            ("entries_max", "max_entries"),
            ("key_bytes_max", "max_key_size"),
            ("value_bytes_max", "max_value_size"),
            ("domain_bytes_max", "max_domain_size"),
            ("message_bytes_max", "max_message_size"),
            ("in_flight_bytes_max", "max_in_flight_size"),
        ],
    ),
    (
        &["cluster"],
        &[
            ("feature_level_max", "max_feature_level"),
            ("heartbeat", "heartbeat_interval"),
            ("election", "election_timeout"),
        ],
    ),
    (
        &["counter_store"],
        &[
            ("keys_max", "max_counters"),
            ("bytes_max", "max_size"),
            ("reservations_max", "max_reservations"),
            ("anonymous_hold_max", "max_anonymous_hold"),
        ],
    ),
    (&["limits.*"], &[("cold_start", "initial_state")]),
    (&["providers.*.jwt"], &[("require", "required_claims")]),
    (&["providers.*.jwt.keys"], &[("refresh", "refresh_interval"), ("stale", "max_staleness")]),
    (
        &["routes.*"],
        &[("require", "auth"), ("answer", "direct_response"), ("headers", "identity_headers")],
    ),
    (&["route_defaults"], &[("require", "auth")]),
    (&["routes.*.match"], &[("sources", "client_ips")]),
    (
        &["routes.*.upstream"],
        &[
            ("breaker", "circuit_breaker"),
            ("body_bytes_max", "max_body_size"),
            ("answer_timeout", "timeout"),
        ],
    ),
    (&["routes.*.upstream.split.*"], &[("first", "match")]),
    (&["routes.*.upstream.fallback"], &[("answer", "direct_response")]),
    (&["routes.*.compose"], &[("legs", "requests"), ("body_bytes_max", "max_body_size")]),
    (&["routes.*.compose.requests.*"], &[("at", "target"), ("breaker", "circuit_breaker")]),
    (
        &[
            "routes.*.request_body",
            "routes.*.response_body",
            "routes.*.compose.requests.*.response_body",
        ],
        &[("bytes_max", "max_body_size"), ("others", "on_non_json")],
    ),
    (
        &["upstreams.*"],
        &[
            ("balance", "load_balancing"),
            ("health", "health_check"),
            ("answer_timeout", "timeout"),
            ("try_timeout", "per_try_timeout"),
            ("breaker", "circuit_breaker"),
            ("outliers", "outlier_detection"),
            ("requests_max", "max_requests"),
        ],
    ),
    (&["upstreams.*.health_check"], &[("by", "type")]),
    (
        &[
            "upstreams.*.circuit_breaker",
            "routes.*.upstream.circuit_breaker",
            "routes.*.compose.requests.*.circuit_breaker",
        ],
        &[
            ("failures", "consecutive_failures"),
            ("requests_min", "min_requests"),
            ("open", "open_time"),
            ("open_max", "max_open_time"),
        ],
    ),
    (
        &["upstreams.*.outlier_detection"],
        &[("requests_min", "min_requests"), ("ejected_percent_max", "max_ejection_percent")],
    ),
    (&["rollouts.*"], &[("requests_min", "min_requests"), ("first", "match")]),
    (&["authorization"], &[("tolerate", "allow_path_forms")]),
    (&["authorization.api_keys"], &[("wrong_keys_max", "invalid_key_rate")]),
];

/// The aliases of values. Each applies wherever its documented name is one of the choices.
pub(crate) const VALUES: &[Alias] = &[
    ("fastest", "peak_ewma"),
    ("fresh", "unused"),
    ("judge", "use_latest"),
    ("least_conn", "least_requests"),
    ("least_request", "least_requests"),
    ("nothing", "none"),
    ("refuse", "reject"),
    ("rest", "suffix"),
    ("spent", "exhausted"),
    ("whole", "full"),
];

/// Mappings that may be written as the value of one key: `upstream: shop`.
pub(crate) const SHORT_FORMS: &[(&str, &str)] = &[
    ("routes.*.upstream", "service"),
    ("routes.*.upstream.fallback", "service"),
    ("routes.*.upstream.mirror", "service"),
    ("routes.*.limits.*", "name"),
    ("route_defaults.limits.*", "name"),
];

/// The addresses on which a process listens, which may be written as `:8000` or `localhost:8000`.
pub(crate) const LISTEN_ADDRESSES: &[&str] = &[
    "listeners.*.address",
    "listeners.edge.additional_addresses.*.address",
    "cluster.listen",
    "cluster.members.*.listeners.*",
    "agent.address",
    "agent.*.address",
    "telemetry.ratelimit_prometheus.address",
];
