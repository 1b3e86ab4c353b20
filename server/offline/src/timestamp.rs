//! Parses the times of logs and tests. A time without a zone is in UTC.

use time::{Date, Month};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// The first second of the year 2200. Clocks count nanoseconds, and need room for their windows.
pub(crate) const SECONDS_MAX: u64 = 7_258_118_400;

/// A smaller number is no time since 1970, but perhaps a duration.
const EPOCH_SECONDS_MIN: u64 = 100_000_000;

/// Parses RFC 3339, a date, `10/Oct/2000:13:55:36 -0700`, or a number of seconds, milliseconds,
/// microseconds or nanoseconds since 1970.
pub(crate) fn parse(text: &str) -> Option<Wall> {
    match text.as_bytes() {
        [_, _, b'/', ..] => common_log(text),
        [_, _, _, _, b'-', ..] => rfc3339(text),
        _ => since_epoch(text),
    }
}

fn common_log(text: &str) -> Option<Wall> {
    let month = MONTHS.iter().position(|name| Some(*name) == text.get(3..6))?;
    let date = date(text.get(7..11)?, month as u64 + 1, text.get(..2)?)?;
    with_time(date, text.get(11..)?.strip_prefix(':')?)
}

fn rfc3339(text: &str) -> Option<Wall> {
    let date = date(text.get(..4)?, number(text.get(5..7)?)?, text.get(8..10)?)?;
    match text.get(10..)? {
        "" => with_time(date, "00:00:00"),
        rest => with_time(date, rest.strip_prefix(['T', 't', ' '])?),
    }
}

fn since_epoch(text: &str) -> Option<Wall> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let whole = number(whole)?;
    let is_plausible = |units: &u64| (EPOCH_SECONDS_MIN..SECONDS_MAX).contains(&(whole / units));
    let units = [1, 1_000, 1_000_000, NANOS_PER_SECOND].into_iter().find(is_plausible)?;
    Some(Wall::from_nanos(whole * (NANOS_PER_SECOND / units) + nanos(fraction)? / units))
}

fn date(year: &str, month: u64, day: &str) -> Option<Date> {
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    Date::from_calendar_date(number(year)?.try_into().ok()?, month, number(day)?.try_into().ok()?)
        .ok()
}

/// Adds `HH:MM:SS` with an optional fraction and zone.
fn with_time(date: Date, text: &str) -> Option<Wall> {
    let part = |at: usize, max| number(text.get(at..at + 2)?).filter(|it| *it <= max);
    let of_day = part(0, 23)? * 3_600 + part(3, 59)? * 60 + part(6, 60)?;
    let (mut zone, mut fraction) = (text.get(8..)?, "0");
    if let Some(rest) = zone.strip_prefix(['.', ',']) {
        (fraction, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    }
    let midnight = date.midnight().assume_utc().unix_timestamp();
    let seconds =
        u64::try_from(midnight + of_day.cast_signed() - offset(zone.trim_start())?).ok()?;
    let fraction = nanos(fraction)?;
    (seconds < SECONDS_MAX).then(|| Wall::from_nanos(seconds * NANOS_PER_SECOND + fraction))
}

/// The seconds by which a zone is ahead of UTC.
fn offset(zone: &str) -> Option<i64> {
    if matches!(zone, "" | "Z" | "z" | "UTC") {
        return Some(0);
    }
    let (sign, digits) = zone.split_at_checked(1)?;
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes = match minutes.strip_prefix(':').unwrap_or(minutes) {
        "" => 0,
        minutes => number(minutes).filter(|it| *it < 60)?,
    };
    let seconds = (number(hours)? * 3_600 + minutes * 60).cast_signed();
    match sign {
        "+" => Some(seconds),
        "-" => Some(-seconds),
        _ => None,
    }
}

/// The nanoseconds in the decimals of a second.
fn nanos(fraction: &str) -> Option<u64> {
    let digits = fraction.get(..9).unwrap_or(fraction);
    Some(number(digits)? * 10_u64.pow(9_u32.checked_sub(digits.len() as u32)?))
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_give_one_time() {
        let expected = Some(Wall::from_nanos(971_211_336_250_000_000));
        for text in [
            "10/Oct/2000:13:55:36.25 -0700",
            "2000-10-10T20:55:36.250Z",
            "2000-10-10 20:55:36,250000000123",
            "2000-10-11T02:25:36.25+05:30",
            "971211336.25",
            "971211336250",
            "971211336250000",
            "971211336250000000",
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
    }

    #[test]
    fn impossible_times_are_refused() {
        for text in ["", "12", "2026-02-30", "1969-12-31", "2200-01-01", "2026-01-01T24:00:00Z"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
