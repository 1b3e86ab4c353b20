//! Trace context (W3C, level 2): which trace a request belongs to.
//!
//! For a request that it does not sample, the edge propagates the caller's context and starts
//! none, since upstreams would take its flags as a sampling decision.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use tollgate_core::trace::{TRACEPARENT, TRACESTATE, TraceContext};

use super::request_id::{IdGenerator, hex};
use crate::header_value::value;

pub(crate) const PARENT: HeaderName = HeaderName::from_static(TRACEPARENT);
pub(crate) const STATE: HeaderName = HeaderName::from_static(TRACESTATE);
const TRACE_ID: HeaderName = HeaderName::from_static("x-trace-id");

/// Digits of a trace's id.
const ID_BYTES: usize = 32;

/// Drops an invalid context and sets `x-trace-id`, from the request ID if there is no trace.
pub(crate) fn propagate(headers: &mut HeaderMap, request: &HeaderValue, ids: &IdGenerator) {
    let has_context = headers.keys().any(|name| name == PARENT || name == STATE);
    let id = has_context.then(|| trace_id(headers)).flatten().unwrap_or_else(|| {
        if has_context {
            headers.remove(PARENT);
            headers.remove(STATE);
        }
        // A proxy's request ID may not be a UUID.
        from_request_id(request).unwrap_or_else(|| hex(ids.random()))
    });
    headers.insert(TRACE_ID, value(id));
}

/// The trace of a request that names exactly one, validly.
fn trace_id(headers: &HeaderMap) -> Option<[u8; ID_BYTES]> {
    let mut all = headers.get_all(PARENT).iter();
    let parent = all.next().filter(|_| all.next().is_none())?;
    TraceContext::parse(parent.as_bytes()).map(|parent| hex(parent.trace_id))
}

/// The digits of a UUID.
fn from_request_id(name: &HeaderValue) -> Option<[u8; ID_BYTES]> {
    let mut id = [0; ID_BYTES];
    match <&[u8; 36]>::try_from(name.as_bytes()) {
        // The usual form is copied by words.
        Ok(text) if [text[8], text[13], text[18], text[23]] == *b"----" => {
            id[..8].copy_from_slice(&text[..8]);
            id[8..12].copy_from_slice(&text[9..13]);
            id[12..16].copy_from_slice(&text[14..18]);
            id[16..20].copy_from_slice(&text[19..23]);
            id[20..].copy_from_slice(&text[24..]);
        }
        _ => {
            let digits = name.as_bytes().iter().filter(|byte| **byte != b'-');
            id = digits.copied().collect::<Vec<_>>().try_into().ok()?;
        }
    }
    // No short circuit, so that this vectorizes.
    id.iter().fold(true, |all, byte| all & is_digit(byte)).then_some(id)
}

const fn is_digit(byte: &u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}
