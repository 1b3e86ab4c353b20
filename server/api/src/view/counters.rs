//! Live counters and their leases.

use serde::{Deserialize, Serialize};

use super::{EntryView, LimitRow, ReservationRow};

/// One live counter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CounterRow {
    /// Its key, as 32 hexadecimal digits.
    pub key: String,
    /// What it stands for, in words.
    pub label: String,
    /// Its domain; absent where neither the label nor a configured domain tells it.
    pub domain: Option<String>,
    /// The entries it counts; absent where the label was too long to keep them whole.
    pub entries: Option<Vec<EntryView>>,
    /// The configured limit that leads to it, with the numbers that decide whom it counts: those of their API
    /// key, of their tier or of all. Absent where none does any more.
    pub limit: Option<LimitRow>,
    /// Hits that count now; absent without a limit.
    pub hits: Option<u64>,
    /// Hits left now, neither spent, held nor leased; absent without a limit.
    pub remaining: Option<u32>,
    /// Hits that reservations hold now.
    #[serde(default)]
    pub held: u64,
    /// The reservations that hold them: the first ten to end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reservations: Vec<String>,
    /// Hits that are out in leases now.
    #[serde(default)]
    pub leased: u64,
    /// The part of them whose holders have stopped renewing.
    #[serde(default)]
    pub stranded: u64,
    /// The ten largest leases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<LeaseRow>,
    /// Time until nothing is spent any more; absent without a limit.
    pub reset_after_seconds: Option<f64>,
    /// The part of the limit that was spent after the last charge; 100 only if nothing was left.
    pub fill_percent: u8,
}

/// One lease on a counter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeaseRow {
    /// What its holder calls itself.
    pub holder: String,
    /// Hits that it held at its last renewal.
    pub hits: u64,
    /// Hits that it has reported as spent, since it began.
    pub spent: u64,
    /// Its holder has stopped renewing: unless it comes back, its hits will count as spent.
    pub silent: bool,
    /// Time until its term ends.
    pub ends_after_seconds: f64,
}

/// The answer of `GET /v1/counters` and `GET /v1/counters/top`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Counters {
    /// By key where they were searched, the greatest first where the top was asked for.
    pub counters: Vec<CounterRow>,
    /// Where the next page starts (`after=`); absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The answer of `DELETE /v1/counters/KEY`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CounterReset"))]
pub struct Reset {
    /// The counter as it was.
    pub reset: CounterRow,
    /// Nothing was forgotten: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Reservations that were released with it, or would be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub released: Vec<ReservationRow>,
}
