//! Ends forwarding loops, by counting the edges in `CDN-Loop` (RFC 8586).
//!
//! All edges use one name, so a loop through a fleet ends as soon as one through a single process.
//! `Via` would do, but nginx and IIS stop compressing when they see it.

use http::header::Entry;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::codes;
use crate::failure::EdgeError;
use crate::header_value::value;

pub(super) const NAME: &str = "cdn-loop";
const HEADER: HeaderName = HeaderName::from_static(NAME);
const PSEUDONYM: &str = "tollgate";

/// Chains of edges, and routes that lead to other routes, are shorter.
const PASSES_MAX: usize = 10;

const LOOP: EdgeError =
    EdgeError::new(codes::LOOP, "the request has passed this gateway too many times");

/// Refuses a request that is in a loop.
#[inline]
pub(crate) fn check(headers: &HeaderMap) -> Result<(), EdgeError> {
    if super::find(headers, NAME).is_none() {
        return Ok(());
    }
    let lines = headers.get_all(HEADER).iter();
    let members = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let passes = members.filter(|member| member.trim_ascii() == PSEUDONYM.as_bytes()).count();
    if passes < PASSES_MAX { Ok(()) } else { Err(LOOP) }
}

/// Adds a pass. It leaves one line, because some proxies forward only one.
#[inline]
pub(crate) fn add_pass(headers: &mut HeaderMap) {
    match headers.entry(HEADER) {
        Entry::Vacant(entry) => {
            entry.insert(const { HeaderValue::from_static(PSEUDONYM) });
        }
        Entry::Occupied(mut entry) => {
            let lines = entry.iter().map(HeaderValue::as_bytes).chain([PSEUDONYM.as_bytes()]);
            let joined = value(Vec::from_iter(lines).join(&b", "[..]));
            entry.insert(joined);
        }
    }
}

/// Adds passes to a request that becomes `count` requests, so that a loop at most doubles them
/// with each pass.
pub(crate) fn add_fan_out(headers: &mut HeaderMap, count: usize) {
    for _ in 1..count.next_power_of_two().ilog2() {
        add_pass(headers);
    }
}
