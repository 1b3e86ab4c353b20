//! Outlier detection: finds a service's endpoints with unusual error rates or latency.
//!
//! Envoy's rule, with three changes. Each endpoint is compared with the *others*, so two are
//! enough. Centre and spread are medians, so one broken endpoint cannot hide a second. And a
//! difference must be significant for the number of requests.

use std::time::Duration;

/// An error rate this many standard deviations above the other endpoints' is an outlier, as in
/// Envoy.
const DEVIATIONS: f64 = 1.9;

/// The minimum excess as a share of requests; less goes unnoticed.
const ERRORS_MIN: f64 = 0.05;

/// The minimum excess, in standard errors of its own rate.
const STANDARD_ERRORS: f64 = 3.0;

/// Converts a median absolute deviation to a normal standard deviation.
const MAD_SCALE: f64 = 1.4826;

/// How much slower than the others an outlier must be: as a factor, and absolutely.
const SLOWER: f64 = 3.0;
const SLOWER_MIN: Duration = Duration::from_millis(20);

/// Outlier detection settings.
#[derive(Clone, Debug, PartialEq)]
pub struct OutlierDetection {
    /// How often.
    pub interval: Duration,
    /// Endpoints with fewer requests in an interval are skipped.
    pub requests_min: u64,
    /// Maximum percentage ejected at once. One of two or more endpoints may always be.
    pub ejected_percent_max: f64,
}

/// One endpoint's stats for an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sample {
    /// Requests that ended.
    pub requests: u64,
    /// Requests that failed, or ended in an error.
    pub errors: u64,
    /// The median latency.
    pub median: Option<Duration>,
    /// Whether the endpoint is already ejected.
    pub is_ejected: bool,
}

impl OutlierDetection {
    /// Indices of the endpoints to eject, worst first.
    pub fn find(&self, samples: &[Sample]) -> Vec<usize> {
        let ejected = samples.iter().filter(|endpoint| endpoint.is_ejected).count();
        let share = (samples.len() as f64 * self.ejected_percent_max / 100.0) as usize;
        let max = if samples.len() > 1 { share.max(1).min(samples.len() - 1) } else { 0 };
        let is_eligible =
            |endpoint: &Sample| !endpoint.is_ejected && endpoint.requests >= self.requests_min;
        let eligible: Vec<_> =
            samples.iter().enumerate().filter(|(_, endpoint)| is_eligible(endpoint)).collect();
        let mut outliers: Vec<_> = eligible
            .iter()
            .filter_map(|(index, endpoint)| {
                let others = eligible.iter().filter(|(other, _)| other != index);
                let others: Vec<_> = others.map(|(_, other)| **other).collect();
                Some((outlier_score(endpoint, &others)?, *index))
            })
            .collect();
        outliers.sort_by(|one, other| other.0.total_cmp(&one.0));
        outliers.truncate(max.saturating_sub(ejected));
        outliers.into_iter().map(|(_, index)| index).collect()
    }
}

/// An outlier's score, or `None`. Error outliers always outrank latency outliers.
fn outlier_score(endpoint: &Sample, others: &[Sample]) -> Option<f64> {
    if others.is_empty() {
        return None;
    }
    let rate = |endpoint: &Sample| endpoint.errors as f64 / endpoint.requests.max(1) as f64;
    let rates: Vec<_> = others.iter().map(rate).collect();
    let (middle, deviation) = spread(rates);
    let own = rate(endpoint);
    let std_error = (own * (1.0 - own) / endpoint.requests.max(1) as f64).sqrt();
    let bound = middle + (DEVIATIONS * deviation).max(ERRORS_MIN).max(STANDARD_ERRORS * std_error);
    if own > bound {
        return Some(1.0 + own);
    }
    let seconds = |endpoint: &Sample| endpoint.median.map(|median| median.as_secs_f64());
    let times: Vec<_> = others.iter().filter_map(seconds).collect();
    if times.is_empty() {
        return None;
    }
    let (own, (middle, deviation)) = (seconds(endpoint)?, spread(times));
    let bound = (middle + DEVIATIONS * deviation).max(middle * SLOWER);
    // Below one, and the greater the slower.
    (own > bound.max(middle + SLOWER_MIN.as_secs_f64())).then(|| 1.0 - middle / own)
}

/// The middle of some values, and how far they are spread around it.
fn spread(values: Vec<f64>) -> (f64, f64) {
    let middle = median(values.clone());
    let distances = values.into_iter().map(|value| (value - middle).abs()).collect();
    (middle, median(distances) * MAD_SCALE)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const RULES: OutlierDetection = OutlierDetection {
        interval: Duration::from_secs(10),
        requests_min: 100,
        ejected_percent_max: 10.0,
    };

    fn sample(errors: u64, millis: u64) -> Sample {
        let median = Some(Duration::from_millis(millis));
        Sample { requests: 1_000, errors, median, is_ejected: false }
    }

    #[test]
    fn worst_outlier_is_ejected_first() {
        let mut samples = vec![sample(10, 5); 20];
        assert_eq!(RULES.find(&samples), []);
        (samples[3], samples[7], samples[9]) = (sample(300, 5), sample(900, 5), sample(10, 500));
        assert_eq!(RULES.find(&samples), [7, 3], "two of twenty");
        samples[7].is_ejected = true;
        assert_eq!(RULES.find(&samples), [3]);
        samples[3].is_ejected = true;
        assert_eq!(RULES.find(&samples), []);
    }

    #[test]
    fn one_of_two_may_be_ejected() {
        assert_eq!(RULES.find(&[sample(0, 5), sample(200, 5)]), [1]);
        assert_eq!(RULES.find(&[sample(0, 200), sample(0, 5)]), [0]);
        assert_eq!(RULES.find(&[sample(1_000, 5)]), [], "but not the only one");
        assert_eq!(RULES.find(&[sample(500, 5), sample(510, 5)]), [], "nor one of equals");
    }

    #[test]
    fn low_volume_endpoint_is_not_ejected() {
        let few = Sample { requests: 99, errors: 99, ..sample(0, 5) };
        assert_eq!(RULES.find(&[sample(0, 5), sample(0, 5), few]), []);
    }

    proptest! {
        #[test]
        fn ejections_respect_the_maximum_percentage(
            samples in prop::collection::vec(
                (0_u64..2_000, 0_u64..2_000, prop::option::of(0_u64..5_000), any::<bool>()),
                0..40,
            ),
            percent in 0.0..100.0,
        ) {
            let sample = |(requests, errors, millis, is_ejected): (u64, u64, Option<u64>, bool)| {
                let median = millis.map(Duration::from_millis);
                Sample { requests, errors: errors.min(requests), median, is_ejected }
            };
            let samples: Vec<_> = samples.into_iter().map(sample).collect();
            let rules = OutlierDetection { ejected_percent_max: percent, ..RULES };
            let outliers = rules.find(&samples);
            let ejected = samples.iter().filter(|endpoint| endpoint.is_ejected).count() + outliers.len();
            let max = (samples.len() as f64 * percent / 100.0).max(1.0) as usize;
            prop_assert!(outliers.is_empty() || ejected <= max && ejected < samples.len());
            for index in outliers {
                let endpoint = samples[index];
                prop_assert!(!endpoint.is_ejected && endpoint.requests >= 100);
                // The model: somebody has to do better.
                let is_better = |other: &Sample| {
                    other.errors * endpoint.requests < endpoint.errors * other.requests
                        || other.median < endpoint.median
                };
                prop_assert!(samples.iter().any(is_better));
            }
        }
    }
}
