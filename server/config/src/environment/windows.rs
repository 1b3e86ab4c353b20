//! The variables that change when hits count: the starts of windows, and denied hits.

use jiff::civil::Weekday;

use super::reader::EnvReader;
use crate::{ResponseOptions, ZonedCalendar};

const DAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

const STOP_INCREMENT: &str = "STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT";

pub(super) fn read(vars: &mut EnvReader<'_>, options: &mut ResponseOptions) {
    options.calendar_month = vars.boolean("USE_CALENDAR_MONTH_RATE_LIMIT") == Some(true);
    let help = "write its English name, such as `Monday`";
    let day = vars.parse_with("WEEK_RATE_LIMIT_RESET_DAY", "a day of the week", help, |text| {
        Weekday::from_monday_zero_offset(position(&DAYS, text)?).ok()
    });
    // Plain weeks start on Thursday, as the UNIX epoch did.
    if let Some(day) = day
        && day != Weekday::Thursday
    {
        options.calendar_week = Some(ZonedCalendar::utc_weeks(day));
    }
    let help = "write its English name, such as `April`";
    let month = vars
        .parse_with("YEAR_RATE_LIMIT_START_MONTH", "a month", help, |text| position(&MONTHS, text));
    if vars.boolean("USE_CALENDAR_YEAR_RATE_LIMIT") == Some(true) {
        options.calendar_year = Some(ZonedCalendar::utc_years(month.unwrap_or(0)));
    }
    // `atomic` is no exact equivalent: the reference still charges the exceeded limit, by which a
    // cost that is reported after the response ends a budget.
    if vars.boolean(STOP_INCREMENT) == Some(true) {
        vars.refuse(
            STOP_INCREMENT,
            "Tollgate does not implement `true`, so a denied request would spend its other limits",
            "unset this variable; for denied requests that spend nothing at all, write `atomic: \
             true` beside `domain` in each rate-limit file",
        );
    }
}

fn position(names: &[&str], text: &str) -> Option<i8> {
    names.iter().position(|name| name.eq_ignore_ascii_case(text.trim()))?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use tollgate_core::limit::Unit;
    use tollgate_core::time::Wall;

    use crate::environment::read;

    /// The dates on which the window of Saturday, 9 January 2027 starts and ends.
    fn window(unit: Unit, set: &[(&str, &str)]) -> Option<String> {
        let env = |name: &str| Some(set.iter().find(|(key, _)| *key == name)?.1.to_owned());
        let options = read(env).unwrap().config.responses;
        let now: Timestamp = "2027-01-09T12:00:00Z".parse().unwrap();
        let now = Wall::from_nanos(now.as_nanosecond().try_into().unwrap());
        let [starts, ends, _] = options.calendar(unit)?.period(now, 1).boundaries;
        let date = |seconds: u32| Timestamp::from_second(seconds.into()).unwrap().strftime("%F %R");
        Some(format!("{} to {}", date(starts), date(ends)))
    }

    #[test]
    fn week_starts_on_the_named_day() {
        let week = |day| window(Unit::Week, &[("WEEK_RATE_LIMIT_RESET_DAY", day)]);
        assert_eq!(week("Monday").unwrap(), "2027-01-04 00:00 to 2027-01-11 00:00");
        assert_eq!(week("SUNDAY").unwrap(), "2027-01-03 00:00 to 2027-01-10 00:00");
        assert_eq!(week("Thursday"), None);
    }

    #[test]
    fn year_starts_in_the_named_month() {
        let calendar = ("USE_CALENDAR_YEAR_RATE_LIMIT", "true");
        let april = ("YEAR_RATE_LIMIT_START_MONTH", "April");
        let year = |set: &[_]| window(Unit::Year, set);
        assert_eq!(year(&[calendar]).unwrap(), "2027-01-01 00:00 to 2028-01-01 00:00");
        assert_eq!(year(&[calendar, april]).unwrap(), "2026-04-01 00:00 to 2027-04-01 00:00");
        assert_eq!(year(&[april]), None);
    }
}
