//! Validates `else`, which pairs a route's limit with one that takes its excess.

use tollgate_auth::RouteLimit;

use super::Field;
use crate::raw::{RawConfig, RawLimit, RawMode, RawOnUnavailable};

/// Reports at `field` why two limits cannot share a cost. Both have their route's sources.
pub(super) fn validate(
    field: &Field<'_>,
    config: &RawConfig,
    first: &RouteLimit,
    second: &RouteLimit,
) {
    let (one, other) = (&first.name, &second.name);
    let Some((first_raw, second_raw)) = config.limits.get(&**one).zip(config.limits.get(&**other))
    else {
        return;
    };
    if first_raw.by.is_empty() {
        let message = format!("`else` requires a `by`, but limit `{one}` has none");
        field.reject(message, "count both limits by the same keys, such as `by: [client]`");
    } else if first_raw.by != second_raw.by {
        let message = format!("limit `{other}` must have the same `by` as `{one}`");
        field.reject(message, format!("give both `by: [{}]`", first_raw.by.join(", ")));
    } else if first.by != second.by {
        let message = format!("limits `{one}` and `{other}` count the same value differently");
        field.reject(
            message,
            "give both the same `exact_values`, and the same `values` on all routes",
        );
    }
    for (name, setting) in [(one, conflict(first_raw)), (other, conflict(second_raw))] {
        if let Some(setting) = setting {
            let message = format!("limit `{name}` has `{setting}`, so it cannot share a cost");
            field.reject(message, format!("remove `{setting}` from the limit"));
        }
    }
    let own_conditions = [
        ("when", !second_raw.when.is_empty() && second_raw.when != first_raw.when),
        ("exempt", !second_raw.exempt.is_empty() && second_raw.exempt != first_raw.exempt),
        (
            "on_missing",
            second_raw.on_missing.is_some() && second_raw.on_missing != first_raw.on_missing,
        ),
    ];
    for (key, _) in own_conditions.into_iter().filter(|(_, is_set)| *is_set) {
        field.reject(
            format!(
                "limit `{other}` applies whenever `{one}` does, so it cannot have its own `{key}`"
            ),
            format!(
                "remove `{key}`; to deny some clients the excess, give their tier a quota of 0"
            ),
        );
    }
}

/// A setting under which a limit could not tell exactly what it has left.
fn conflict(limit: &RawLimit) -> Option<&'static str> {
    let settings = [
        ("concurrent", limit.concurrent.is_some()),
        ("wait", limit.wait.is_some()),
        ("penalty", limit.penalty.is_some()),
        ("shadow", limit.shadow),
        ("mode", limit.mode.is_some_and(|mode| mode != RawMode::Exact)),
        ("on_unavailable: local", limit.on_unavailable == Some(RawOnUnavailable::Local)),
    ];
    settings.into_iter().find(|(_, is_set)| *is_set).map(|(setting, _)| setting)
}
