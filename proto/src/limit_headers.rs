//! The one writer of rate-limit response headers, for every interface and the client's layer.
//!
//! A client that obeys them succeeds, so every number is rounded against the client, and no header
//! names a wait that will not help. The lists follow draft-ietf-httpapi-ratelimit-headers-12, and
//! also have the parameters that draft 11 requires.

use std::cmp::Reverse;
use std::time::Duration;

use tollgate_core::decision::{Code, Decision, Status};
use tollgate_core::limit::{HeaderStyle, headers};
use tollgate_core::time::Wall;

/// The names that [`HeaderStyle::RateLimit`] has by default: limit, remaining and reset.
pub const DEFAULT_NAMES: [&str; 3] = [headers::LIMIT, headers::REMAINING, headers::RESET];

/// Items of a list, besides that of the tightest limit. Clients bound the size of headers.
const ITEMS_MAX: usize = 16;

/// Bytes that most items of a list have.
const ITEM_BYTES: usize = 56;

/// After a longer `Retry-After`, older SDKs of OpenAI and Anthropic retry within seconds, and
/// Anthropic's current one sleeps through all of it, even for a month.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(60);

/// A limit after a request, as headers report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitState<'a> {
    /// The limit's name; may be empty.
    pub name: &'a str,
    /// The descriptor's position in the request, which stands in for an empty name.
    pub index: usize,
    /// Hits per window.
    pub limit: u64,
    /// Hits at once.
    pub burst: u64,
    /// The window's length; zero for credits.
    pub window: Duration,
    /// Hits that are left.
    pub remaining: u64,
    /// Time until it resets; if it is over, until the request would pass.
    pub reset_after: Duration,
    /// Whether the request exceeds the limit.
    pub is_over: bool,
    /// Whether the limit is in shadow mode.
    pub is_shadow: bool,
    /// Whether the limit denies only together with all other limits in quota mode.
    pub quota_mode: bool,
    /// Whether another limit takes its hits, or gives it only those beyond its own.
    pub is_spare: bool,
}

impl<'a> LimitState<'a> {
    /// The state of the status at `index`; `None` if it has no limit, or a hidden one.
    #[inline]
    pub fn new(index: usize, status: &Status<'a>) -> Option<Self> {
        let current = status.current.as_ref().filter(|current| !current.is_hidden)?;
        Some(Self {
            name: current.name.map_or("", |name| name),
            index,
            limit: current.quota.limit,
            burst: current.quota.burst(),
            window: current.quota.length().unwrap_or_default(),
            remaining: status.available,
            reset_after: current.reset_after,
            is_over: status.code == Code::OverLimit,
            is_shadow: status.shadow,
            quota_mode: status.quota_mode,
            is_spare: false,
        })
    }

    /// The states of the limits of a decision that `style` shows. A client would obey a limit in
    /// shadow mode too, so only the style of envoyproxy/ratelimit has those.
    pub fn all(decision: &Decision<'a>, style: HeaderStyle) -> Vec<Self> {
        let mut all = Vec::with_capacity(decision.statuses.len());
        let statuses = decision.statuses.iter().enumerate();
        let statuses = statuses.filter(|(_, it)| !it.shadow || style == HeaderStyle::RateLimit);
        all.extend(statuses.filter_map(|(index, status)| Self::new(index, status)));
        all
    }

    /// Hits that are left for a request of this size.
    const fn usable(&self) -> u64 {
        if self.is_over { 0 } else { self.remaining }
    }

    /// Orders limits from the tightest on: by the hits left, and then by the later reset.
    fn slack(&self) -> (u64, Reverse<Duration>) {
        (self.usable(), Reverse(self.reset().unwrap_or(Duration::MAX)))
    }

    /// Time until it resets; `None` if no wait refills it: its limit is zero, its hits are
    /// credits, or reservations hold all of it.
    fn reset(&self) -> Option<Duration> {
        let is_held = self.remaining == 0 && self.reset_after.is_zero();
        (self.limit > 0 && !is_held && !self.window.is_zero()).then_some(self.reset_after)
    }
}

/// When a denied request would pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Retry {
    /// After this time.
    After(Duration),
    /// The request needs more hits than a limit ever allows.
    Never,
}

impl Retry {
    /// The retry of a denial with these results.
    pub fn new(exceeds_limit: bool, wait: Option<Duration>) -> Self {
        if exceeds_limit { Self::Never } else { Self::After(wait.unwrap_or_default()) }
    }

    /// `None` if the request is allowed.
    #[inline]
    pub fn for_decision(decision: &Decision<'_>) -> Option<Self> {
        let is_denied = decision.overall == Code::OverLimit;
        is_denied.then(|| Self::new(decision.exceeds_limit, decision.retry_after))
    }

    /// The value of `Retry-After`: whole seconds, at least one.
    pub fn seconds(self) -> Option<u64> {
        match self {
            Self::After(wait) => Some(ceil_seconds(wait).max(1)),
            Self::Never => None,
        }
    }

    /// Gives `add` the name and value of each header.
    pub fn write<'n>(self, mut add: impl FnMut(&'n str, String)) {
        if let Some(seconds) = self.seconds() {
            add(headers::RETRY_AFTER, text(seconds));
        }
        if self > Self::After(RETRY_WAIT_MAX) {
            add(headers::SHOULD_RETRY, "false".to_owned());
        }
    }
}

