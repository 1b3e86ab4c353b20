//! Validates a limit's settings, from either file format, and builds its quota.
//!
//! Ranges and conflicts are checked here; only the caller knows the keys' names and positions.

use std::time::Duration;

use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::limit::{Algorithm, ColdStartMode, Penalty, Quota, Window};

use super::quantity::HumanDuration;
use super::raw::{RawAlgorithm, RawPenalty};

/// The longest window and the longest penalty: the protocol's year.
const DURATION_MAX: Duration = Duration::from_secs(365 * 86_400);

/// The shortest bound of a penalty's wait; waits are reported in whole seconds.
const PENALTY_MIN: Duration = Duration::from_secs(1);

/// The longest time until an empty token bucket is full, so that it always fits into the 64 bits of
/// nanoseconds that the bucket counts in.
const FILL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The error for a rate above one hit per nanosecond, in which a bucket counts.
pub(super) const TOO_FAST: &str =
    "a token bucket's rate must be at most 1000000000 hits per second";

/// The error for a leased limit that records debt.
pub(super) const LEASED_OVERDRAFT: &str = "`overdraft: true` requires `mode: exact`";

/// A limit's settings as written. A missing window or algorithm was invalid and is already
/// reported.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuotaSpec {
    /// Hits in a window.
    pub(super) limit: u64,
    pub(super) window: Option<Duration>,
    pub(super) algorithm: Option<RawAlgorithm>,
    /// Absent where nothing was written, like the penalty.
    pub(super) burst: Option<u64>,
    pub(super) penalty: Option<RawPenalty>,
    pub(super) cold_start: ColdStartMode,
}

/// The invalid setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuotaField {
    Limit,
    Window,
    Burst,
    /// This key of the penalty.
    Penalty(&'static str),
}

impl QuotaSpec {
    /// The settings of a limit with this quota, but with another number and burst.
    pub(super) fn replacing(quota: &Quota, limit: u64, burst: Option<u64>) -> Self {
        let algorithm = match quota.algorithm {
            Algorithm::FixedWindow | Algorithm::Concurrent => RawAlgorithm::FixedWindow,
            Algorithm::SlidingWindow => RawAlgorithm::SlidingWindow,
            Algorithm::TokenBucket { .. } => RawAlgorithm::TokenBucket,
        };
        let Quota { penalty, cold_start, .. } = *quota;
        let penalty = penalty.map(|it| RawPenalty {
            min: it.min().map(HumanDuration),
            max: it.max().map(HumanDuration),
        });
        let window = Some(Duration::from_nanos(quota.window.nanos()));
        Self { limit, window, algorithm: Some(algorithm), burst, penalty, cold_start }
    }

    /// The quota if it is valid; otherwise calls `report` for every error.
    pub(super) fn quota(&self, mut report: impl FnMut(QuotaField, String)) -> Option<Quota> {
        let mut is_valid = true;
        let mut report = |field, message| {
            is_valid = false;
            report(field, message);
        };
        let window = self.window.and_then(|length| {
            let window = Window::from_duration(length).filter(|_| length <= DURATION_MAX);
            if window.is_none() {
                let found = HumanDuration(length);
                let message =
                    format!("a limit's window must be between 1ms and 365d, found {found}");
                report(QuotaField::Window, message);
            }
            window
        });
        let penalty = self.penalty.and_then(|raw| self.validate_penalty(raw, &mut report));
        for (field, number) in
            [(QuotaField::Limit, Some(self.limit)), (QuotaField::Burst, self.burst)]
        {
            if let Some(number) = number.filter(|number| *number > HITS_MAX) {
                report(field, format!("expected at most {HITS_MAX} hits, found {number}"));
                return None;
            }
        }
        match self.burst {
            Some(0) => report(QuotaField::Burst, "`burst` must be at least 1, found 0".to_owned()),
            Some(_) if !matches!(self.algorithm, None | Some(RawAlgorithm::TokenBucket)) => {
                let message = "`burst` requires `algorithm: token_bucket`".to_owned();
                report(QuotaField::Burst, message);
            }
            _ => {}
        }
        let algorithm = match self.algorithm? {
            RawAlgorithm::FixedWindow => Algorithm::FixedWindow,
            RawAlgorithm::SlidingWindow => Algorithm::SlidingWindow,
            RawAlgorithm::TokenBucket => {
                if let Some(window) = window {
                    self.validate_bucket(window, &mut report);
                }
                Algorithm::TokenBucket { burst: self.burst.unwrap_or(self.limit) }
            }
        };
        let window = window.filter(|_| is_valid)?;
        let quota = Quota::per_unit(self.limit, window.unit());
        Some(Quota { window, algorithm, penalty, cold_start: self.cold_start, ..quota })
    }

