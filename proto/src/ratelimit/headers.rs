//! Rate-limit headers that the proxy adds to the response.

use std::sync::Arc;

use tollgate_core::decision::{Code, CurrentLimit, Decision, Status};
use tollgate_core::limit::{HeaderStyle, headers};
use tollgate_core::time::{NANOS_PER_SECOND, Now};

use super::write::ceil_seconds;
use crate::protobuf::Encoder;
use crate::rls::{HeaderValue, RateLimitResponse};

/// The names of the headers of [`HeaderStyle::RateLimit`]; all others are fixed by their drafts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderNames {
    /// The limit.
    pub limit: Arc<str>,
    /// What remains of it.
    pub remaining: Arc<str>,
    /// Seconds until it resets.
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

/// Adds the headers of `style`, which describe the tightest status; none where no limit matched. A
/// denied request also gets `Retry-After`, at least one second.
pub fn add_headers(
    response: &mut RateLimitResponse,
    decision: &Decision<'_>,
    style: HeaderStyle,
    names: &HeaderNames,
    now: Now,
) {
    let names = [&*names.limit, &*names.remaining, &*names.reset];
    for_each_header(decision, style, names, now, |key, value| {
        let header = HeaderValue { key: key.to_owned(), value, ..HeaderValue::default() };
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
    let names = [&*names.limit, &*names.remaining, &*names.reset];
    for_each_header(decision, style, names, now, |key, value| {
        response.message(3, |header| {
            header.string(1, key);
            header.string(2, &value);
        });
    });
}

/// Gives each header of [`add_headers`] to `add`, its name and its value; `names` are those of
/// [`HeaderNames`], in their order.
pub fn for_each_header<'n>(
    decision: &Decision<'_>,
    style: HeaderStyle,
    [limit, remaining, reset]: [&'n str; 3],
    now: Now,
    mut add: impl FnMut(&'n str, String),
) {
    if style == HeaderStyle::Off {
        return;
    }
    let Some(status) = decision.tightest() else { return };
    let Some(current) = &status.current else { return };
    let reset_in = ceil_seconds(current.reset_after);
    match style {
        HeaderStyle::Off => return,
        HeaderStyle::RateLimit => {
            add(limit, text(current.quota.limit));
            add(remaining, text(status.remaining));
            add(reset, text(reset_in));
        }
        HeaderStyle::XRateLimit | HeaderStyle::XRateLimitEpoch => {
            add(headers::X_LIMIT, text(current.quota.burst()));
            add(headers::X_REMAINING, text(status.remaining));
            let epoch = now.epoch.as_nanos() / NANOS_PER_SECOND;
            let is_epoch = style == HeaderStyle::XRateLimitEpoch;
            let reset_at = if is_epoch { epoch + reset_in } else { reset_in };
            add(headers::X_RESET, text(reset_at));
        }
        HeaderStyle::Draft11 => {
            add(headers::POLICY, list(decision, policy));
            add(headers::RATE_LIMIT, list(decision, remaining_params));
        }
    }
    if decision.overall == Code::OverLimit {
        // Of all limits that deny, not only of the one that is described.
        let wait = decision.retry_after.map_or(reset_in, ceil_seconds);
        add(headers::RETRY_AFTER, text(wait.max(1)));
    }
}

/// Bytes that most items of a list have.
const ITEM_BYTES: usize = 40;

/// A number as text, without the cost of formatting.
fn text(number: impl itoa::Integer) -> String {
    itoa::Buffer::new().format(number).to_owned()
}

/// A structured-field list of one item for each status that has a limit: its name, then the two
/// `parameters`, each a key and a number.
fn list(
    decision: &Decision<'_>,
    parameters: fn(&Status<'_>, &CurrentLimit<'_>) -> Parameters,
) -> String {
    let mut list = String::with_capacity(ITEM_BYTES * decision.statuses.len());
    for (index, status) in decision.statuses.iter().enumerate() {
        let Some(current) = &status.current else { continue };
        list.push_str(if list.is_empty() { "\"" } else { ", \"" });
        match current.name {
            Some(name) => list.extend(name.chars().map(quotable)),
            None => push(&mut list, "limit-", index as u64),
        }
        list.push('"');
        for (key, number) in parameters(status, current) {
            push(&mut list, key, number);
        }
    }
    list
}

/// The parameters of a list item.
type Parameters = [(&'static str, u64); 2];

fn policy(_: &Status<'_>, current: &CurrentLimit<'_>) -> Parameters {
    let window = (current.quota.window.nanos() / NANOS_PER_SECOND).max(1);
    [(";q=", current.quota.limit.into()), (";w=", window)]
}

fn remaining_params(status: &Status<'_>, current: &CurrentLimit<'_>) -> Parameters {
    [(";r=", status.remaining.into()), (";t=", ceil_seconds(current.reset_after))]
}

fn push(list: &mut String, before: &str, number: u64) {
    list.push_str(before);
    list.push_str(itoa::Buffer::new().format(number));
}

/// What a structured-field string may hold as it is: printable ASCII without quote and backslash.
fn quotable(c: char) -> char {
    let fits = (' '..='~').contains(&c) && c != '"' && c != '\\';
    if fits { c } else { '_' }
}

#[cfg(test)]
#[path = "headers_tests.rs"]
mod tests;