/// Gives `add` the name and value of each header of `style`. `names` are for
/// [`HeaderStyle::RateLimit`], and `now` is for [`HeaderStyle::XRateLimitEpoch`].
pub fn write<'n>(
    limits: &[LimitState<'_>],
    style: HeaderStyle,
    names: [&'n str; 3],
    now: Wall,
    mut add: impl FnMut(&'n str, String),
) {
    let Some(tightest) = tightest(limits) else { return };
    let x_names = [headers::X_LIMIT, headers::X_REMAINING, headers::X_RESET];
    let mut shown = tightest;
    let ([limit, remaining, reset], reset_time) = match style {
        HeaderStyle::Off => return,
        HeaderStyle::Draft11 => {
            add(headers::POLICY, list(limits, tightest, push_policy));
            add(headers::RATE_LIMIT, list(limits, tightest, push_remaining));
            return;
        }
        // envoyproxy/ratelimit sends all three, also for a limit of zero. Its reset time can end
        // while another limit still has as little left.
        HeaderStyle::RateLimit => {
            shown = reference_choice(limits).unwrap_or(tightest);
            let other = (tightest.usable() <= shown.usable()).then_some(tightest.reset_after);
            (names, other.max(Some(shown.reset_after)))
        }
        HeaderStyle::XRateLimit => (x_names, tightest.reset()),
        HeaderStyle::XRateLimitEpoch => {
            let now = Duration::from_nanos(now.as_nanos());
            (x_names, tightest.reset().map(|wait| now.saturating_add(wait)))
        }
    };
    add(limit, text(if shown.limit == 0 { 0 } else { shown.burst }));
    add(remaining, text(shown.remaining));
    if let Some(time) = reset_time {
        add(reset, text(ceil_seconds(time)));
    }
}

/// The limit that a client must obey first: of those that can deny its next request, the one with
/// the least left, and of those the last to reset.
fn tightest<'l, 'a>(limits: &'l [LimitState<'a>]) -> Option<&'l LimitState<'a>> {
    if let [only] = limits {
        return Some(only);
    }
    let loosest_quota = limits.iter().filter(|one| one.quota_mode).map(LimitState::slack).max();
    limits.iter().min_by_key(|one| {
        let is_harmless = one.is_shadow || (one.quota_mode && Some(one.slack()) < loosest_quota);
        (is_harmless || one.is_spare, one.slack())
    })
}

/// The limit that envoyproxy/ratelimit describes: the last one that denies by itself, else the
/// first with the least left.
fn reference_choice<'l, 'a>(limits: &'l [LimitState<'a>]) -> Option<&'l LimitState<'a>> {
    let last_denial = limits.iter().rfind(|one| one.is_over && !one.quota_mode);
    last_denial.or_else(|| limits.iter().min_by_key(|one| one.usable()))
}

/// A structured-field list (RFC 9651) with an item for each limit.
fn list(
    limits: &[LimitState<'_>],
    tightest: &LimitState<'_>,
    push_parameters: fn(&mut String, &LimitState<'_>),
) -> String {
    let (first, rest) = limits.split_at(limits.len().min(ITEMS_MAX));
    let mut list = String::with_capacity(ITEM_BYTES * first.len());
    let listed = || first.iter().chain(rest.iter().find(|one| *one == tightest)).enumerate();
    for (at, limit) in listed() {
        // A list must not name a policy twice, so the tightest counter of a name stands for all.
        let is_overruled = listed().any(|(other_at, other)| {
            other_at != at
                && is_same_policy(limit.name, other.name)
                && (other.slack(), other_at) < (limit.slack(), at)
        });
        if is_overruled {
            continue;
        }
        list.push_str(if list.is_empty() { "\"" } else { ", \"" });
        match limit.name {
            "" => push(&mut list, "limit-", limit.index as u64),
            name if name.bytes().all(is_quotable) => list.push_str(name),
            name => list.extend(name.chars().map(to_quotable)),
        }
        list.push('"');
        push_parameters(&mut list, limit);
    }
    list
}

/// Whether a client takes these names for one policy. An empty name stands for a unique one.
fn is_same_policy(one: &str, other: &str) -> bool {
    let fold = |character| to_quotable(character).to_ascii_lowercase();
    !one.is_empty() && one.chars().map(fold).eq(other.chars().map(fold))
}

fn to_quotable(character: char) -> char {
    if u8::try_from(character).is_ok_and(is_quotable) { character } else { '_' }
}

/// The largest integer of a structured field (RFC 9651 §3.3.1).
const INTEGER_MAX: u64 = 999_999_999_999_999;

fn push_policy(list: &mut String, limit: &LimitState<'_>) {
    push(list, ";q=", limit.limit.min(INTEGER_MAX));
    if !limit.window.is_zero() {
        push(list, ";w=", ceil_seconds(limit.window));
    }
}

/// Draft 12 has renamed `r` and `t` to `a` and `w`. A client of either draft needs its own names,
/// and ignores the others.
fn push_remaining(list: &mut String, limit: &LimitState<'_>) {
    for (remaining, reset) in [(";r=", ";t="), (";a=", ";w=")] {
        push(list, remaining, limit.remaining.min(INTEGER_MAX));
        if let Some(wait) = limit.reset() {
            push(list, reset, ceil_seconds(wait));
        }
    }
}

fn push(list: &mut String, before: &str, number: u64) {
    list.push_str(before);
    list.push_str(itoa::Buffer::new().format(number));
}

/// Whether a structured-field string holds `byte` unescaped: printable ASCII without quote and
/// backslash.
const fn is_quotable(byte: u8) -> bool {
    matches!(byte, b' '..=b'~') && byte != b'"' && byte != b'\\'
}

/// A number as text, without the cost of formatting.
fn text(number: impl itoa::Integer) -> String {
    itoa::Buffer::new().format(number).to_owned()
}

/// Whole seconds, rounded up.
pub(crate) fn ceil_seconds(duration: Duration) -> u64 {
    duration.as_secs().saturating_add(u64::from(duration.subsec_nanos() > 0))
}

#[cfg(test)]
#[path = "limit_headers_tests.rs"]
mod tests;
