//! Rate-limit headers that the proxy adds to the response, or to the request.

use std::cmp::Reverse;
use std::sync::Arc;

use tollgate_core::decision::Decision;
use tollgate_core::limit::{HeaderStyle, Unit, headers};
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

impl HeaderNames {
    fn as_array(&self) -> [&str; 3] {
        [&self.limit, &self.remaining, &self.reset]
    }
}

/// The headers that envoyproxy/ratelimit can add besides those of its [`HeaderStyle`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtraHeaders {
    /// Whether the client gets the limit and the remaining hits of each unit of time.
    pub per_unit: bool,
    /// The names under which the upstream gets the headers of [`HeaderStyle::RateLimit`], if it does.
    pub request: Option<HeaderNames>,
}

impl ExtraHeaders {
    /// Whether there are none.
    #[inline]
    pub const fn is_empty(&self) -> bool {
        !self.per_unit && self.request.is_none()
    }
}

/// Adds the `extra` headers; none where no limit matched.
pub fn add_extra_headers(
    response: &mut RateLimitResponse,
    decision: &Decision<'_>,
    extra: &ExtraHeaders,
    now: Now,
) {
    if extra.per_unit {
        for (unit, limit) in closest_by_unit(decision) {
            let unit = plural(unit);
            response.response_headers_to_add.extend([
                header(&format!("RateLimit-Limit-{unit}"), limit.limit.to_string()),
                header(&format!("RateLimit-Remaining-{unit}"), limit.remaining.to_string()),
            ]);
        }
    }
    if let Some(names) = &extra.request {
        let style = HeaderStyle::RateLimit;
        let add = |key, value| response.request_headers_to_add.push(header(key, value));
        limit_headers::write(&states(decision, style), style, names.as_array(), now.epoch, add);
    }
}

/// For each unit, in the order of the descriptors, the first limit that is closest to its end.
fn closest_by_unit<'a>(decision: &Decision<'a>) -> Vec<(Unit, LimitState<'a>)> {
    let mut all: Vec<(Unit, LimitState<'a>)> = Vec::new();
    for (index, status) in decision.statuses.iter().enumerate() {
        let Some(unit) = status.current.and_then(|it| it.quota.window.whole_unit()) else {
            continue;
        };
        let Some(limit) = LimitState::new(index, status) else { continue };
        match all.iter_mut().find(|(other, _)| *other == unit) {
            Some((_, closest)) if room(&limit) < room(closest) => *closest = limit,
            Some(_) => {}
            None => all.push((unit, limit)),
        }
    }
    all
}

/// Orders limits as envoyproxy/ratelimit does. After a check, one that is over can have more left
/// than one that is not.
const fn room(limit: &LimitState<'_>) -> (bool, u64) {
    (!limit.is_over, limit.remaining)
}

const fn plural(unit: Unit) -> &'static str {
    match unit {
        Unit::Second => "Seconds",
        Unit::Minute => "Minutes",
        Unit::Hour => "Hours",
        Unit::Day => "Days",
        Unit::Week => "Weeks",
        Unit::Month => "Months",
        Unit::Year => "Years",
    }
}

/// The limits that `style` shows.
fn states<'a>(decision: &Decision<'a>, style: HeaderStyle) -> Vec<LimitState<'a>> {
    let mut limits = LimitState::all(decision, style);
    if style == HeaderStyle::RateLimit && limits.iter().any(|it| it.is_over) {
        // This style describes the last limit that denies by itself, or else the first that is
        // over. Either must be the one with the least room.
        if limits.iter().any(|it| it.is_over && !it.quota_mode) {
            limits.sort_by_key(|it| Reverse(room(it)));
        } else {
            limits.sort_by_key(room);
        }
    }
    limits
}

fn header(key: &str, value: String) -> HeaderValue {
    message!(HeaderValue { key: key.to_owned(), value })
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
        response.response_headers_to_add.push(header(key, value));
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
    limit_headers::write(&states(decision, style), style, names.as_array(), now.epoch, &mut add);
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
