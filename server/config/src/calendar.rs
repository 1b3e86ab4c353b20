//! The boundaries of calendar windows in a time zone.
//!
//! The system's zone data comes first, because it gets updates. The binary has a copy for machines
//! without any.

use std::sync::LazyLock;

use jiff::civil::{Date, Weekday};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ToSpan as _};
use tollgate_core::limit::{Calendar, Period, Unit};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

/// The days, weeks, months or years of one time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZonedCalendar {
    unit: Unit,
    zone: TimeZone,
    week_start: Weekday,
    /// Years start this many months after January.
    year_start: i8,
}

impl ZonedCalendar {
    /// Windows of `unit` in the zone with this IANA name; `None` if there is no such zone. Weeks
    /// start this many days after Monday.
    pub fn new(unit: Unit, zone: &str, days_after_monday: u8) -> Option<Self> {
        let zone = jiff::tz::db().get(zone).or_else(|_| TimeZoneDatabase::bundled().get(zone));
        let week_start = Weekday::Monday.wrapping_add(i64::from(days_after_monday));
        let zone = zone.ok().filter(|zone| !zone.is_unknown())?;
        Some(Self { zone, week_start, ..Self::utc(unit) })
    }

    /// The months of UTC.
    pub fn utc_months() -> &'static dyn Calendar {
        static MONTHS: LazyLock<ZonedCalendar> = LazyLock::new(|| ZonedCalendar::utc(Unit::Month));
        &*MONTHS
    }

    /// Weeks of UTC that start on this day.
    pub(crate) fn utc_weeks(week_start: Weekday) -> Self {
        Self { week_start, ..Self::utc(Unit::Week) }
    }

    /// Years of UTC that start this many months after January.
    pub(crate) fn utc_years(year_start: i8) -> Self {
        Self { year_start, ..Self::utc(Unit::Year) }
    }

    const fn utc(unit: Unit) -> Self {
        Self { unit, zone: TimeZone::UTC, week_start: Weekday::Monday, year_start: 0 }
    }

    /// The names of all zones.
    pub(crate) fn zone_names() -> Vec<String> {
        TimeZoneDatabase::bundled().available().map(|name| name.to_string()).collect()
    }

    /// The first date of the window that lies `step` windows after that of `date`'s day, week, month
    /// or year.
    fn first_date(&self, date: Date, step: i64, billing_day: u8) -> Option<Date> {
        match self.unit {
            Unit::Year => {
                let months = 12 * step + i64::from(self.year_start);
                date.first_of_year().checked_add(months.months()).ok()
            }
            Unit::Month => {
                let month = date.first_of_month().checked_add(step.months()).ok()?;
                let day = i8::try_from(billing_day).ok()?.clamp(1, month.days_in_month());
                month.with().day(day).build().ok()
            }
            Unit::Week => {
                let into = i64::from(date.weekday().since(self.week_start));
                date.checked_add((7 * step - into).days()).ok()
            }
            _ => date.checked_add(step.days()).ok(),
        }
    }

    /// The first instant of a date, in seconds. Where clocks skip midnight, that is the end of the
    /// gap; where they repeat it, the first midnight.
    fn start_of(&self, date: Date) -> Option<u32> {
        let start = self.zone.to_ambiguous_timestamp(date.at(0, 0, 0, 0)).compatible().ok()?;
        Some(start.as_second().clamp(0, u32::MAX.into()) as u32)
    }
}

impl Calendar for ZonedCalendar {
    fn period(&self, at: Wall, billing_day: u8) -> Period {
        let date = self.zone.to_datetime(timestamp(at)).date();
        let boundary = |step| self.start_of(self.first_date(date, step, billing_day)?);
        let has_begun =
            |step| boundary(step).is_some_and(|it| i64::from(it) <= timestamp(at).as_second());
        // The billing day, or the year's first month, may lie ahead. Clocks that go back past
        // midnight repeat the date before.
        let first = [1, 0].into_iter().find(|step| has_begun(*step)).unwrap_or(-1);
        let [starts, ends, next] =
            [first, first + 1, first + 2].map(|it| boundary(it).unwrap_or(0));
        Period { boundaries: [starts, ends, next], utc_offset: self.utc_offset(at), delay: 0 }
    }

    fn utc_offset(&self, at: Wall) -> i16 {
        (self.zone.to_offset(timestamp(at)).seconds() / 60) as i16
    }

    fn zone(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }
}

fn timestamp(at: Wall) -> Timestamp {
    Timestamp::from_second((at.as_nanos() / NANOS_PER_SECOND) as i64).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
#[path = "calendar_tests.rs"]
mod tests;
