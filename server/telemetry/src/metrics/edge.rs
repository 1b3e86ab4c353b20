//! Edge proxy metrics.

use metrics::{Counter, counter};

use crate::declare_metrics;

declare_metrics! {
    /// Finished requests at the edge, invalid ones included. Cancelled requests have status 499.
    REQUESTS: Counter = "tollgate_edge_requests_total" {
        route: "empty if no route matched",
        status: "",
    };
    /// Requests that a limit's `wait` delayed.
    QUEUED: Counter = "tollgate_edge_queued_requests_total" { route: "" };
    /// Upstream requests that the edge retried.
    RETRIES: Counter = "tollgate_edge_retries_total" { service: "" };
    /// Copies of requests for a route's mirror, including those that were not sent.
    MIRRORED: Counter = "tollgate_edge_mirror_requests_total" {
        route: "",
        result: "the mirror's status, `failed`, `dropped_overflow`, `dropped_unhealthy` or `dropped_body`",
    };
    /// Subrequests of composed routes, except cancelled ones.
    LEGS: Counter = "tollgate_edge_leg_requests_total" {
        route: "",
        leg: "",
        status: "0 if there was no response",
    };
    /// Time from the start of a subrequest to the end of its response. Buckets range from 10 µs to
    /// 1 s.
    pub(crate) LEG_SECONDS: Histogram = "tollgate_edge_leg_seconds" { route: "", leg: "" };
    /// Requests for which a standalone edge got no decision from a node.
    UNDECIDED: Counter = "tollgate_edge_undecided_total";
    /// Requests from a standalone edge whose version of the route this node does not have. Alert on
    /// any increase.
    pub(crate) ROUTE_MISMATCHES: Counter = "tollgate_route_mismatches_total" {
        edge: "the edge's host name",
        route: "edge and route pairs after the first 100 are reported as `_other`",
    };
    /// Access log lines dropped because the disk is slow or full. Alert on any increase.
    LOST_LINES: Counter = "tollgate_access_log_lost_lines_total";
}

/// A route's requests with this status.
pub fn edge_requests(route: &str, status: u16) -> Counter {
    counter!(REQUESTS, "route" => route.to_owned(), "status" => status.to_string())
}

/// A legs with this upstream status; 0 for no response.
pub fn edge_leg_requests(route: &str, leg: &str, status: u16) -> Counter {
    let (route, leg) = (route.to_owned(), leg.to_owned());
    counter!(LEGS, "route" => route, "leg" => leg, "status" => status.to_string())
}

/// Counts requests that were sent to a service again.
pub fn count_retries(service: &str, count: u32) {
    counter!(RETRIES, "service" => service.to_owned()).increment(u64::from(count));
}

/// Counts the copy of a request for a mirror.
pub fn count_mirrored(route: &str, result: &str) {
    counter!(MIRRORED, "route" => route.to_owned(), "result" => result.to_owned()).increment(1);
}

/// Counts a request that waited in a limit's queue.
pub fn count_queued(route: &str) {
    counter!(QUEUED, "route" => route.to_owned()).increment(1);
}

/// Counts dropped access log lines.
pub fn count_lost_lines(count: u64) {
    counter!(LOST_LINES).increment(count);
}

/// Counts a request for which no node could be reached.
pub fn count_undecided() {
    counter!(UNDECIDED).increment(1);
}
