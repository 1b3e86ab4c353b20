//! A statistic over the rounds of a run.

use serde::Serialize;

/// Median, minimum and maximum.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Spread {
    /// The mean of the middle two, if the number of values is even.
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// All zeros if there are no values.
    pub(crate) fn from_values(values: impl Iterator<Item = f64>) -> Self {
        let mut sorted: Vec<f64> = values.map(rounded).collect();
        sorted.sort_by(f64::total_cmp);
        let at = |index: usize| sorted.get(index).copied().unwrap_or_default();
        let count = sorted.len();
        Self {
            median: rounded((at(count.saturating_sub(1) / 2) + at(count / 2)) / 2.0),
            min: at(0),
            max: at(count.saturating_sub(1)),
        }
    }
}

/// To a thousandth, below which these figures say nothing.
fn rounded(value: f64) -> f64 {
    (value * 1_000.0).round() / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_handles_odd_and_even_counts() {
        let spread = |median, min, max| Spread { median, min, max };
        assert_eq!(Spread::from_values([3.0, 1.0, 2.0].into_iter()), spread(2.0, 1.0, 3.0));
        assert_eq!(Spread::from_values([4.0, 1.0, 2.0, 3.0].into_iter()), spread(2.5, 1.0, 4.0));
        assert_eq!(Spread::from_values([7.0].into_iter()), spread(7.0, 7.0, 7.0));
        assert_eq!(Spread::from_values([].into_iter()), spread(0.0, 0.0, 0.0));
    }
}
