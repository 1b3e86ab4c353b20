//! Trace context (W3C, level 2): which trace a request belongs to.
//!
//! The edge exports no spans. It propagates the caller's context unchanged and starts none, since
//! upstreams would take its flags as a sampling decision.

use http::header::{HeaderMap, HeaderName, HeaderValue};

use super::request_id::{IdGenerator, hex};
use crate::header_value::value;

const PARENT: HeaderName = HeaderName::from_static("traceparent");
const STATE: HeaderName = HeaderName::from_static("tracestate");
const TRACE_ID: HeaderName = HeaderName::from_static("x-trace-id");

/// `00-TRACE-PARENT-FLAGS`.
const PARENT_BYTES: usize = 55;

/// Digits of a trace's id.
const ID_BYTES: usize = 32;

/// Drops an invalid context and sets `x-trace-id`, from the request ID if there is no trace.
pub(crate) fn propagate(headers: &mut HeaderMap, request: &HeaderValue, ids: &IdGenerator) {
    let mut all = headers.get_all(PARENT).iter();
    let id = match (all.next(), all.next()) {
        (Some(one), None) => one.to_str().ok().and_then(parse),
        _ => None,
    };
    let id = id.unwrap_or_else(|| {
        headers.remove(PARENT);
        headers.remove(STATE);
        // A proxy's request ID may not be a UUID.
        from_request_id(request).unwrap_or_else(|| hex(ids.random()))
    });
    headers.insert(TRACE_ID, value(id));
}

/// The digits of a UUID.
fn from_request_id(name: &HeaderValue) -> Option<[u8; ID_BYTES]> {
    let (mut id, mut count) = ([0; ID_BYTES], 0);
    for group in name.as_bytes().split(|byte| *byte == b'-') {
        id.get_mut(count..count + group.len())?.copy_from_slice(group);
        count += group.len();
    }
    // No short circuit, so that this vectorizes.
    (count == ID_BYTES && id.iter().fold(true, |all, byte| all & is_digit(byte))).then_some(id)
}

const fn is_digit(byte: &u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

/// The id of a trace. A later version begins like this one, and goes on behind a `-`.
fn parse(text: &str) -> Option<[u8; ID_BYTES]> {
    let (prefix, rest) = text.split_at_checked(PARENT_BYTES)?;
    let mut parts = prefix.split('-');
    let (version, trace, parent, flags) =
        (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    let is_hex = |text: &str, length| text.len() == length && text.as_bytes().iter().all(is_digit);
    let is_nonzero = |text: &str| text.bytes().any(|byte| byte != b'0');
    let is_valid =
        is_hex(version, 2) && is_hex(trace, 32) && is_hex(parent, 16) && is_hex(flags, 2);
    let is_complete =
        if version == "00" { rest.is_empty() } else { matches!(rest.as_bytes(), [] | [b'-', ..]) };
    if !is_valid || !is_complete || version == "ff" || !is_nonzero(trace) || !is_nonzero(parent) {
        return None;
    }
    trace.as_bytes().try_into().ok()
}
