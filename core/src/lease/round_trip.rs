//! The round-trip time of a holder's renewals, and the times derived from it.

use std::time::Duration;

/// How long a lease lasts on a fast network without a renewal: several elections.
pub const TERM: Duration = Duration::from_secs(2);
/// How long a renewal may take on a fast network.
const TIMEOUT_MIN: Duration = Duration::from_millis(250);
/// Assumed before the first renewal, which may have to connect across an ocean.
const INITIAL: Duration = Duration::from_millis(250);
/// The longest round trip that counts. It bounds how long a dead holder's hits stay held.
const MAX: Duration = Duration::from_secs(1);
/// Round trips that are added to each time. A grant has to last for its own renewal and the next,
/// and a lost packet costs two more.
const MARGIN_ROUND_TRIPS: u32 = 4;
/// A new sample has this part of the weight, as in TCP (RFC 6298).
const GAIN_DIVISOR: u32 = 8;

/// The time from sending a renewal to receiving its grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoundTrip(Duration);

impl RoundTrip {
    /// A round trip of this length, or of a second if it is longer.
    pub fn new(length: Duration) -> Self {
        Self(length.min(MAX))
    }

    /// The round trip's length.
    pub fn length(self) -> Duration {
        self.0
    }

    /// How long to wait for a grant.
    pub fn timeout(self) -> Duration {
        TIMEOUT_MIN + self.margin()
    }

    /// How long a lease lasts. Replicas compute it, so a change needs a feature level.
    pub fn term(self) -> Duration {
        TERM + self.margin()
    }

    /// The least time between a holder's rounds of renewals. Each round scans all of its slices,
    /// and only a few rounds should be in flight.
    pub fn round_gap(self, slices: usize) -> Duration {
        Duration::from_micros(1_000 + 2 * slices as u64).max(self.0 / 8)
    }

    pub(super) fn margin(self) -> Duration {
        self.0 * MARGIN_ROUND_TRIPS
    }
}

/// The moving average of a holder's round trips.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTripEstimator {
    average: Option<RoundTrip>,
}

impl RoundTripEstimator {
    /// The round trip to expect.
    pub fn estimate(&self) -> RoundTrip {
        self.average.unwrap_or(RoundTrip(INITIAL))
    }

    /// Records how long a round of renewals took. An unanswered round can only raise the estimate,
    /// so a timeout that is too short grows until it fits.
    pub fn record(&mut self, took: Duration, is_answered: bool) {
        let old = self.estimate().0;
        if is_answered && self.average.is_none() {
            self.average = Some(RoundTrip::new(took));
        } else if is_answered || took > old {
            self.average = Some(RoundTrip::new(old - old / GAIN_DIVISOR + took / GAIN_DIVISOR));
        }
    }
}
