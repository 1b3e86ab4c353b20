//! The log events of this crate.

pub(crate) use tollgate_runtime::events::CONNECTION_FAILED;
pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Edge {
        /// A route's circuit breaker closed.
        pub(crate) BREAKER_CLOSED = INFO "breaker_closed" [route, service],
        /// A route's circuit breaker opened for `seconds`. Action: Check the upstream. The route's
        /// `circuit_breaker` sets the thresholds.
        pub(crate) BREAKER_OPEN = WARN "breaker_open" [route, service, seconds, cause],
        /// The edge closed an HTTP/2 connection whose client read too slowly.
        pub(crate) CLIENT_STALLED = DEBUG "client_stalled" [listener],
        /// Half of the new version's latest requests failed or were abandoned, so this edge stopped
        /// sending it requests. Action: Check `tollgate canary status`, then fix the version or run
        /// `tollgate canary abort`.
        pub(crate) ROLLOUT_BRAKE = WARN "rollout_brake"
            [rollout, requests_of_step, errors_of_step, abandoned_of_step],
        /// An endpoint's circuit breaker closed.
        pub(crate) UPSTREAM_BACK = INFO "upstream_back" [service, endpoint],
        /// An HTTP/2 connection to an endpoint ended with an error.
        pub(crate) UPSTREAM_CONNECTION_FAILED = DEBUG "upstream_connection_failed" [error],
        /// A request to an endpoint failed. Logged at most every 10 s per endpoint; `others` counts
        /// the omitted failures. Action: Fix the `cause`. The access log has it for each request.
        pub(crate) UPSTREAM_FAILED = WARN "upstream_failed"
            [service, endpoint, failed, cause, others],
        /// Health checks marked an endpoint as healthy or unhealthy. `got` is the failed check's
        /// result. Action: If `is_well` is false, check the endpoint and the upstream's
        /// `health_check`.
        pub(crate) UPSTREAM_HEALTH = WARN "upstream_health" [service, endpoint, is_well, got],
        /// An endpoint's circuit breaker opened for `seconds`. Action: Check the endpoint;
        /// `upstream_failed` has the errors. The upstream's `circuit_breaker` sets the thresholds.
        pub(crate) UPSTREAM_OUT = WARN "upstream_out" [service, endpoint, seconds, cause],
        /// An endpoint has more errors or higher latency than the others and is ejected. Action:
        /// Check the endpoint. The upstream's `outlier_detection` sets the
        /// thresholds.
        pub(crate) UPSTREAM_OUTLIER = WARN "upstream_outlier"
            [service, endpoint, requests, errors, median_ms],
        /// An endpoint's DNS lookup failed, timed out or found no such name. `addresses` counts
        /// those that stay in use. Action: Check the name server and the upstream's `endpoints`.
        pub(crate) UPSTREAM_UNKNOWN = WARN "upstream_unknown" [endpoint, error, addresses, number],
    }
}
