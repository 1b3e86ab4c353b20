//! The span of time in which a quota's hits count.

use std::ops::Range;
use std::time::Duration;

use super::Unit;
use crate::time::{NANOS_PER_SECOND, Wall, saturating_nanos};

/// The length and the alignment of a window. It has no padding, which keeps every quota small.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(Rust, packed)]
pub struct Window {
    unit: Unit,
    nanos: u64,
    alignment: Alignment,
}

/// Where windows start and end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Alignment {
    /// At multiples of their length since the UNIX epoch.
    Epoch,
    /// At local midnights, which a quota's [`Period`](super::Period) names.
    Calendar,
    /// Nowhere: the hits are credits. Their history is kept by calendar month.
    Endless,
}

impl Window {
    /// The window of credits.
    pub const ENDLESS: Self = Self { alignment: Alignment::Endless, ..Self::calendar(Unit::Month) };

    /// A day, week, month or year of the calendar.
    pub const fn calendar(unit: Unit) -> Self {
        Self { alignment: Alignment::Calendar, ..Self::from_unit(unit) }
    }

    /// One whole unit.
    pub const fn from_unit(unit: Unit) -> Self {
        Self { unit, nanos: unit.seconds() as u64 * NANOS_PER_SECOND, alignment: Alignment::Epoch }
    }

    /// A window of any length of at least one millisecond; `None` for a shorter one.
    pub fn from_duration(length: Duration) -> Option<Self> {
        let nanos = saturating_nanos(length);
        if nanos < 1_000_000 {
            return None;
        }
        let fits = |unit: &Unit| u64::from(unit.seconds()) * NANOS_PER_SECOND <= nanos;
        let unit = Unit::ALL.into_iter().rev().find(fits).unwrap_or(Unit::Second);
        Some(Self { unit, nanos, alignment: Alignment::Epoch })
    }

    /// The longest unit that is not longer than this window; a second where it is shorter than
    /// that.
    pub const fn unit(self) -> Unit {
        self.unit
    }

    /// The unit that is exactly this window, if one is.
    pub fn whole_unit(self) -> Option<Unit> {
        (self.nanos == Self::from_unit(self.unit).nanos && !self.is_endless()).then_some(self.unit)
    }

    /// The length in nanoseconds; never zero. A calendar window's is that of its [`Unit`].
    pub const fn nanos(self) -> u64 {
        self.nanos
    }

    /// Where it starts and ends.
    pub const fn alignment(self) -> Alignment {
        self.alignment
    }

    /// Whether its hits are credits, which no time returns.
    #[inline]
    pub const fn is_endless(self) -> bool {
        matches!(self.alignment, Alignment::Endless)
    }

    /// Its name in the configuration, unless it has a fixed length.
    pub const fn name(self) -> Option<&'static str> {
        Some(match (self.alignment, self.unit) {
            (Alignment::Epoch, _) => return None,
            (Alignment::Endless, _) => "never",
            (Alignment::Calendar, Unit::Year) => "year",
            (Alignment::Calendar, Unit::Month) => "month",
            (Alignment::Calendar, Unit::Week) => "week",
            (Alignment::Calendar, _) => "day",
        })
    }

    /// The window with this [name](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        let calendar = [Unit::Day, Unit::Week, Unit::Month, Unit::Year].map(Self::calendar);
        calendar.into_iter().chain([Self::ENDLESS]).find(|window| window.name() == Some(name))
    }

    /// The window of this length that contains `at`, if one of them starts at `origin`.
    pub(super) fn around(self, origin: Wall, at: Wall) -> Range<Wall> {
        let since = i128::from(at.as_nanos()) - i128::from(origin.as_nanos());
        let into = since.rem_euclid(self.nanos.into()) as u64;
        let ends = at.as_nanos().saturating_add(self.nanos - into);
        Wall::from_nanos(at.as_nanos().saturating_sub(into))..Wall::from_nanos(ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_uses_longest_fitting_unit() {
        let unit = |seconds| Window::from_duration(Duration::from_secs(seconds)).unwrap().unit();
        assert_eq!(unit(15), Unit::Second);
        assert_eq!(unit(60), Unit::Minute);
        assert_eq!(unit(300), Unit::Minute);
        assert_eq!(unit(86_400 * 31), Unit::Month);
        assert_eq!(Window::from_duration(Duration::from_millis(1)).unwrap().unit(), Unit::Second);
    }

    #[test]
    fn sub_millisecond_window_is_refused() {
        assert_eq!(Window::from_duration(Duration::ZERO), None);
        assert_eq!(Window::from_duration(Duration::from_micros(999)), None);
    }
}
