//! Reservations as operators see them.

use serde::{Deserialize, Serialize};

/// An open reservation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReservationRow {
    /// Its name, as its caller was told it: 32 hexadecimal digits.
    pub id: String,
    /// When it ends by itself, from now.
    pub ends_after_seconds: f64,
    /// The address of its caller, if that showed no credentials and asked the node that answers; of
    /// IPv6 its network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// What it holds of each counter.
    pub holds: Vec<HoldRow>,
}

/// What a reservation holds of one counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldRow {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// What the counter stands for, in words.
    pub label: String,
    /// Hits that nobody else gets.
    pub hits: u64,
}

/// The answer of `GET /v1/reservations`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Reservations {
    /// By ID.
    pub reservations: Vec<ReservationRow>,
    /// Where the next page starts (`after=`); absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The answer of `POST /v1/reservations/release`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReservationsReleased {
    /// The reservations as they were.
    pub released: Vec<ReservationRow>,
    /// Nothing was released: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// More fit than one call releases: ask again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
}
