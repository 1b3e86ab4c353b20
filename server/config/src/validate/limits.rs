//! Validates named limits and converts them to rules.

use std::collections::BTreeSet;
use std::time::Duration;

use tollgate_auth::Aliases;
use tollgate_core::limit::{Mode, Quota, Rules};

use super::{Field, Inputs, long_term, plans};
use crate::named_limits::{self, LimitOptions};
use crate::quantity::{HumanDuration, WindowText};
use crate::quota::{LEASED_OVERDRAFT, QuotaField, QuotaSpec};
use crate::raw::lengths::{ENTRIES_MAX, LIST_LEN_MAX};
use crate::raw::{RawAlgorithm, RawConfig, RawLimit, RawMode, RawOnUnavailable};
use crate::report::excerpt;

/// Bytes of a limit's name: it is repeated in paths, statistics and every request.
const LIMIT_NAME_BYTES_MAX: usize = 64;

/// A request waits for a slot within its call to a node, and a node ends a call after 40 seconds.
const SLOT_WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) fn validate(
    root: &Field<'_>,
    raw: &RawConfig,
    aliases: &Aliases,
    entries_max: usize,
    inputs: &mut Inputs,
) -> Rules {
    let section = root.key("limits");
    let mut rules = Rules::default();
    if !section.check_len(raw.limits.len(), LIST_LEN_MAX) {
        return rules;
    }
    for (name, limit) in &raw.limits {
        let field = section.key(name);
        limit_name(&field, name);
        let can_match = check_by_keys(&field.key("by"), &limit.by, entries_max);
        let quota = quota(&field, limit).filter(|_| can_match);
        let Some(quota) = quota else {
            continue;
        };
        let (quota, calendar) = long_term::validate(&field, name, raw, quota, inputs);
        let (quota, thresholds) = plans::validate(&field, limit, quota);
        let options = LimitOptions {
            thresholds,
            calendar,
            shadow: limit.shadow,
            on_unavailable: limit.on_unavailable.map(Into::into).unwrap_or_default(),
            mode: limit.mode.map(Into::into).unwrap_or_default(),
            wait: wait(&field.key("wait"), limit, &quota),
            overdraft: limit.overdraft.into(),
            // Clients would read slots as a rate.
            is_hidden: !limit.headers || quota.is_concurrent(),
        };
        if limit.overdraft == Some(true) && options.mode != Mode::Exact {
            field.key("overdraft").reject(LEASED_OVERDRAFT, "remove `mode` or `overdraft`");
        }
        if quota.bans() {
            check_ban(&field, limit);
        }
        if let Some(message) = options.mode.conflict(&quota) {
            field.key("mode").error(message);
        }
        if named_limits::add(&mut rules, name, aliases.all(name), &limit.by, quota, options)
            .is_err()
        {
            field.error(format!(
                "limit `{}` matches the same descriptors as another limit",
                excerpt(name)
            ));
        }
    }
    rules
}

/// Refuses the settings under which a limit cannot ban.
fn check_ban(field: &Field<'_>, raw: &RawLimit) {
    if raw.wait.is_some() {
        field.key("wait").reject(
            "`penalty.min` and `wait` cannot be used together, because a full queue would ban clients",
            "remove `wait`, or move the ban to a second limit and list both on the route",
        );
    }
}

/// The longest delay; zero if the limit does not queue.
fn wait(field: &Field<'_>, raw: &RawLimit, quota: &Quota) -> Duration {
    let Some(written) = raw.wait else { return Duration::ZERO };
    let wait = field.duration(written);
    if quota.is_concurrent() {
        if wait > SLOT_WAIT_MAX && !field.has_errors() {
            let found = HumanDuration(wait);
            field.error(format!("a concurrency limit's `wait` must be at most 30s, found {found}"));
        }
        return wait;
    }
    if quota.algorithm.burst().is_none() {
        let message = "`wait` requires a token bucket or `concurrent`";
        field.reject(message, "write the limit as `rate: 10/s`");
    } else if raw.mode.is_some_and(|mode| mode != RawMode::Exact) {
        field.reject("`wait` requires `mode: exact`", "remove `mode` or `wait`");
    } else if quota.limit > 0
        && wait.as_nanos() * u128::from(quota.limit) < quota.window.nanos().into()
    {
        let written = written.unchecked;
        field.warn(
            format!("`wait: {written}` is shorter than the time between two hits, so hardly any request queues"),
            "to queue N requests, set `wait` to N divided by the rate",
        );
    }
    wait
}

pub(super) fn limit_name(field: &Field<'_>, name: &str) {
    let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    let fits = (1..=LIMIT_NAME_BYTES_MAX).contains(&name.len());
    if !fits || !name.bytes().all(allowed) {
        field.reject(
            format!("invalid limit name `{}`", excerpt(name)),
            format!("use 1 to {LIMIT_NAME_BYTES_MAX} lower-case letters, digits, `_` and `-`"),
        );
    }
}