    fn validate_penalty(
        &self,
        raw: RawPenalty,
        report: &mut impl FnMut(QuotaField, String),
    ) -> Option<Penalty> {
        let (min, max) = (raw.min.map(|it| it.0), raw.max.map(|it| it.0));
        for (key, written) in [("min", raw.min), ("max", raw.max)] {
            let Some(found @ HumanDuration(time)) = written else { continue };
            let rule = if !(PENALTY_MIN..=DURATION_MAX).contains(&time) {
                "between 1s and 365d"
            } else if min.is_some() && time.subsec_nanos() > 0 {
                "a whole number of seconds"
            } else if Some(time) < min {
                "at least `penalty.min`"
            } else {
                continue;
            };
            report(
                QuotaField::Penalty(key),
                format!("`penalty.{key}` must be {rule}, found {found}"),
            );
        }
        if min.is_none() && max.is_none() {
            let message = "`penalty` requires `min` for a ban, or `max` for a growing wait";
            report(QuotaField::Penalty("max"), message.to_owned());
        }
        if min.is_some() && self.cold_start == ColdStartMode::Spent {
            let message = "`penalty.min` and `initial_state: exhausted` cannot be used together, \
                           because a restart would ban every client";
            report(QuotaField::Penalty("min"), message.to_owned());
        }
        Penalty::new(min, max)
    }

    /// Whether a token bucket can count in whole nanoseconds.
    fn validate_bucket(&self, window: Window, report: &mut impl FnMut(QuotaField, String)) {
        if self.limit > window.nanos() {
            return report(QuotaField::Limit, TOO_FAST.to_owned());
        }
        let Some(burst) = self.burst else { return };
        let share = window.nanos().div_ceil(self.limit.max(1));
        if u128::from(share) * u128::from(burst) > FILL_MAX.as_nanos() {
            let message = format!(
                "`burst: {burst}` is too large for this rate: the token bucket would take more \
                 than 100 years to refill"
            );
            report(QuotaField::Burst, message);
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::limit::Unit;

    use super::*;

    const FIXED: QuotaSpec = QuotaSpec {
        limit: 10,
        window: Some(Duration::from_secs(60)),
        algorithm: Some(RawAlgorithm::FixedWindow),
        burst: None,
        penalty: None,
        cold_start: ColdStartMode::Fresh,
    };

    const BUCKET: QuotaSpec = QuotaSpec { algorithm: Some(RawAlgorithm::TokenBucket), ..FIXED };

    fn valid(spec: &QuotaSpec) -> Quota {
        spec.quota(|field, message| panic!("{field:?}: {message}")).unwrap()
    }

    fn errors(spec: &QuotaSpec) -> Vec<QuotaField> {
        let mut fields = Vec::new();
        let quota = spec.quota(|field, _| fields.push(field));
        assert_eq!(quota, None, "{spec:?}");
        fields
    }

    #[test]
    fn whole_units_match_protocol_quota() {
        assert_eq!(valid(&FIXED), Quota::per_unit(10, Unit::Minute));
    }

    #[test]
    fn burst_defaults_to_the_rate() {
        assert_eq!(valid(&BUCKET).algorithm, Algorithm::TokenBucket { burst: 10 });
        let burst = valid(&QuotaSpec { burst: Some(3), ..BUCKET });
        assert_eq!(burst.algorithm, Algorithm::TokenBucket { burst: 3 });
        assert_eq!(burst.limit, 10);
    }

    #[test]
    fn all_range_errors_are_reported() {
        let second = Some(Duration::from_secs(1));
        let spec = QuotaSpec {
            window: Some(Duration::ZERO),
            burst: Some(0),
            penalty: Some(RawPenalty {
                min: None,
                max: Some(HumanDuration(Duration::from_millis(999))),
            }),
            ..BUCKET
        };
        let penalty = QuotaField::Penalty("max");
        assert_eq!(errors(&spec), [QuotaField::Window, penalty, QuotaField::Burst]);
        assert_eq!(errors(&QuotaSpec { burst: Some(5), ..FIXED }), [QuotaField::Burst]);
        let too_fast = QuotaSpec { limit: 1_000_000_001, window: second, ..BUCKET };
        assert_eq!(errors(&too_fast), [QuotaField::Limit]);
        valid(&QuotaSpec { limit: 1_000_000_000, window: second, ..BUCKET });
        valid(&QuotaSpec { limit: HITS_MAX, window: second, ..FIXED });
    }

    #[test]
    fn overlong_fill_time_is_refused() {
        let yearly = QuotaSpec { limit: 1, window: Some(DURATION_MAX), ..BUCKET };
        valid(&QuotaSpec { burst: Some(100), ..yearly });
        assert_eq!(errors(&QuotaSpec { burst: Some(101), ..yearly }), [QuotaField::Burst]);
    }

    #[test]
    fn earlier_errors_are_not_repeated() {
        assert_eq!(errors(&QuotaSpec { window: None, ..BUCKET }), []);
        assert_eq!(errors(&QuotaSpec { algorithm: None, burst: Some(5), ..FIXED }), []);
    }
}
