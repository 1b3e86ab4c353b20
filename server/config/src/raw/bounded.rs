//! Values whose type has their range and default, such as `Integer<1, 256, 32>`.
//!
//! Decoding accepts any value, and `Field` in `validate/` checks the range where the key has an
//! effect. The schema and the reference take the range from the type too.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::quantity::{ByteSize, HumanDuration, SizeLimit, Timeout};

pub(super) const SECOND: u64 = 1_000;
pub(super) const MINUTE: u64 = 60 * SECOND;
pub(super) const HOUR: u64 = 60 * MINUTE;
pub(super) const DAY: u64 = 24 * HOUR;

/// A value from `MIN` to `MAX`. Sizes count bytes, and durations milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounded<T, const MIN: u64, const MAX: u64, const DEFAULT: u64 = MIN> {
    /// The value in the file, which may be out of range.
    pub(crate) unchecked: T,
}

pub(super) type Integer<const MIN: u64, const MAX: u64, const DEFAULT: u64 = MIN> =
    Bounded<u64, MIN, MAX, DEFAULT>;
pub(super) type Size<const MIN: u64, const MAX: u64, const DEFAULT: u64 = MIN> =
    Bounded<ByteSize, MIN, MAX, DEFAULT>;
pub(super) type Millis<const MIN: u64, const MAX: u64, const DEFAULT: u64 = MIN> =
    Bounded<HumanDuration, MIN, MAX, DEFAULT>;
pub(super) type Percent<const DEFAULT: u64> = Bounded<f64, 0, 100, DEFAULT>;

/// A [`Bounded`] with its range as data, so that each check is compiled once for all ranges.
#[derive(Clone, Copy)]
pub(crate) struct Ranged<T> {
    pub(crate) value: T,
    pub(crate) min: u64,
    pub(crate) max: u64,
}

impl<T> Ranged<T> {
    /// The same range for the number in a value that can also be `off`.
    pub(crate) fn with<U>(self, value: U) -> Ranged<U> {
        Ranged { value, min: self.min, max: self.max }
    }
}

impl<T, const MIN: u64, const MAX: u64, const D: u64> From<Bounded<T, MIN, MAX, D>> for Ranged<T> {
    fn from(bounded: Bounded<T, MIN, MAX, D>) -> Self {
        Self { value: bounded.unchecked, min: MIN, max: MAX }
    }
}

impl<T: Quantity, const MIN: u64, const MAX: u64, const D: u64> Default
    for Bounded<T, MIN, MAX, D>
{
    fn default() -> Self {
        const { assert!(MIN <= D && D <= MAX, "the default is out of range") };
        Self { unchecked: T::FROM_NUMBER(D) }
    }
}

impl<'de, T: Deserialize<'de>, const MIN: u64, const MAX: u64, const D: u64> Deserialize<'de>
    for Bounded<T, MIN, MAX, D>
{
    fn deserialize<R: Deserializer<'de>>(deserializer: R) -> Result<Self, R::Error> {
        // Unlike `map` and `?`, a match compiles no further function for each range.
        match T::deserialize(deserializer) {
            Ok(unchecked) => Ok(Self { unchecked }),
            Err(error) => Err(error),
        }
    }
}

impl<T: Serialize, const MIN: u64, const MAX: u64, const D: u64> Serialize
    for Bounded<T, MIN, MAX, D>
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.unchecked.serialize(serializer)
    }
}

/// A type whose bounds and default can be written as whole numbers.
pub(crate) trait Quantity: Copy {
    const FROM_NUMBER: fn(u64) -> Self;
}

impl Quantity for u64 {
    const FROM_NUMBER: fn(u64) -> Self = |number| number;
}

impl Quantity for f64 {
    const FROM_NUMBER: fn(u64) -> Self = |number| number as Self;
}

impl Quantity for ByteSize {
    const FROM_NUMBER: fn(u64) -> Self = Self;
}

impl Quantity for SizeLimit {
    const FROM_NUMBER: fn(u64) -> Self = Self::Bytes;
}

impl Quantity for HumanDuration {
    const FROM_NUMBER: fn(u64) -> Self = |millis| Self(Duration::from_millis(millis));
}

impl Quantity for Timeout {
    const FROM_NUMBER: fn(u64) -> Self = |millis| Self::After(HumanDuration::FROM_NUMBER(millis));
}

/// A duration as a bound.
pub(super) const fn millis(length: Duration) -> u64 {
    length.as_millis() as u64
}
