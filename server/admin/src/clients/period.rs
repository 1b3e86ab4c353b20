//! The dates that an export of totals selects.

use std::ops::Range;

use time::Date;
use time::macros::{date, format_description};
use time::util::days_in_year;
use tollgate_config::excerpt;
use tollgate_core::limit::Day;
use tollgate_telemetry::time_format::rfc3339;

use crate::error::{ApiError, ApiResult};

/// The value of `period`.
pub(super) enum Period {
    /// The whole history of each counter.
    All,
    /// The totals that each counter still keeps.
    Kept,
    /// A year, month or day.
    Days(Range<Day>),
}

impl Period {
    pub(super) fn parse(text: Option<&str>) -> ApiResult<Self> {
        match text {
            None | Some("all") => Ok(Self::All),
            Some("kept") => Ok(Self::Kept),
            Some(text) => days_of(text).map(Self::Days).ok_or_else(|| {
                ApiError::bad_request(format!(
                    "invalid period `{}`: expected a year, month or day, such as `2026-11`, or \
                     `all` or `kept`",
                    excerpt(text)
                ))
            }),
        }
    }

    pub(super) fn includes(&self, day: Day) -> bool {
        match self {
            Self::All | Self::Kept => true,
            Self::Days(days) => days.contains(&day),
        }
    }

    /// Whether it is incomplete without the totals up to this date.
    pub(super) fn needs(&self, lost: Day) -> bool {
        match self {
            Self::All => true,
            Self::Kept => false,
            Self::Days(days) => days.start <= lost,
        }
    }
}

/// A date as `2026-11-01`.
pub(super) fn date(day: Day) -> String {
    let mut text = rfc3339(day.utc_start());
    text.truncate("2026-11-01".len());
    text
}

/// The days of `2026`, `2026-11` or `2026-11-05`.
fn days_of(period: &str) -> Option<Range<Day>> {
    let (rest, length): (_, fn(Date) -> u16) = match period.len() {
        4 => ("-01-01", |first| days_in_year(first.year())),
        7 => ("-01", |first| first.month().length(first.year()).into()),
        _ => ("", |_| 1),
    };
    let format = format_description!("[year]-[month]-[day]");
    let first = Date::parse(&format!("{period}{rest}"), format).ok()?;
    let start = u16::try_from((first - date!(1970 - 01 - 01)).whole_days()).ok()?;
    Some(Day(start)..Day(start.saturating_add(length(first))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_covers_its_days() {
        for (text, first, count) in [
            ("2024", "2024-01-01", 366),
            ("2026-02", "2026-02-01", 28),
            ("2026-11-05", "2026-11-05", 1),
        ] {
            let days = days_of(text).unwrap();
            assert_eq!((&*date(days.start), days.end.0 - days.start.0), (first, count));
        }
        for text in
            ["2026-13", "2026-02-30", "2026-1", "202", "2026/11", "last", "9999", "2026-11-0x"]
        {
            assert!(Period::parse(Some(text)).is_err(), "{text}");
        }
    }
}
