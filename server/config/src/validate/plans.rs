//! Validates the keys that only durable counters can have: `rollover`, `thresholds` and `max_values`.

use tollgate_core::limit::{Portion, Quota, Thresholds};

use super::Field;
use crate::raw::lengths::THRESHOLDS_MAX;
use crate::raw::{RawLimit, RawMode, RawOnUnavailable};

/// The quota with these settings, and the limit's own thresholds.
pub(super) fn validate(
    field: &Field<'_>,
    raw: &RawLimit,
    quota: Quota,
) -> (Quota, Option<Thresholds>) {
    let keys = [
        ("rollover", raw.rollover.is_some()),
        ("thresholds", !raw.thresholds.is_empty()),
        ("max_values", raw.max_values.is_some()),
    ];
    for (key, _) in keys.into_iter().filter(|(_, is_set)| *is_set) {
        require_durable(&field.key(key), raw, &quota);
    }
    if !quota.is_durable() {
        return (quota, None);
    }
    if raw.rollover.is_some() && quota.window.is_endless() {
        let message = "credits have no window to roll over from";
        field.key("rollover").reject(message, "remove `rollover`, or set `window: month`");
    }
    let values_max = raw.max_values.map_or(0, |max| field.key("max_values").in_range(max.into()));
    if values_max > 0 && raw.by.len() != 2 {
        let message = format!("`max_values` requires two keys in `by`, found {}", raw.by.len());
        field.key("max_values").reject(
            message,
            "count by the client and one value, as in `by: [client, \"body:/model\"]`",
        );
    }
    let (rollover, values_max) = (raw.rollover.map(|it| it.0), values_max as u16);
    (Quota { rollover, values_max, ..quota }, thresholds(&field.key("thresholds"), raw, &quota))
}

fn require_durable(field: &Field<'_>, raw: &RawLimit, quota: &Quota) {
    let key = field.name();
    if !quota.is_long_term() {
        let credits = if key == "rollover" { "" } else { ", credits" };
        let message = format!("`{key}` requires a calendar window{credits} or `metered: true`");
        field.reject(message, format!("set `window: month`, or remove `{key}`"));
    } else if !quota.is_durable() {
        let message =
            format!("`{key}` requires durable counters, but clients choose a value of `by`");
        field.reject(
            message,
            "list `client`, `user`, `key` or a claim first, and set `max_values` for a second key",
        );
    } else if key == "thresholds" {
        // They only report.
    } else if raw.mode.is_some_and(|mode| mode != RawMode::Exact) {
        field.reject(format!("`{key}` requires `mode: exact`"), "remove `mode`");
    } else if raw.on_unavailable == Some(RawOnUnavailable::Local) {
        let message = format!("`{key}` and `on_unavailable: local` cannot be used together");
        field.reject(message, "use `error`, `deny` or `allow`");
    }
}

fn thresholds(field: &Field<'_>, raw: &RawLimit, quota: &Quota) -> Option<Thresholds> {
    if raw.thresholds.is_empty() || !field.check_len(raw.thresholds.len(), THRESHOLDS_MAX) {
        return None;
    }
    if !quota.notifies {
        let help = "add a webhook with the event `quota.threshold_reached`";
        field.warn("`thresholds` has no effect without a webhook", help);
    }
    let mut all = Vec::new();
    for (field, threshold) in field.items(&raw.thresholds) {
        if threshold.0.percent() > Some(100) {
            field.error(format!("a threshold can be at most 100%, found {}", threshold.0));
        } else if all.contains(&threshold.0) {
            field.error(format!("threshold {} is listed twice", threshold.0));
        }
        all.push(threshold.0);
    }
    // Every counter reports the whole quota.
    all.retain(|threshold| *threshold != Portion::ALL);
    Thresholds::new(&all)
}

#[cfg(test)]
#[path = "plans_tests.rs"]
mod tests;
