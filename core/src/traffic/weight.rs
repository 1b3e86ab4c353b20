//! Traffic weights, written in percent and stored in basis points.

use std::fmt;

/// A share of requests in basis points, 0..=10 000.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Weight(u16);

impl Weight {
    /// No request.
    pub const NONE: Self = Self(0);
    /// Every request.
    pub const ALL: Self = Self(10_000);

    /// `None` above 10 000.
    pub fn from_basis_points(basis_points: u64) -> Option<Self> {
        let weight = Self(u16::try_from(basis_points).ok()?);
        (weight <= Self::ALL).then_some(weight)
    }

    /// A number of percent with two decimals at most, from 0 to 100.
    pub fn from_percent(percent: f64) -> Option<Self> {
        let basis_points = (percent * 100.0).round();
        // Few decimals have an exact float: 0.07 × 100 is not 7.
        let is_exact = (percent * 100.0 - basis_points).abs() < 1e-6;
        (is_exact && (0.0..=10_000.0).contains(&basis_points)).then_some(Self(basis_points as u16))
    }

    /// The share in basis points.
    pub const fn basis_points(self) -> u16 {
        self.0
    }

    /// The other version's weight.
    pub const fn rest(self) -> Self {
        Self(Self::ALL.0 - self.0)
    }
}

impl fmt::Display for Weight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (percent, decimals) = (self.0 / 100, self.0 % 100);
        match decimals {
            0 => write!(f, "{percent}%"),
            tenths if tenths % 10 == 0 => write!(f, "{percent}.{}%", tenths / 10),
            hundredths => write!(f, "{percent}.{hundredths:02}%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_read_as_they_were_written() {
        for (percent, text) in [
            (0.0, "0%"),
            (0.01, "0.01%"),
            (0.07, "0.07%"),
            (0.5, "0.5%"),
            (5.0, "5%"),
            (12.34, "12.34%"),
            (99.99, "99.99%"),
            (100.0, "100%"),
        ] {
            assert_eq!(Weight::from_percent(percent).unwrap().to_string(), text);
        }
    }

    #[test]
    fn every_weight_comes_back_from_percent() {
        for basis_points in 0..=10_000 {
            let weight = Weight::from_basis_points(basis_points).unwrap();
            assert_eq!(Weight::from_percent(basis_points as f64 / 100.0), Some(weight));
            assert_eq!(u64::from(weight.basis_points() + weight.rest().basis_points()), 10_000);
        }
    }

    #[test]
    fn invalid_weights_are_refused() {
        for percent in [-0.01, -5.0, 0.001, 33.333, 100.01, 1e300, f64::NAN, f64::INFINITY] {
            assert_eq!(Weight::from_percent(percent), None, "{percent}");
        }
        assert_eq!(Weight::from_basis_points(10_001), None);
        assert_eq!(Weight::from_basis_points(u64::MAX), None);
    }
}
