//! Durations: `google.protobuf.Duration` is signed, ours are not.

use std::time::Duration;

use prost_types::Duration as WireDuration;

use super::FieldErrorKind;

/// Converts from the wire type.
///
/// # Errors
/// [`FieldErrorKind::InvalidDuration`] for a negative one, and for nanoseconds out of range.
pub fn duration(wire: &WireDuration) -> Result<Duration, FieldErrorKind> {
    let seconds = u64::try_from(wire.seconds).map_err(|_| FieldErrorKind::InvalidDuration)?;
    let nanos = u32::try_from(wire.nanos).map_err(|_| FieldErrorKind::InvalidDuration)?;
    if nanos >= 1_000_000_000 {
        return Err(FieldErrorKind::InvalidDuration);
    }
    Ok(Duration::new(seconds, nanos))
}

/// Converts to the wire type, saturating.
pub fn to_duration(duration: Duration) -> WireDuration {
    let seconds = i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
    // Below a thousand million, so within i32.
    WireDuration { seconds, nanos: i32::try_from(duration.subsec_nanos()).unwrap_or_default() }
}
