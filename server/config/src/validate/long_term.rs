//! Validates what calendar windows, credits and metering add to a named limit.

use std::sync::Arc;

use tollgate_auth::LimitAttribute;
use tollgate_core::limit::{Algorithm, Alignment, Calendar, Quota, Storage, Unit};

use super::{Field, Inputs, storage};
use crate::calendar::ZonedCalendar;
use crate::raw::{
    RawColdStart, RawConfig, RawLimit, RawMode, RawOnUnavailable, RawRouteUnavailable,
};
use crate::report::excerpt;
use crate::suggest::did_you_mean;
use crate::webhook::WebhookEvent;

/// The quota with its storage, and its calendar.
pub(super) fn validate(
    field: &Field<'_>,
    name: &str,
    config: &RawConfig,
    quota: Quota,
    inputs: &mut Inputs,
) -> (Quota, Option<Arc<dyn Calendar>>) {
    let Some(raw) = config.limits.get(name) else { return (quota, None) };
    let calendar = calendar(field, raw, &quota);
    if quota.window.alignment() == Alignment::Epoch && !raw.metered {
        return (quota, None);
    }
    let quota = Quota { is_metered: raw.metered, ..quota };
    refuse_conflicts(field, raw, &quota);
    if quota.is_billed() {
        refuse_inexact(field, name, config, raw);
    }
    if let Some(key) = chosen_key(name, config, raw) {
        let cause = format!("clients choose the value of `{}`", excerpt(key));
        let help =
            "count by `client`, `user`, `key` or a claim; for one more key, set `max_values`";
        if raw.metered {
            field.key("by").reject(
                format!("{cause}, so the limit cannot keep the history that `metered` asks for"),
                format!("{help}; or remove `metered`"),
            );
        } else if quota.is_billed() || key != "ip" {
            // Nobody expects an address to have an account.
            field.key("by").warn(format!("{cause}, so the limit's counters can be evicted"), help);
        }
        return (quota, calendar);
    }
    require_storage(field, config, inputs);
    let mut events = config.webhooks.values().flat_map(|webhook| webhook.events());
    let notifies = events.any(|event| *event != WebhookEvent::RolloutEnded);
    (Quota { storage: Storage::Durable, notifies, ..quota }, calendar)
}

fn calendar(field: &Field<'_>, raw: &RawLimit, quota: &Quota) -> Option<Arc<dyn Calendar>> {
    let window = quota.window;
    if raw.week_start.is_some() && (window.name().is_none() || window.unit() != Unit::Week) {
        let help = "set `window: week`, or remove `week_start`";
        field.key("week_start").reject("`week_start` requires `window: week`", help);
    }
    if window.alignment() == Alignment::Epoch || window.is_endless() && !raw.metered {
        if !raw.time_zone.is_empty() {
            field.key("time_zone").reject(
                "`time_zone` requires a calendar window",
                "set `window` to `day`, `week`, `month` or `year`, or remove `time_zone`",
            );
        }
        return None;
    }
    let zone = if raw.time_zone.is_empty() { "UTC" } else { &raw.time_zone };
    let calendar = ZonedCalendar::new(window.unit(), zone, raw.week_start.map_or(0, |it| it as u8));
    if calendar.is_none() {
        let names = ZonedCalendar::zone_names();
        // An abbreviation such as `PST` is one letter away from another zone's.
        let help = did_you_mean(zone, names.iter().map(String::as_str)).filter(|_| zone.len() > 4);
        let help =
            help.as_deref().unwrap_or("write an IANA name, such as `Europe/Berlin` or `UTC`");
        field.key("time_zone").reject(format!("unknown time zone `{}`", excerpt(zone)), help);
    }
    Some(Arc::new(calendar?))
}

fn refuse_conflicts(field: &Field<'_>, raw: &RawLimit, quota: &Quota) {
    let cause = quota.window.name().map_or("metered".to_owned(), |name| format!("window: {name}"));
    if quota.algorithm != Algorithm::FixedWindow {
        let at = if raw.algorithm.is_some() { "algorithm" } else { "metered" };
        field.key(at).reject(
            format!("`{cause}` requires `algorithm: fixed_window`"),
            "write the limit with `limit` and `window`; for a rate as well, add a second limit",
        );
    }
    if !quota.window.nanos().is_multiple_of(tollgate_core::time::NANOS_PER_SECOND) {
        field.key("window").error("a metered limit's window must be a whole number of seconds");
    }
    let exhausted = raw.initial_state == Some(RawColdStart::Exhausted);
    for (key, is_set) in [("penalty", raw.penalty.is_some()), ("initial_state", exhausted)] {
        if is_set {
            let message = format!("`{cause}` and `{key}` cannot be used together");
            field.key(key).reject(message, format!("remove `{key}`"));
        }
    }
}

/// Refuses the settings under which hits pass uncounted, or unused hits count.
fn refuse_inexact(field: &Field<'_>, name: &str, config: &RawConfig, raw: &RawLimit) {
    let kind = if raw.metered { "a metered limit" } else { "a credit limit" };
    if raw.mode.is_some_and(|mode| mode != RawMode::Exact) {
        let message = format!("{kind} cannot be leased, because lost leases count as used");
        field.key("mode").reject(message, "remove `mode`");
    }
    if matches!(raw.on_unavailable, Some(RawOnUnavailable::Allow | RawOnUnavailable::Local)) {
        let message = format!("{kind} cannot allow hits that it does not count");
        field.key("on_unavailable").reject(message, "use `error` or `deny`");
    }
    for (route_field, route) in field.section("routes").items(&config.routes) {
        let is_used = route.limits.iter().any(|entry| entry.names().any(|it| it == name));
        if is_used && route.on_unavailable == RawRouteUnavailable::Allow {
            route_field.key("on_unavailable").reject(
                format!("`{name}` is {kind}, so its route cannot allow requests uncounted"),
                "remove the route's `on_unavailable`",
            );
        }
    }
}

/// A key of which a stranger can send any number of values; `ip` only if there is no other.
fn chosen_key<'a>(name: &str, config: &'a RawConfig, raw: &'a RawLimit) -> Option<&'a str> {
    let is_chosen = |source: &str| match LimitAttribute::from_key(source) {
        Some(attribute) => attribute.is_pre_auth(),
        None => source == "path" || source.contains(':') && !source.starts_with("claim:"),
    };
    let entries = config.routes.iter().flat_map(|route| &route.limits);
    let supplied = entries.filter(|it| it.names().any(|it| it == name)).flat_map(|it| &it.values);
    let bounded = raw.by.get(1).filter(|_| raw.max_values.is_some());
    let sources = raw.by.iter().map(|key| (key, key)).chain(supplied);
    let sources = sources.filter(|(key, _)| Some(*key) != bounded).map(|(_, source)| source);
    sources.map(String::as_str).filter(|source| is_chosen(source)).min_by_key(|it| *it == "ip")
}

fn require_storage(field: &Field<'_>, config: &RawConfig, inputs: &mut Inputs) {
    let Some(help) = storage::remedy_for_memory(config) else { return };
    let message = format!("a restart would erase the counters of limit `{}`", field.name());
    if config.is_for_other_processes() {
        let message = format!("a node cannot use this file: {message}");
        let help = format!("ignore this if only edges and agents read the file; or else {help}");
        inputs.require(crate::Component::Node, field.issue(message).with_help(help));
    } else {
        field.reject(message, help);
    }
}

#[cfg(test)]
#[path = "long_term_tests.rs"]
mod tests;
