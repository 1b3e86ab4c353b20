//! Estimates a link's round trip from the times of recent pings or health checks.
//!
//! Load and loss only add time, so the shortest sample counts. That alone would notice a longer
//! route only when all samples are from it, so a run of outliers replaces the samples before it.

use std::time::Duration;

/// More than a busy machine usually adds.
const OUTLIER_MARGIN: Duration = Duration::from_millis(50);

/// The round trip by `samples`, newest first. It follows outliers once the newest `run_min` are
/// all outliers.
pub fn estimate(
    samples: impl Iterator<Item = Duration> + Clone,
    run_min: usize,
) -> Option<Duration> {
    let shortest = samples.clone().min()?;
    let run = samples.take_while(|sample| is_outlier(*sample, shortest));
    if run.clone().count() >= run_min { run.min() } else { Some(shortest) }
}

/// Whether a sample is far longer than `round_trip`.
pub fn is_outlier(sample: Duration, round_trip: Duration) -> bool {
    sample > round_trip * 2 + OUTLIER_MARGIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unbroken_run_raises_the_estimate() {
        for (samples, expected) in [
            (&[][..], None),
            (&[300, 2, 1], Some(1)),
            (&[300, 2, 300, 1], Some(1)),
            (&[40, 40, 40, 1], Some(1)),
            (&[310, 300, 1], Some(300)),
            (&[1, 300, 300], Some(1)),
        ] {
            let found = estimate(samples.iter().copied().map(Duration::from_millis), 2);
            assert_eq!(found, expected.map(Duration::from_millis), "{samples:?}");
        }
    }
}
