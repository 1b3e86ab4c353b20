//! Reads and checks the time at which a top-up's credits expire.

use std::time::Duration;

use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use time::{Date, OffsetDateTime};
use tollgate_config::{HumanDuration, excerpt};
use tollgate_core::bucket::{Account, Grant};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_telemetry::time_format::rfc3339;

use crate::error::{ApiError, ApiResult};

/// The latest expiry, from now: a hundred years.
const LIFETIME_MAX: Duration = Duration::from_secs(36_500 * 86_400);

/// Parses a time, a date or a duration, and rounds it up to a whole second.
pub(super) fn parse(text: &str, now: Wall) -> ApiResult<Wall> {
    let date = || Date::parse(text, format_description!("[year]-[month]-[day]"));
    let instant = OffsetDateTime::parse(text, &Rfc3339)
        .or_else(|_| Ok::<_, time::error::Parse>(date()?.midnight().assume_utc()));
    let nanos = match instant {
        Ok(at) => u64::try_from(at.unix_timestamp_nanos()).ok(),
        Err(_) => HumanDuration::parse(text).map(|it| now.plus(it.0).as_nanos()),
    };
    let at = nanos.and_then(|nanos| nanos.checked_next_multiple_of(NANOS_PER_SECOND));
    at.map(Wall::from_nanos).filter(|at| at.since(now) <= LIFETIME_MAX).ok_or_else(|| {
        ApiError::bad_request(format!(
            "invalid `expires`: expected a duration such as `90d`, a date such as `2027-12-31` or an \
             RFC 3339 time, at most 100 years from now, found `{}`",
            excerpt(text)
        ))
    })
}

/// Refuses a new top-up whose expiry has passed, or a removal of credits that were never added.
pub(super) fn check(grant: &Grant, account: &Account, now: Wall) -> ApiResult<()> {
    let Some(expires) = grant.expires else { return Ok(()) };
    if account.grant_with_id_of(grant).is_some() {
        return Ok(());
    }
    let time = rfc3339(expires);
    if expires <= now {
        return Err(ApiError::bad_request(format!(
            "`expires` must be in the future, found {time}"
        )));
    }
    if grant.hits < 0 && !account.grants().iter().any(|it| it.expires == grant.expires) {
        return Err(ApiError::bad_request(format!(
            "no credits of this counter expire at {time}; `tollgate credits list` shows their times"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_has_three_forms() {
        let now = Wall::from_nanos(1_798_804_800 * NANOS_PER_SECOND + 1);
        let read = |text| parse(text, now).ok().map(rfc3339);
        assert_eq!(read("30d").unwrap(), "2027-01-31T12:00:01Z");
        assert_eq!(read("2027-03-01").unwrap(), "2027-03-01T00:00:00Z");
        assert_eq!(read("2027-03-01T00:00:00+02:00").unwrap(), "2027-02-28T22:00:00Z");
        assert_eq!(
            ["", "soon", "2027-02-30", "1960-01-01", "9999-01-01", "40000d"].map(read),
            [const { None }; 6]
        );
    }
}
