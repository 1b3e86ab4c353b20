//! Formats timestamps and durations for operators.

use std::time::Duration;

use time::OffsetDateTime;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

/// UTC to the second, as RFC 3339 has it: `2026-11-24T11:13:05Z`.
pub fn rfc3339(wall: Wall) -> String {
    // A `Wall` ends in the year 2554, so the sum cannot overflow.
    let time = OffsetDateTime::UNIX_EPOCH + Duration::from_secs(wall.as_nanos() / NANOS_PER_SECOND);
    let ((year, month, day), (hour, minute, second)) = (time.to_calendar_date(), time.to_hms());
    let month = u8::from(month);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

/// Like [`rfc3339`], but to the millisecond: `2026-11-24T11:13:05.042Z`.
pub fn rfc3339_millis(wall: Wall) -> String {
    let mut text = rfc3339(wall);
    text.pop();
    text + &format!(".{:03}Z", wall.as_nanos() / 1_000_000 % 1_000)
}

/// Seconds with three decimals, rounded up: a nonzero duration never reads as zero.
pub fn seconds(duration: Duration) -> f64 {
    let millis = duration.as_nanos().div_ceil(1_000_000);
    millis as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_timestamps_format_correctly() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (1_709_251_200, "2024-03-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(rfc3339(Wall::from_nanos(seconds * NANOS_PER_SECOND)), text);
        }
    }

    #[test]
    fn nonzero_duration_never_shows_zero() {
        assert_eq!(seconds(Duration::from_nanos(1)), 0.001);
        assert_eq!(seconds(Duration::from_millis(12_300)), 12.3);
        assert_eq!(seconds(Duration::ZERO), 0.0);
    }
}
