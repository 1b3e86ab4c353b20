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

use crate::framing::{HEADERS_MAX, Refused};

/// What a header counts for beside its name and its value (RFC 9113 §6.5.2).
const HEADER_BYTES: usize = 32;

/// Bytes of a body that nobody wants, which are thrown away at most, and for how long.
const DISCARDED_MAX: usize = 16 << 20;
const DISCARDING_MAX: Duration = Duration::from_secs(2);

/// Judges the headers of a request over HTTP/2 as the framing does those of HTTP/1, and has them go on as they
/// would have come there.
pub(crate) fn judge(uri: &Uri, headers: &mut HeaderMap, head_bytes_max: usize) -> Option<Refused> {
    let target = uri.path_and_query().map_or(0, |target| target.as_str().len());
    let (mut bytes, mut is_misread) = (target, false);
    for (name, value) in &*headers {
        bytes += name.as_str().len() + value.len() + HEADER_BYTES;
        is_misread |= name.as_str().contains('_');
    }
    if target > head_bytes_max {
        return Some(Refused::TARGET);
    }
    // RFC 9113 §8.2.3: cookies may come one by one, which nobody knows who speaks HTTP/1.
    let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(all) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, all);
    }
    if headers.len() > HEADERS_MAX || bytes > head_bytes_max {
        return Some(Refused::HEADERS);
    }
    is_misread.then_some(Refused::malformed("underscore"))
}

/// Bodies over HTTP/2 that nobody wants. What a client sends of them soon is thrown away: some clients lose the answer
/// if their stream is reset while they send.
#[derive(Debug, Default)]
pub(crate) struct Unread(RefCell<JoinSet<()>>);

impl Unread {
    pub(crate) fn add(&self, body: Incoming) {
        if body.is_end_stream() {
            return;
        }
        let mut tasks = self.0.borrow_mut();
        while tasks.try_join_next().is_some() {}
        tasks.spawn_local(async { drop(timeout(DISCARDING_MAX, discard(body)).await) });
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
