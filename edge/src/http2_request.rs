//! Per-request handling specific to HTTP/2: header validation, and draining unread bodies.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use http::header::COOKIE;
use http::{HeaderMap, HeaderValue, Uri};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tollgate_core::error_code::ErrorCode;

use crate::codes;
use crate::framing::HEADERS_MAX;

/// The overhead of a header, beside its name and value (RFC 9113 §6.5.2).
const HEADER_BYTES: usize = 32;

/// Bounds on discarding an unused body, in bytes and time.
const DISCARDED_MAX: usize = 16 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// Validates HTTP/2 request headers as the framing layer does for HTTP/1, and converts them to
/// HTTP/1 form.
pub(crate) fn validate_headers(
    uri: &Uri,
    headers: &mut HeaderMap,
    head_bytes_max: usize,
) -> Option<ErrorCode> {
    let target = uri.path_and_query().map_or(0, |target| target.as_str().len());
    let (mut bytes, mut has_underscore) = (target, false);
    for (name, value) in &*headers {
        bytes += name.as_str().len() + value.len() + HEADER_BYTES;
        has_underscore |= name.as_str().contains('_');
    }
    if target > head_bytes_max {
        return Some(codes::TARGET_TOO_LONG);
    }
    // RFC 9113 §8.2.3: split cookie fields must be joined for HTTP/1.
    let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(all) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, all);
    }
    if headers.len() > HEADERS_MAX || bytes > head_bytes_max {
        return Some(codes::HEADERS_TOO_LARGE);
    }
    has_underscore.then_some(codes::UNDERSCORE)
}

/// Briefly drains unused HTTP/2 request bodies: some clients lose the response if their stream is
/// reset while they send.
#[derive(Debug, Default)]
pub(crate) struct BodyDiscarder(RefCell<JoinSet<()>>);

impl BodyDiscarder {
    pub(crate) fn add(&self, body: Incoming) {
        if body.is_end_stream() {
            return;
        }
        let mut tasks = self.0.borrow_mut();
        while tasks.try_join_next().is_some() {}
        tasks.spawn_local(async { drop(timeout(DISCARD_TIMEOUT, discard(body)).await) });
    }
}

async fn discard(mut body: Incoming) {
    let mut left = DISCARDED_MAX;
    while let Some(Ok(frame)) = body.frame().await {
        left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
        if left == 0 {
            return;
        }
    }
}
