//! Numbers with units as a configuration writes them: `1m30s`, `512MiB` and `600/m`.
//!
//! Each form has one parser and one formatter here. The fields check their own ranges.

mod key_quota;
mod portion;
mod size_limit;
mod window;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Serialize, Serializer, de};

pub use self::key_quota::KeyQuotaText;
pub(crate) use self::portion::PortionText;
pub(crate) use self::size_limit::SizeLimit;
pub(crate) use self::window::WindowText;
use crate::macros::visit_forms;
use crate::report::excerpt;

/// Units of a duration, longest first: the order in which they may follow each other.
const DURATION_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Other spellings of the units of time. Those of a day and more are left for calendar windows.
const LONG_UNITS: [(&str, &str); 9] = [
    ("sec", "s"),
    ("second", "s"),
    ("seconds", "s"),
    ("min", "m"),
    ("minute", "m"),
    ("minutes", "m"),
    ("hr", "h"),
    ("hour", "h"),
    ("hours", "h"),
];

/// Calendar periods, each with the nearest period of a fixed length.
const CALENDAR_UNITS: [(&str, &str); 4] =
    [("day", "24h"), ("week", "7d"), ("month", "30d"), ("year", "365d")];

/// Units of a size that are read but never printed: the decimal ones, and those of Kubernetes.
const OTHER_SIZE_UNITS: [(&str, u64); 7] = [
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1_000),
    ("Gi", 1 << 30),
    ("Mi", 1 << 20),
    ("Ki", 1 << 10),
];

/// Units of a size, largest first.
const SIZE_UNITS: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

/// A length of time: whole numbers with the units `d`, `h`, `m`, `s` and `ms`, longest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub struct HumanDuration(pub Duration);

/// A length of time after which something ends, or `off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timeout {
    Off,
    After(HumanDuration),
}

/// Units of a rate, shortest first.
const RATE_UNITS: [(&str, u64); 5] =
    [("s", 1), ("m", 60), ("h", 3_600), ("d", 86_400), ("w", 604_800)];

/// A number of hits in a length of time: `600/m`, `10/min`, `100/15s` or nginx's `10r/s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The hits allowed in one window.
    pub hits: u64,
    /// The window's length.
    pub per: Duration,
}

/// A number of bytes: a whole number, alone or with a unit such as `KiB` or `MB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(crate) struct ByteSize(pub(crate) u64);

impl HumanDuration {
    /// Parses a duration; `None` for any other text and beyond 500 million years.
    pub fn parse(text: &str) -> Option<Self> {
        let mut rest = text;
        let mut units = DURATION_UNITS.iter();
        let mut millis = 0_u64;
        while !rest.is_empty() {
            let (number, tail) = split_number(rest)?;
            let end = tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len());
            let (unit, tail) = tail.split_at(end);
            // The iterator consumes units, so each may appear once, longest first.
            let (_, length) = units.find(|(name, _)| *name == short_unit(unit))?;
            millis = millis.checked_add(number.checked_mul(*length)?)?;
            rest = tail;
        }
        (!text.is_empty()).then_some(Self(Duration::from_millis(millis)))
    }
}

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX);
        if rest == 0 {
            return f.write_str("0s");
        }
        for (name, length) in DURATION_UNITS {
            if rest >= length {
                write!(f, "{}{name}", rest / length)?;
                rest %= length;
            }
        }
        Ok(())
    }
}

impl Rate {
    /// Parses a rate; `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let (hits, per) = split_number(text)?;
        let hits = Some(hits).filter(|hits| *hits <= tollgate_core::descriptor::HITS_MAX)?;
        let per = per.strip_prefix('r').unwrap_or(per).strip_prefix('/')?;
        let unit = RATE_UNITS.into_iter().find(|(name, _)| *name == short_unit(per));
        let per = match unit {
            Some((_, seconds)) => Duration::from_secs(seconds),
            None => HumanDuration::parse(per)?.0,
        };
        Some(Self { hits, per })
    }
}

