//! Rate-limit headers that the proxy adds to the response.

use std::sync::Arc;

use tollgate_core::decision::Decision;
use tollgate_core::limit::{HeaderStyle, headers};
use tollgate_core::time::Now;

use crate::limit_headers::{self, LimitState, Retry};
use crate::message;
use crate::protobuf::Encoder;
use crate::rls::{HeaderValue, RateLimitResponse};

/// The names of the headers of [`HeaderStyle::RateLimit`]; all others are fixed by their drafts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderNames {
    /// The header for the limit.
    pub limit: Arc<str>,
    /// The header for the remaining hits.
    pub remaining: Arc<str>,
    /// The header for the seconds until the limit resets.
    pub reset: Arc<str>,
}

impl Default for HeaderNames {
    fn default() -> Self {
        Self {
            limit: headers::LIMIT.into(),
            remaining: headers::REMAINING.into(),
            reset: headers::RESET.into(),
        }
    }
}

/// Adds the headers of `style`, and for a denial those of its [`Retry`]; none where no limit
/// matched.
pub fn add_headers(
    response: &mut RateLimitResponse,
    decision: &Decision<'_>,
    style: HeaderStyle,
    names: &HeaderNames,
    now: Now,
) {
    for_each_header(decision, style, names, now, |key, value| {
        let header = message!(HeaderValue { key: key.to_owned(), value });
        response.response_headers_to_add.push(header);
    });
}

/// Encodes the same headers as fields of a response.
pub fn encode_headers(
    response: &mut Encoder<'_>,
    decision: &Decision<'_>,
    style: HeaderStyle,
    names: &HeaderNames,
    now: Now,
) {
    for_each_header(decision, style, names, now, |key, value| {
        response.message(3, |header| {
            header.string(1, key);
            header.string(2, &value);
        });
    });
}

fn for_each_header<'n>(
    decision: &Decision<'_>,
    style: HeaderStyle,
    names: &'n HeaderNames,
    now: Now,
    mut add: impl FnMut(&'n str, String),
) {
    if style == HeaderStyle::Off {
        return;
    }
    let (limits, names) =
        (LimitState::all(decision, style), [&*names.limit, &*names.remaining, &*names.reset]);
    limit_headers::write(&limits, style, names, now.epoch, &mut add);
    let has_limit = || decision.statuses.iter().any(|status| status.current.is_some());
    if let Some(retry) = Retry::for_decision(decision).filter(|_| has_limit()) {
        retry.write(|name, value| {
            // envoyproxy/ratelimit does not send it, and it would change how clients retry.
            if style != HeaderStyle::RateLimit || name != headers::SHOULD_RETRY {
                add(name, value);
            }
        });
    }
}

#[cfg(test)]
#[path = "headers_tests.rs"]
mod tests;
