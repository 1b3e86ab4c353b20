//! Compares the windows with those that Python's `zoneinfo` implies.

use std::process::Command;

use tollgate_testing::test_vectors::skip;

use super::*;

/// Prints one case a line: zone, unit, billing day, first weekday, instant, and the window.
const ORACLE: &str = include_str!("calendar_oracle.py");

#[test]
fn windows_agree_with_zoneinfo() {
    let python = std::env::var_os("TOLLGATE_PYTHON").unwrap_or_else(|| "python3".into());
    // Both sides must read the same zone data, and some builds of Python bring their own.
    let zones = std::env::var_os("TZDIR").unwrap_or_else(|| "/usr/share/zoneinfo".into());
    let output = Command::new(python).args(["-c", ORACLE]).env("PYTHONTZPATH", zones).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let cases = String::from_utf8(output.stdout).unwrap();
    if cases.is_empty() {
        return skip("calendar::tests::windows_agree_with_zoneinfo", "the system has no zone data");
    }
    assert_eq!(cases.lines().count(), 10_000);
    for line in cases.lines() {
        let words: Vec<_> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<u32>().unwrap();
        let unit = tollgate_core::limit::Window::from_name(words[1]).unwrap().unit();
        let calendar = ZonedCalendar::new(unit, words[0], number(3) as u8).unwrap();
        let at = Wall::from_nanos(u64::from(number(4)) * NANOS_PER_SECOND);
        let [starts, ends, _] = calendar.period(at, number(2) as u8).boundaries;
        assert_eq!([starts, ends], [number(5), number(6)], "{line}");
        // A command's period starts earlier, and must give the same window.
        let period = <dyn Calendar>::period_for_command(&calendar, at, number(2) as u8);
        let window = period.window_at(tollgate_core::limit::Window::calendar(unit), at);
        assert_eq!(
            [window.start, window.end].map(|it| it.as_nanos() / NANOS_PER_SECOND),
            [starts, ends].map(u64::from),
            "{line}"
        );
    }
}

#[test]
fn binary_has_its_own_zone_data() {
    assert!(TimeZoneDatabase::bundled().get("Pacific/Chatham").is_ok());
    assert!(ZonedCalendar::new(Unit::Day, "Mars/Olympus", 0).is_none());
}
