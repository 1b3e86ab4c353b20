//! Reservations as operators see them.

use serde::{Deserialize, Serialize};

/// An open reservation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReservationRow {
    /// The ID that the caller received, as 32 hexadecimal digits.
    pub id: String,
    /// Time until the reservation expires.
    pub ends_after_seconds: f64,
    /// The caller's IP address (for IPv6, its /64). Present only if the caller had no credentials
    /// and called the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The hits held on each counter.
    pub holds: Vec<HoldRow>,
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
