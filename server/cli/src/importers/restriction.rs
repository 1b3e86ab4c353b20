//! Reads the fields with which other systems block a key or end its life.
//!
//! They have no counterpart in an import, but ignoring one would turn a blocked or expired key into
//! an active one. Fields are recognized by name, in any case and with any separators.

use std::net::IpAddr;

use ipnet::IpNet;
use time::format_description::well_known::Iso8601;
use time::{Date, OffsetDateTime, PrimitiveDateTime};

use super::missing::may_be_missing;

/// Flags that must be true.
const ENABLING: [&str; 6] = ["active", "enabled", "enable", "valid", "approved", "activated"];

/// Flags that must be false. With a suffix such as `_at`, they are times that must be absent.
const BLOCKING: [&str; 13] = [
    "blocked",
    "disabled",
    "inactive",
    "suspended",
    "revoked",
    "deleted",
    "expired",
    "banned",
    "locked",
    "deactivated",
    "archived",
    "cancelled",
    "canceled",
];

/// Unkey's `deleted_at_m` is a time in milliseconds.
const BLOCKING_SUFFIXES: [&str; 9] =
    ["", "at", "atm", "atms", "on", "date", "time", "timestamp", "since"];

/// Fields that count down with each use of a key.
const USES_LEFT: [&str; 4] = ["remaining", "remainingrequests", "remaininguses", "usesleft"];

/// Parts of the names of fields that list a key's networks.
const ADDRESSES: [&str; 6] =
    ["allowfrom", "allowedip", "allowedcidr", "allowednetwork", "ipallowlist", "ipwhitelist"];

/// Further values of a status that block a key.
const BLOCKING_STATES: [&str; 4] = ["pending", "rejected", "terminated", "closed"];

const TRUE: [&str; 7] = ["true", "t", "yes", "y", "1", "on", "ok"];
const FALSE: [&str; 6] = ["false", "f", "no", "n", "0", "off"];

/// September 2001. A smaller number is not a Unix time.
pub(super) const UNIX_SECONDS_MIN: u64 = 1_000_000_000;

/// The year 5138. A larger number is a Unix time in milliseconds or a finer unit.
const UNIX_SECONDS_MAX: u64 = 100_000_000_000;

/// The way a field restricts a key's use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restriction {
    /// The key works only if the field is true or names an active state.
    Enabling,
    /// The key works only if the field is false or absent.
    Blocking,
    /// The field may be about something else, so only a known blocking state counts.
    PossibleState,
    /// The field is the time at which the key expires.
    Expiry,
    /// The field is the time before which the key does not work.
    Start,
    /// The field lists the only addresses from which the key works.
    Addresses,
    /// The field is the number of requests that the key may still make.
    UsesLeft,
}

/// Whether a key works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    Active,
    /// For this many more seconds, at least one.
    ActiveFor(u64),
    Blocked,
    Expired,
}

impl Restriction {
    /// The restriction that a field of this name stands for.
    pub(super) fn of(field: &str) -> Option<Self> {
        let name = field.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "");
        let prefixes = ["api", "key", "account", "client", "consumer", "user", "is"];
        let name = prefixes.iter().fold(&*name, |name, it| name.strip_prefix(it).unwrap_or(name));
        let is_blocking = |word: &&str| {
            let suffix = name.strip_prefix(word);
            suffix.is_some_and(|suffix| BLOCKING_SUFFIXES.contains(&suffix))
        };
        let is_part = |word: &&str| name.contains(word);
        if name == "status" || ENABLING.contains(&name) {
            Some(Self::Enabling)
        } else if BLOCKING.iter().any(is_blocking) && name != "expiredat" {
            Some(Self::Blocking)
        } else if ["expir", "validuntil", "validto", "notafter"].iter().any(is_part)
            || ["enddate", "endsat", "endat", "endtime"].contains(&name)
        {
            Some(Self::Expiry)
        } else if ["validfrom", "notbefore", "nbf", "startdate", "startsat"].contains(&name) {
            Some(Self::Start)
        } else if ADDRESSES.iter().any(is_part) || name == "networks" {
            Some(Self::Addresses)
        } else if USES_LEFT.contains(&name) {
            Some(Self::UsesLeft)
        } else {
            (name.ends_with("status") || name.ends_with("state")).then_some(Self::PossibleState)
        }
    }

    /// Interprets a value at the Unix time `now`. A flag that is not understood blocks the key.
    ///
    /// # Errors
    /// Why an expiry cannot be read, without the value.
    pub(super) fn validity(self, value: &str, now: u64) -> Result<Validity, &'static str> {
        let value = value.trim();
        let word = &*value.to_ascii_lowercase();
        let is_in = |lists: &[&[&str]]| lists.iter().any(|list| list.contains(&word));
        let is_blocked = match self {
            _ if value.is_empty() || may_be_missing(value) => false,
            Self::Enabling => !is_in(&[&TRUE, &ENABLING]),
            Self::Blocking => !FALSE.contains(&word),
            Self::PossibleState => is_in(&[&BLOCKING, &BLOCKING_STATES]),
            // An unreadable start is most often a record of the past, in a local format.
            Self::Start => unix_seconds(value).is_ok_and(|start| start > now),
            Self::Addresses => !["*", "any", "[]", "0.0.0.0/0"].contains(&word),
            Self::UsesLeft => word == "0",
            // Tyk writes both numbers for a key that never expires.
            Self::Expiry if ["0", "-1", "never"].contains(&word) => false,
            Self::Expiry => return Ok(Validity::until(unix_seconds(value)?, now)),
        };
        Ok(if is_blocked { Validity::Blocked } else { Validity::Active })
    }
}

