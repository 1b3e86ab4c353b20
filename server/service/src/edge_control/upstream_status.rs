//! The state of an edge's upstreams, as operators see it.

use tollgate_admin_api::view::{BreakerRow, EdgeStatus, EndpointRow};
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::State;
use tollgate_edge::RouteTable;

/// Rows of each list.
const ROWS_MAX: usize = 500;

/// The servers and breakers of `table`. Where there are too many, those that fail are kept.
pub fn upstream_status(table: &RouteTable, now: Monotonic) -> EdgeStatus {
    let mut status = EdgeStatus::default();
    for service in &table.services {
        status.endpoints.extend(service.endpoint_statuses(now).iter().map(|server| EndpointRow {
            service: service.name.to_string(),
            endpoint: server.address.to_string(),
            state: if server.is_down { "down" } else { server.breaker.name() }.to_owned(),
            in_flight: server.in_flight.into(),
            openings: server.openings,
            on: Vec::new(),
        }));
    }
    status.breakers.extend(table.breakers().map(|breaker| BreakerRow {
        route: breaker.route().to_owned(),
        service: breaker.service().to_owned(),
        state: breaker.state(now).0.name().to_owned(),
        on: Vec::new(),
    }));
    status.is_cut = status.endpoints.len().max(status.breakers.len()) > ROWS_MAX;
    status.endpoints = failing_first(status.endpoints, |row| &row.state);
    status.breakers = failing_first(status.breakers, |row| &row.state);
    status
}

/// The same as JSON of at most `bytes_max`.
pub(crate) fn encode(table: &RouteTable, now: Monotonic, bytes_max: usize) -> Vec<u8> {
    let mut status = upstream_status(table, now);
    loop {
        let json = serde_json::to_vec(&status).unwrap_or_default();
        if json.len() <= bytes_max || (status.endpoints.is_empty() && status.breakers.is_empty()) {
            return json;
        }
        status.is_cut = true;
        status.endpoints.truncate(status.endpoints.len() / 2);
        status.breakers.truncate(status.breakers.len() / 2);
    }
}

fn failing_first<T>(rows: Vec<T>, state: fn(&T) -> &str) -> Vec<T> {
    let (closed, mut rows): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| state(row) == State::Closed.name());
    rows.extend(closed);
    rows.truncate(ROWS_MAX);
    rows
}
