//! The configured limits, as rows and as the reference service's `/rlconfig` text.

use tollgate_admin_api::view::{LimitRow, Limits};
use tollgate_core::limit::{Bound, Domain, Limit, LimitSet, Quota, Unit};
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::NANOS_PER_SECOND;
use tollgate_reload::{ServerState, StatusSnapshot};
use tollgate_telemetry::time_format;

/// All limits, or those of one domain, or the ones at one path.
pub(crate) fn list(set: &LimitSet, domain: Option<&str>, path: Option<&str>) -> Limits {
    let is_selected = |in_domain: &Domain, limit: &Limit| {
        domain.is_none_or(|name| name == &**in_domain.name())
            && path.is_none_or(|path| path == &*limit.path)
    };
    let found = set.limits().filter(|(domain, limit)| is_selected(domain, limit));
    let limits = found.map(|(domain, limit)| row(domain.name(), limit)).collect();
    Limits { limits, warnings: Vec::new() }
}

/// A limit's row with a counter's effective quota.
pub(crate) fn row_with_quota(domain: &str, limit: &Limit, quota: &Quota) -> LimitRow {
    let (number, burst) = (Some(quota.limit), Some(quota.burst()));
    LimitRow { limit: number, burst, ..row(domain, limit) }
}

/// One limit in full.
pub(crate) fn row(domain: &str, limit: &Limit) -> LimitRow {
    let quota = match limit.bound {
        Bound::Limited(quota) => Some(quota),
        Bound::Unlimited => None,
    };
    let seconds = |quota: Quota| quota.window.nanos() as f64 / NANOS_PER_SECOND as f64;
    LimitRow {
        domain: domain.to_owned(),
        path: limit.path.to_string(),
        name: limit.name.as_ref().map(ToString::to_string),
        algorithm: quota.map(|quota| quota.algorithm.name().to_owned()),
        limit: quota.map(|quota| quota.limit),
        window_seconds: quota.map(seconds),
        unit: quota.and_then(|quota| Some(quota.window.whole_unit()?.name().to_lowercase())),
        burst: quota.map(|quota| quota.burst()),
        penalty_max_seconds: quota.and_then(|quota| quota.penalty_max).map(time_format::seconds),
        shadow: limit.shadow,
        quota_mode: limit.quota_mode,
        unlimited: quota.is_none(),
        named: limit.named.as_ref().map(|named| named.name.to_string()),
        on_unavailable: quota.map(|_| limit.on_unavailable.name().to_owned()),
        mode: quota.map(|_| limit.mode.name().to_owned()),
        cold_start: quota.map(|quota| quota.cold_start.name().to_owned()),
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
            text.push_str(&one_line(&format!("# the load of {at} was refused: {reason}")));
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
    for (_, limit) in set.limits() {
        // An unlimited rule has neither unit nor number there; these are its zero values. A window
        // that is no whole unit has none either.
        let (unit, number) = match limit.bound {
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
mod tests {
    use std::sync::Arc;

    use tollgate_core::key::KeySecret;
    use tollgate_core::limit::{Node, OnUnavailable, Options, Rules};
    use tollgate_core::time::Wall;
    use tollgate_reload::FailedLoad;

    use super::*;

    fn set() -> LimitSet {
        let bound = Bound::Limited(Quota::per_unit(5, Unit::Minute));
        let counted = Limit::new(bound, Arc::from("d.user"));
        let counted = Limit { shadow: true, on_unavailable: OnUnavailable::Local, ..counted };
        let free = Limit::new(Bound::Unlimited, Arc::from("d.free"));
        let mut rules = Rules::default();
        for (key, limit) in [("user", counted), ("free", free)] {
            let limits = Box::new([limit]);
            rules.add(Node { key: key.into(), limits, ..Node::default() }).unwrap();
        }
        let domains = vec![(Arc::from("d"), rules, Options::default())];
        LimitSet::new(domains, &KeySecret::new([1; 16]))
    }

    fn status(error: Option<FailedLoad>) -> StatusSnapshot {
        StatusSnapshot {
            source: "f".into(),
            hash: 1,
            loaded_at: None,
            loads_ok: 1,
            loads_failed: 0,
            error,
            warnings: Vec::new(),
            server: None,
        }
    }

    #[test]
    fn rlconfig_is_what_the_reference_prints() {
        let expected = "\
d.user: unit=MINUTE requests_per_unit=5, shadow_mode: true, quota_mode: false
d.free: unit=UNKNOWN requests_per_unit=0, shadow_mode: false, quota_mode: false
";
        assert_eq!(rlconfig(&set(), &status(None)), expected);
    }

    #[test]
    fn load_errors_precede_the_limits() {
        let failed = FailedLoad { at: Wall::default(), report: "f:1:2: a\nf:2:2: b".into() };
        let text = rlconfig(&set(), &status(Some(failed)));
        let comments: Vec<_> = text.lines().take_while(|line| line.starts_with('#')).collect();
        let refused = "# the load of 1970-01-01T00:00:00Z was refused: ";
        assert_eq!(comments, [format!("{refused}f:1:2: a"), format!("{refused}f:2:2: b")]);
        assert_eq!(text.lines().count(), 4);
    }

    #[test]
    fn xds_trouble_precedes_the_limits() {
        let source = "xds a:1".into();
        let with = |server| StatusSnapshot { source, server: Some(server), ..status(None) };
        let (since, failure) = (Some(Wall::default()), Some("no\nroute".to_owned()));
        let lost = with(ServerState { is_connected: false, since, failure });
        let first = "# xds a:1: not connected since 1970-01-01T00:00:00Z: no\u{fffd}route";
        assert_eq!(rlconfig(&set(), &lost).lines().next(), Some(first));
        let serving = ServerState { is_connected: true, since, failure: None };
        let mut found = StatusSnapshot { server: Some(serving), ..lost };
        let first = "# xds a:1: connected since 1970-01-01T00:00:00Z";
        assert_eq!(rlconfig(&set(), &found).lines().next(), Some(first));
        found.loaded_at = since;
        assert_eq!(rlconfig(&set(), &found), rlconfig(&set(), &status(None)));
    }

    #[test]
    fn filters_select_domain_and_path() {
        let set = set();
        assert_eq!(list(&set, None, None).limits.len(), 2);
        assert_eq!(list(&set, Some("other"), None).limits.len(), 0);
        let cold = list(&set, None, None).limits;
        let cold = cold.iter().map(|limit| limit.cold_start.as_deref());
        assert_eq!(cold.collect::<Vec<_>>(), [Some("fresh"), None]);
        let unavailable = list(&set, None, None).limits;
        let unavailable = unavailable.iter().map(|limit| limit.on_unavailable.as_deref());
        assert_eq!(unavailable.collect::<Vec<_>>(), [Some("local"), None]);
        let one = list(&set, Some("d"), Some("d.free")).limits;
        assert!(one.len() == 1 && one[0].unlimited && one[0].limit.is_none());
    }
}