impl Validity {
    /// The validity of a key that expires at a Unix time.
    pub(super) fn until(expiry: u64, now: u64) -> Self {
        match expiry.saturating_sub(now) {
            0 => Self::Expired,
            left => Self::ActiveFor(left),
        }
    }
}

/// The addresses and networks of a list, also in JSON; `None` if it is empty or has anything else.
pub(super) fn networks(list: &str) -> Option<Vec<String>> {
    let words = list.split(|sign: char| sign.is_whitespace() || ",;[]{}\"'".contains(sign));
    let all: Vec<_> = words.filter(|word| !word.is_empty()).map(str::to_owned).collect();
    let is_network =
        |word: &String| word.parse::<IpNet>().is_ok() || word.parse::<IpAddr>().is_ok();
    (!all.is_empty() && all.iter().all(is_network)).then_some(all)
}

/// Parses a Unix time in seconds, or a date of ISO 8601 with an optional time and offset.
pub(super) fn unix_seconds(text: &str) -> Result<u64, &'static str> {
    const UNREADABLE: &str = "must be a date such as `2030-12-31` or a Unix time in seconds";

    if let Ok(number) = text.parse::<u64>() {
        return match number {
            ..UNIX_SECONDS_MIN => Err(UNREADABLE),
            UNIX_SECONDS_MIN..UNIX_SECONDS_MAX => Ok(number),
            _ => Err("looks like a Unix time in milliseconds; convert it to seconds"),
        };
    }
    // Databases and spreadsheets put a space before the time.
    let text = text.trim_end_matches(" UTC").replacen(' ', "T", 1);
    let format = &Iso8601::DEFAULT;
    let time = OffsetDateTime::parse(&text, format)
        .or_else(|_| PrimitiveDateTime::parse(&text, format).map(PrimitiveDateTime::assume_utc))
        .or_else(|_| Date::parse(&text, format).map(|date| date.midnight().assume_utc()));
    let seconds = time.map_err(|_| UNREADABLE)?.unix_timestamp();
    Ok(u64::try_from(seconds).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::Validity::{Active, ActiveFor, Blocked, Expired};
    use super::*;

    /// 2023-11-14T22:13:20Z.
    const NOW: u64 = 1_700_000_000;

    #[test]
    fn fields_of_other_systems_are_understood() {
        for (field, value, expected) in [
            ("Status", "Active", Active),
            ("status", "", Active),
            ("key_status", "on hold", Blocked),
            ("isActive", "FALSE", Blocked),
            ("enabled", "t", Active),
            ("is_inactive", "true", Blocked),
            ("revoked_at", "2020-01-01", Blocked),
            ("deleted_at", "NULL", Active),
            ("deleted_at_m", "1700000000000", Blocked),
            ("remaining_requests", "0", Blocked),
            ("remaining_requests", "12", Active),
            ("state", "CA", Active),
            ("billing_state", "suspended", Blocked),
            ("expires", "-1", Active),
            ("expires", "1700000060", ActiveFor(60)),
            ("Expiry Date", "2023-11-14", Expired),
            ("valid_until", "2023-11-14 22:14:20", ActiveFor(60)),
            ("expires_at", "2023-11-14 23:14:20.5+01", ActiveFor(60)),
            ("end_date", "2020-01-01", Expired),
            ("not_before", "2040-01-01", Blocked),
            ("start_date", "2020-01-01", Active),
            ("allowed_ips", "10.0.0.1", Blocked),
            ("allowed_ips", "", Active),
            ("expired_at", "2023-11-14T22:13:20Z", Expired),
        ] {
            let validity = Restriction::of(field).unwrap().validity(value, NOW);
            assert_eq!(validity, Ok(expected), "{field}: {value}");
        }
        for field in ["email", "last_active", "created_at", "issuer", "blocked_by"] {
            assert_eq!(Restriction::of(field), None, "{field}");
        }
    }

    #[test]
    fn unreadable_expiry_is_an_error() {
        assert!(unix_seconds("1700000000000").unwrap_err().contains("milliseconds"));
        for text in ["30", "12/31/2030", "soon"] {
            assert!(unix_seconds(text).unwrap_err().contains("2030-12-31"), "{text}");
        }
    }
}
