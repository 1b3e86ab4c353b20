//! The configured limits, as rows and as the reference service's `/rlconfig` text.

mod reading;

use tollgate_admin_api::view::{LimitRow, Limits};
use tollgate_config::distinct_limits;
use tollgate_core::limit::{Bound, Domain, Limit, LimitSet, NAMED_DOMAIN, Overdraft, Quota, Unit};
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::NANOS_PER_SECOND;
use tollgate_reload::{ServerState, StatusSnapshot};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format;

pub(crate) use self::reading::{
    Reading, ban_seconds, debt, has_response_cost, overflows_to, with_credits,
};
use crate::warnings;

/// The limits that a query selects, with a warning for each name that refers to nothing.
pub(crate) fn find(active: &ActiveConfig, domain: Option<&str>, path: Option<&str>) -> Limits {
    let mut limits = list(&active.limits, domain, path);
    limits.warnings.extend(domain.and_then(|domain| warnings::domain(active, domain)));
    limits.warnings.extend(path.and_then(|path| warnings::limit_path(active, path)));
    limits
}

/// All limits, or those of one domain, or the ones at one path.
fn list(set: &LimitSet, domain: Option<&str>, path: Option<&str>) -> Limits {
    let is_selected = |in_domain: &Domain, limit: &Limit| {
        domain.is_none_or(|name| name == &**in_domain.name())
            && path.is_none_or(|path| path == &*limit.path)
    };
    let found =
        distinct_limits(set).into_iter().filter(|(domain, limit)| is_selected(domain, limit));
    let limits = found.map(|(domain, limit)| row(domain.name(), limit)).collect();
    Limits { limits, warnings: Vec::new() }
}

/// A limit's row with a counter's effective quota.
pub(crate) fn row_with_quota(domain: &str, limit: &Limit, quota: &Quota) -> LimitRow {
    let (number, burst) = (Some(quota.limit), Some(quota.burst()));
    let window = quota.window.name().map(str::to_owned);
    LimitRow { limit: number, burst, window, unlimited: quota.is_unlimited(), ..row(domain, limit) }
}

/// One limit in full.
fn row(domain: &str, limit: &Limit) -> LimitRow {
    let quota = match limit.bound {
        Bound::Limited(quota) => Some(quota),
        Bound::Unlimited => None,
    };
    let is_shared = limit.named.is_some() && domain != NAMED_DOMAIN;
    let windowed = quota.filter(|quota| !quota.is_concurrent());
    let seconds = |quota: Quota| quota.window.nanos() as f64 / NANOS_PER_SECOND as f64;
    LimitRow {
        domain: domain.to_owned(),
        path: limit.path.to_string(),
        name: limit.name.as_ref().map(ToString::to_string),
        algorithm: quota.map(|quota| quota.algorithm.name().to_owned()),
        limit: quota.map(|quota| quota.limit),
        window_seconds: windowed.map(seconds),
        window: windowed.and_then(|quota| quota.window.name()).map(str::to_owned),
        time_zone: limit.calendar.as_ref().map(|calendar| calendar.zone().to_owned()),
        metered: quota.is_some_and(|quota| quota.is_metered),
        unit: windowed.and_then(|quota| Some(quota.window.whole_unit()?.name().to_lowercase())),
        burst: quota.map(|quota| quota.burst()),
        penalty_min_seconds: quota.and_then(|it| it.penalty?.min()).map(time_format::seconds),
        penalty_max_seconds: quota.and_then(|it| it.penalty?.max()).map(time_format::seconds),
        wait_seconds: (!limit.wait.is_zero()).then(|| time_format::seconds(limit.wait)),
        overdraft: limit.overdraft == Overdraft::All,
        shadow: limit.shadow,
        quota_mode: limit.quota_mode,
        unlimited: quota.is_none(),
        named: limit.name.as_deref().filter(|_| is_shared).map(str::to_owned),
        on_unavailable: quota.map(|_| limit.on_unavailable.name().to_owned()),
        mode: quota.map(|_| limit.mode.name().to_owned()),
        cold_start: windowed.map(|quota| quota.cold_start.name().to_owned()),
    }
}

/// One line per limit, exactly as the reference service prints it. Leading comments report each
/// issue of a refused configuration, and the xDS connection if it is down or has delivered nothing
/// yet.
pub(crate) fn rlconfig(set: &LimitSet, status: &StatusSnapshot) -> String {
    let mut text = String::new();
    if let Some(failed) = &status.error {
        let at = time_format::rfc3339(failed.at);
        for reason in failed.report.lines() {
            text.push_str(&one_line(&format!("# configuration rejected at {at}: {reason}")));
            text.push('\n');
        }
    }
    if let Some(ServerState { is_connected, since, failure }) = &status.server {
        let connected = if *is_connected { "connected" } else { "not connected" };
        let since = since.map(|at| format!(" since {}", time_format::rfc3339(at)));
        let reason = failure.as_ref().map(|reason| format!(": {reason}"));
        let (since, reason) = (since.unwrap_or_default(), reason.unwrap_or_default());
        if !*is_connected || status.loaded_at.is_none() {
            let line = format!("# {}: {connected}{since}{reason}", status.source);
            text.push_str(&one_line(&line));
            text.push('\n');
        }
    }
    for (_, limit) in distinct_limits(set) {
        // An unlimited rule has neither unit nor number there; these are its zero values. A window
        // that is no whole unit has none either.
        let (unit, number) = match limit.bound {
            Bound::Limited(quota) if quota.is_concurrent() => (None, quota.limit),
            Bound::Limited(quota) => (quota.window.whole_unit(), quota.limit),
            Bound::Unlimited => (None, 0),
        };
        let unit = unit.map_or("UNKNOWN", Unit::name);
        let Limit { path, shadow, quota_mode, .. } = limit;
        let line = format!(
            "{path}: unit={unit} requests_per_unit={number}, shadow_mode: {shadow}, \
             quota_mode: {quota_mode}"
        );
        text.push_str(&one_line(&line));
        text.push('\n');
    }
    text
}

/// A configured key may contain a newline; the format has one line per limit.
fn one_line(text: &str) -> String {
    text.replace(is_unprintable, "\u{fffd}")
}

#[cfg(test)]
mod tests;
