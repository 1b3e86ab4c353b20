//! HAProxy's `option httplog` and `option httpslog`, from section 8.2 of its configuration manual:
//!
//! `ADDRESS:PORT [TIME] FRONTEND BACKEND/SERVER TR/Tw/Tc/Tr/Ta STATUS BYTES COOKIE COOKIE STATE
//! CONNECTIONS QUEUES {HEADERS} {HEADERS} "REQUEST"`
//!
//! The captured headers have no names in the line, so they are of no use.

use tollgate_core::time::Wall;

use super::fields::{Fields, parse_client};
use crate::log::entry::{Entry, Escapes, SkipError};
use crate::timestamp;

/// The length of `[06/Feb/2009:12:14:14.655 +0000]`.
const TIME_BYTES_MAX: usize = 32;

/// Fields from the frontend to the timers. Sites add some, such as the host.
const NAMES_MAX: usize = 6;

pub(super) fn parse(line: &str) -> Result<Entry, SkipError> {
    let (before, time, after) = split_at_time(line).ok_or(SkipError::Format)?;
    let mut fields = Fields::new(after);
    let timers = fields.by_ref().take(NAMES_MAX).find_map(|field| parse_timers(field.text));
    let millis = match timers.as_deref() {
        Some(&[_, _, _, _, active]) => active,
        Some(&[_, _, _]) => return Err(SkipError::Connection),
        _ => return Err(SkipError::Format),
    };
    let status = fields.next().ok_or(SkipError::Format)?.text;
    let request = find_request(fields.rest).ok_or(SkipError::Format)?;
    let mut entry = Entry { format: "haproxy", time, has_query: true, ..Entry::default() };
    entry.set_request_line(request, Escapes::Hash)?;
    // The status is -1 if the client has left before the response.
    entry.set_status(status.parse().unwrap_or_default());
    entry.set_duration(millis / 1e3);
    entry.peer = before.rsplit(' ').next().and_then(parse_client);
    Ok(entry)
}

/// The first time in brackets, with the text before and after it. A prefix can have other brackets.
fn split_at_time(line: &str) -> Option<(&str, Wall, &str)> {
    for (at, _) in line.match_indices(" [") {
        let rest = &line[at + 2..];
        if let Some(end) = rest.bytes().take(TIME_BYTES_MAX).position(|byte| byte == b']')
            && rest[..end].contains('/')
            && let Some(time) = timestamp::parse(&rest[..end])
        {
            return Some((&line[..at], time, &rest[end + 1..]));
        }
    }
    None
}

/// Parses milliseconds such as `10/0/-1/69/+109`. `option logasap` writes the plus sign.
fn parse_timers(text: &str) -> Option<Vec<f64>> {
    if !text.contains('/') {
        return None;
    }
    text.split('/').map(|timer| timer.parse().ok()).collect()
}

/// The first text in quotes. HAProxy escapes the quotes in requests and headers.
fn find_request(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once(" \"")?;
    match rest.split_once('"') {
        Some((request, _)) => Some(request),
        // HAProxy cuts lines at 1,024 bytes by default. If the query has begun, the path is whole.
        None if rest.contains('?') => Some(rest),
        None => None,
    }
}
