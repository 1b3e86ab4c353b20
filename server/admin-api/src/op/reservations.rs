//! The operations on open reservations.

use serde::{Deserialize, Serialize};

use crate::endpoint::{AFTER, DRY_RUN, ErrorDoc, Kind, OPTIONAL_KEY, Param, SCAN_SIZE, operations};
use crate::view;

/// The greatest number of seconds that a reservation can last.
pub const RESERVATION_SECONDS_MAX: usize = 3_600;

const NOT_OPEN: ErrorDoc = (
    404,
    "`unknown_reservation`: an ID in `ids` is not an open reservation. Nothing was released.",
);

operations! { ReservationOperations:
    /// Lists open reservations.
    ///
    /// In a cluster, every node lists all reservations. An ID is enough to commit or cancel a
    /// reservation, so the role `viewer` can do both with the listed IDs.
    [GET "/v1/reservations", Viewer, Rpc("ListReservations"), Paged("reservations")]
    ListReservations {
        /// Filters by text in the label of a reserved counter.
        contains: Option<String>,
        /// Filters by the key of a reserved counter.
        key: Option<String> = Param::new(OPTIONAL_KEY),
        /// Filters by the IP address of the anonymous caller that reserved through this node.
        address: Option<String>,
        /// Returns only reservations that expire in this many seconds or more.
        lasts_seconds: usize = Param::count(0, RESERVATION_SECONDS_MAX),
        after: Option<String> = AFTER.of(Kind::Pattern("^([0-9a-f]{32})?$")),
        limit: usize = SCAN_SIZE,
    } -> view::Reservations;

    /// Releases reservations.
    ///
    /// Frees the held hits immediately, for at most 1,000 reservations per call. A later commit
    /// returns `unknown_reservation` and uses nothing.
    [POST "/v1/reservations/release", Operator, Rpc("ReleaseReservations"), Fails(NOT_OPEN)]
    ReleaseReservations(ReleaseRequest) { dry_run: bool = DRY_RUN } -> view::ReservationsReleased;
}

/// The body of `POST /v1/reservations/release`. Set either `ids` or at least one filter. A
/// reservation must match all filters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseRequest {
    /// The IDs to release, as listed or as their callers received them; at most 1,000. Cannot be
    /// combined with filters.
    pub ids: Vec<String>,
    /// Matches reservations on a counter whose label contains this text.
    pub contains: String,
    /// Matches reservations on the counter with this key.
    pub key: String,
    /// Matches reservations that callers without credentials made from this IP address (for IPv6,
    /// its /64). Only the node that received a reservation knows its address.
    pub address: String,
    /// Matches reservations with at least this much time left.
    pub lasts_seconds: u64,
}
