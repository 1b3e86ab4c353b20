//! Reservations as operators see them.

use serde::{Deserialize, Serialize};

/// An open reservation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReservationRow {
    /// An alias of the caller's ID, as 32 hexadecimal digits. It works only in the admin API.
    pub id: String,
    /// Time until the reservation expires.
    pub ends_after_seconds: f64,
    /// The caller's IP address (for IPv6, its /64). Present only if the caller had no credentials
    /// and called the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The hits held on each counter.
    pub holds: Vec<HoldRow>,
    /// Whether a route's running request holds it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub request: bool,
}

/// The hits that a reservation holds on one counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldRow {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// The counter's human-readable label.
    pub label: String,
    /// The held hits, which other requests cannot use.
    pub hits: u64,
    /// Whether the hits are slots of a concurrency limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub concurrent: bool,
}

/// The response of `GET /v1/reservations`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Reservations {
    /// The reservations, sorted by ID.
    pub reservations: Vec<ReservationRow>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The response of `POST /v1/reservations/release`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReservationsReleased {
    /// The reservations before their release.
    pub released: Vec<ReservationRow>,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Whether more reservations match than one call releases. If so, repeat the call.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
    /// Warnings about a filter that can match nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The holds, the debt and the ban of a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldState {
    /// Whether it is a concurrency limit, which counts no hits and never resets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub concurrent: bool,
    /// Whether it has credits, which never reset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub credits: bool,
    /// Hits that reservations and running requests hold, or the slots in flight.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub held: u64,
    /// The counted hits beyond the quota, which a settlement or `overdraft` recorded.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub debt: u64,
    /// Time until the counter's ban ends, rounded up. Absent if it is not banned.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub ban_ends_after_seconds: u64,
}

pub(super) fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}