impl FromStr for Rate {
    /// The problem, a semicolon and the fix.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).ok_or_else(|| {
            let period =
                text.split_once('/').map_or("", |(_, period)| period.trim_end_matches('s'));
            let period = period.strip_prefix('1').unwrap_or(period).trim_start();
            let calendar =
                CALENDAR_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(period));
            match split_number(text).zip(calendar) {
                Some(((hits, _), (name, fixed))) => format!(
                    "a rate cannot have the calendar window `{name}`; write `limit: {hits}` and \
                     `window: {name}` in the limit and only the number elsewhere, or `{hits}/{fixed}` \
                     for a window of fixed length"
                ),
                None => format!(
                    "invalid rate `{}`; write a whole number per period, such as `10/s`, \
                     `600/min`, `1000/h` or `100/15s`",
                    excerpt(text)
                ),
            }
        })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_unit = |(_, seconds): &(&str, u64)| Duration::from_secs(*seconds) == self.per;
        match RATE_UNITS.into_iter().find(is_unit) {
            Some((name, _)) => write!(f, "{}/{name}", self.hits),
            None => write!(f, "{}/{}", self.hits, HumanDuration(self.per)),
        }
    }
}

impl ByteSize {
    /// Parses a size; `None` for any other text and beyond 64 bits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (number, unit) = split_number(text)?;
        let mut units = SIZE_UNITS.into_iter().chain(OTHER_SIZE_UNITS);
        let (_, bytes) = units.find(|(name, _)| name.eq_ignore_ascii_case(unit.trim_start()))?;
        number.checked_mul(bytes).map(Self)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = |(_, bytes): &(&str, u64)| self.0.is_multiple_of(*bytes);
        match SIZE_UNITS.into_iter().find(whole) {
            Some((name, bytes)) if self.0 > 0 && bytes > 1 => {
                write!(f, "{}{name}", self.0 / bytes)
            }
            _ => write!(f, "{}", self.0),
        }
    }
}

fn short_unit(unit: &str) -> &str {
    LONG_UNITS.into_iter().find(|(long, _)| *long == unit).map_or(unit, |(_, short)| short)
}

/// Splits off the leading number.
fn split_number(text: &str) -> Option<(u64, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    Some((digits.parse().ok()?, rest))
}

impl Serialize for HumanDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

visit_forms! {
    HumanDuration, deserialize_any, "a duration such as `15s`, `500ms`, `1m30s`, `1h` or `7d`";

    fn visit_str<E: de::Error>(self, text: &str) -> Result<HumanDuration, E> {
        let invalid = || E::invalid_value(de::Unexpected::Str(text), &self);
        HumanDuration::parse(text).ok_or_else(invalid)
    }
}

impl Serialize for Timeout {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Off => serializer.serialize_str("off"),
            Self::After(length) => length.serialize(serializer),
        }
    }
}

visit_forms! {
    Timeout, deserialize_any, "a duration such as `15s` or `1m30s`, or `off`";

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Timeout, E> {
        let invalid = || E::invalid_value(de::Unexpected::Str(text), &self);
        if text == "off" {
            return Ok(Timeout::Off);
        }
        HumanDuration::parse(text).map(Timeout::After).ok_or_else(invalid)
    }

    /// YAML 1.1 tools such as Helm turn `off` into `false`.
    fn visit_bool<E: de::Error>(self, is_on: bool) -> Result<Timeout, E> {
        let invalid = || E::invalid_value(de::Unexpected::Bool(is_on), &self);
        if is_on { Err(invalid()) } else { Ok(Timeout::Off) }
    }
}

impl Serialize for Rate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

visit_forms! {
    Rate, deserialize_any, "a rate such as `10/s`, `600/min` or `100/15s`";

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Rate, E> {
        text.parse().map_err(E::custom)
    }
}

impl Serialize for ByteSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_multiple_of(1 << 10) && self.0 > 0 {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

visit_forms! {
    ByteSize, deserialize_any, "a size such as `65536`, `64KiB`, `10MiB` or `10MB`";

    fn visit_u64<E: de::Error>(self, bytes: u64) -> Result<ByteSize, E> {
        Ok(ByteSize(bytes))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<ByteSize, E> {
        let invalid = || E::invalid_value(de::Unexpected::Str(text), &self);
        ByteSize::parse(text).ok_or_else(invalid)
    }
}

#[cfg(any(test, feature = "schema"))]
mod schema;
#[cfg(test)]
mod tests;
