//! Parses lines of text.
//!
//! Each format is found by the fields around its time and its request, not by the start of the line.
//! So whatever `kubectl`, Compose, a container runtime or syslog has put in front does not matter.

mod aws;
mod combined;
mod envoy;
mod fields;
mod haproxy;

use self::fields::Fields;
use super::entry::{Entry, Escapes, SkipError};
use crate::timestamp;

/// Parses a line in any of the formats. Each parser returns [`SkipError::Format`] for another's line.
pub(super) fn parse(line: &str) -> Result<Entry, SkipError> {
    for parse_format in [combined_or_envoy, haproxy::parse, aws::parse] {
        match parse_format(line) {
            Err(SkipError::Format) => {}
            result => return result,
        }
    }
    Err(SkipError::Format)
}

/// Both formats have `[TIME] "REQUEST" STATUS`.
fn combined_or_envoy(line: &str) -> Result<Entry, SkipError> {
    // A visitor's name may have brackets, but no quote that is not escaped.
    let end = line.find("] \"").ok_or(SkipError::Format)?;
    let (before, time) = line[..end].rsplit_once('[').ok_or(SkipError::Format)?;
    let mut fields = Fields::new(&line[end + 1..]);
    let request = fields.next_quoted().ok_or(SkipError::Format)?;
    let status: u16 = match fields.next().ok_or(SkipError::Format)?.text {
        // Traefik writes this if the request has no status.
        "-" => 0,
        number => number.parse().map_err(|_| SkipError::Format)?,
    };
    // Envoy's times have no slashes. A prefix can look like the start of a combined line.
    let may_be_envoy = before.is_empty() || !time.contains('/');
    let mut entry = None;
    if may_be_envoy {
        entry = envoy::parse(fields);
    }
    let mut entry = entry.or_else(|| combined::parse(before, fields)).ok_or(SkipError::Format)?;
    entry.time = timestamp::parse(time).ok_or(SkipError::Time)?;
    entry.set_status(status);
    entry.set_request_line(request, Escapes::Backslash)?;
    entry.has_query = true;
    Ok(entry)
}