/// Whether this many keys fit in a rule tree. Each nests one level deeper, and walking or
/// dropping rules recurses, so depth is capped even if the configured bound is invalid.
fn check_by_keys(field: &Field<'_>, keys: &[String], entries_max: usize) -> bool {
    let mut seen = BTreeSet::new();
    for (index, key) in keys.iter().enumerate() {
        let message = if key.is_empty() {
            "an entry of `by` is empty".to_owned()
        } else if key.contains('*') && key.starts_with("cel:") {
            "a key of `by` cannot contain `*`; give the key a name, and write the expression in the \
             route's `values`".to_owned()
        } else if key.contains('*') {
            format!("invalid key `{}` in `by`: wildcards are not supported", excerpt(key))
        } else if !seen.insert(key) {
            format!("key `{}` is listed twice in `by`", excerpt(key))
        } else {
            continue;
        };
        field.index(index).error(message);
    }
    if keys.len() >= entries_max && !field.section("bounds").has_errors() {
        let message = format!(
            "`by` must have fewer keys than `bounds.max_entries` ({entries_max}), found {}",
            keys.len()
        );
        field.reject(message, "remove keys from `by`, or raise `bounds.max_entries`");
    }
    keys.len() < entries_max && keys.len() <= ENTRIES_MAX
}

/// The limit's quota. A key that failed to decode is not also reported as missing.
fn quota(limit: &Field<'_>, raw: &RawLimit) -> Option<Quota> {
    if let Some(slots) = raw.concurrent {
        return concurrency(limit, raw, slots);
    }
    let is_reported = |name| limit.key(name).is_reported();
    let default =
        if raw.rate.is_some() { RawAlgorithm::TokenBucket } else { RawAlgorithm::FixedWindow };
    let algorithm = raw.algorithm.or_else(|| (!is_reported("algorithm")).then_some(default));
    let (number, window) = match (raw.rate, raw.limit, raw.window) {
        (Some(rate), None, None) => (rate.hits, rate.per),
        (None, Some(number), Some(WindowText::Length(HumanDuration(window)))) => (number, window),
        (None, Some(number), Some(WindowText::Named(it))) => {
            (number, Duration::from_nanos(it.nanos()))
        }
        (rate, ..) => {
            if !["rate", "limit", "window", "concurrent"].into_iter().any(is_reported) {
                report_quota_keys(limit, rate.is_some(), raw);
            }
            return None;
        }
    };
    let numbers = QuotaSpec {
        limit: number,
        window: Some(window),
        algorithm,
        burst: raw.burst,
        penalty: raw.penalty,
        cold_start: raw.initial_state.map(Into::into).unwrap_or_default(),
    };
    let (number_key, window_key) =
        if raw.rate.is_some() { ("rate", "rate") } else { ("limit", "window") };
    let quota = numbers.quota(|part, message| {
        let penalty = limit.key("penalty");
        let field = match part {
            QuotaField::Limit => limit.key(number_key),
            QuotaField::Window => limit.key(window_key),
            QuotaField::Burst => limit.key("burst"),
            QuotaField::Penalty(key) => penalty.key(key),
        };
        field.error(message);
    })?;
    match raw.window {
        Some(WindowText::Named(window)) => Some(Quota { window, ..quota }),
        _ => Some(quota),
    }
}

/// The quota of a concurrency limit, unless it has settings that only a rate can have.
fn concurrency(limit: &Field<'_>, raw: &RawLimit, slots: u32) -> Option<Quota> {
    let of_rates = [
        ("rate", raw.rate.is_some()),
        ("limit", raw.limit.is_some()),
        ("window", raw.window.is_some()),
        ("algorithm", raw.algorithm.is_some()),
        ("burst", raw.burst.is_some()),
        ("penalty", raw.penalty.is_some()),
        ("initial_state", raw.initial_state.is_some()),
        ("overdraft", raw.overdraft == Some(true)),
        ("metered", raw.metered),
        ("mode", raw.mode.is_some_and(|mode| mode != RawMode::Exact)),
    ];
    for (key, _) in of_rates.iter().filter(|(_, is_set)| *is_set) {
        limit.key(key).reject(
            format!("`concurrent` and `{key}` cannot be used together"),
            format!("remove `{key}`, or move it to a second limit and list both on the route"),
        );
    }
    if raw.on_unavailable == Some(RawOnUnavailable::Local) {
        let message = "a concurrency limit cannot have `on_unavailable: local`";
        limit.key("on_unavailable").reject(message, "use `error`, `deny` or `allow`");
    }
    of_rates.iter().all(|(_, is_set)| !is_set).then(|| Quota::concurrent(slots.into()))
}

/// Neither `rate` alone nor `limit` and `window` were written.
fn report_quota_keys(limit: &Field<'_>, has_rate: bool, raw: &RawLimit) {
    let help = "write `rate: 100/m`, or `limit: 100` and `window: 1m`, or `concurrent: 8`";
    let (at, message) = match (raw.limit, raw.window) {
        (Some(_), _) if has_rate => ("limit", "`rate` and `limit` cannot be used together"),
        (_, Some(_)) if has_rate => ("window", "`rate` and `window` cannot be used together"),
        (Some(_), _) => ("window", "`limit` requires `window`"),
        (_, Some(_)) => ("limit", "`window` requires `limit`"),
        _ => return limit.reject(format!("limit `{}` has no rate", limit.name()), help),
    };
    limit.key(at).reject(message, help);
}
