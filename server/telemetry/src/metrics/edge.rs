//! Edge proxy metrics.

use metrics::{Counter, counter, describe_counter};

const REQUESTS: &str = "tollgate_edge_requests_total";
const LEGS: &str = "tollgate_edge_leg_requests_total";
const RETRIES: &str = "tollgate_edge_retries_total";
const UNDECIDED: &str = "tollgate_edge_undecided_total";
const LOST_LINES: &str = "tollgate_access_log_lost_lines_total";

/// A route's requests with this status.
pub fn edge_requests(route: &str, status: u16) -> Counter {
    counter!(REQUESTS, "route" => route.to_owned(), "status" => status.to_string())
}

/// A leg's requests with this upstream status; 0 for no response.
pub fn edge_leg_requests(route: &str, leg: &str, status: u16) -> Counter {
    let (route, leg) = (route.to_owned(), leg.to_owned());
    counter!(LEGS, "route" => route, "leg" => leg, "status" => status.to_string())
}

/// Counts requests that were sent to a service again.
pub fn count_retries(service: &str, count: u32) {
    counter!(RETRIES, "service" => service.to_owned()).increment(u64::from(count));
}

/// Counts dropped access log lines.
pub fn count_lost_lines(count: u64) {
    counter!(LOST_LINES).increment(count);
}

/// Counts a request for which no node could be reached.
pub fn count_undecided() {
    counter!(UNDECIDED).increment(1);
}

/// Registers the metrics' descriptions.
pub(super) fn describe() {
    describe_counter!(REQUESTS, "Requests at the edge, by route and status.");
    describe_counter!(LEGS, "Requests of legs of composed routes, by route, leg and status.");
    describe_counter!(RETRIES, "Requests to a service that the edge retried.");
    describe_counter!(UNDECIDED, "Requests for which no node was available.");
    describe_counter!(
        LOST_LINES,
        "Access log lines dropped because of a full buffer or a failed write."
    );
}
