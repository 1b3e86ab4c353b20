//! Tests of the reservation bounds for anonymous callers.

use crate::*;

fn read(text: &str) -> Result<OriginBounds, String> {
    let config = Config::parse("t.yaml", text, Path::new(""));
    config.map(|config| config.ledger.anonymous).map_err(|report| report.to_string())
}

#[test]
fn anonymous_reservation_bounds_are_parsed() {
    let an_hour = Duration::from_secs(3_600);
    assert_eq!(read(""), Ok(OriginBounds { percent: 80, hold_max: an_hour }));
    let text = "ledger: {anonymous_reservations_percent: 5, anonymous_hold_max: 2m}";
    let two_minutes = Duration::from_secs(120);
    assert_eq!(read(text), Ok(OriginBounds { percent: 5, hold_max: two_minutes }));
}

#[test]
fn out_of_range_bound_reports_position() {
    for (text, expected) in [
        (
            "ledger: {anonymous_reservations_percent: 0}",
            "1:42: ledger.anonymous_reservations_percent: expected 1 to 100, found 0",
        ),
        (
            "ledger: {anonymous_hold_max: 2h}",
            "1:30: ledger.anonymous_hold_max: expected 1s to 1h, found 2h",
        ),
    ] {
        let report = read(text).unwrap_err();
        assert!(report.contains(expected), "{report}");
    }
}
