//! The section `rollouts`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::traffic::{Plan, Weight};
use tollgate_edge::{EdgeRollout, Service, SplitMode, Sticky, Versions};

use super::Field;
use super::actions::find_service;
use super::authorization::check_name;
use super::upstreams::Services;
use crate::Rollout;
use crate::raw::lengths::{ROLLOUTS_MAX, STEPS_MAX};
use crate::raw::{RawConfig, RawRollout, RawRoute};
use crate::report::excerpt;

/// Rollouts, and which route takes part in which.
#[derive(Default)]
pub(super) struct Rollouts {
    pub(super) plans: Vec<Rollout>,
    pub(super) edge: Vec<EdgeRollout>,
    /// By the route's id: the rollout, and both versions.
    pub(super) by_route: HashMap<String, (EdgeRollout, Arc<Service>, Arc<Service>)>,
}

pub(super) fn rollouts(root: &Field<'_>, raw: &RawConfig, services: &Services) -> Rollouts {
    let section = root.key("rollouts");
    let mut all = Rollouts::default();
    if !section.check_len(raw.rollouts.len(), ROLLOUTS_MAX) {
        return all;
    }
    let forwards = raw.routes.iter().map(|route| (&*route.id, unsplit_services(route)));
    let forwards = forwards.collect();
    for (name, rollout) in &raw.rollouts {
        let field = section.key(name);
        check_name(&field, name);
        if name.starts_with('-') {
            field.error(format!(
                "rollout name `{}` must not start with `-`, which commands would read as an option",
                excerpt(name)
            ));
        }
        let stable = find_service(&field.key("from"), &rollout.from, services);
        let canary = find_service(&field.key("to"), &rollout.to, services);
        if rollout.from == rollout.to {
            field.key("to").reject(
                format!(
                    "the rollout's `from` and `to` are the same upstream, `{}`",
                    excerpt(&rollout.to)
                ),
                "set `to` to the upstream of the new version",
            );
        }
        let plan = plan(&field, rollout);
        let deadline = rollout_deadline(&field.key("deadline"), rollout);
        let endpoints = canary.as_ref().map_or(&[][..], |canary| &canary.endpoints);
        let edge = EdgeRollout::new(name, &rollout.from, &rollout.to, endpoints);
        all.edge.push(edge.clone());
        all.plans.push(Rollout { edge: edge.clone(), plan, deadline });
        add_rollout_routes(&field, rollout, &forwards, |route| {
            let Some((stable, canary)) = stable.as_ref().zip(canary.as_ref()) else {
                return true;
            };
            let versions = (edge.clone(), Arc::clone(stable), Arc::clone(canary));
            all.by_route.insert(route.to_owned(), versions).is_none()
        });
    }
    all
}

/// Adds the routes of a rollout. `add` returns false if the route is already in one.
fn add_rollout_routes(
    field: &Field<'_>,
    rollout: &RawRollout,
    forwards: &BTreeMap<&str, Vec<&str>>,
    mut add: impl FnMut(&str) -> bool,
) {
    let field = field.key("routes");
    if rollout.routes.is_empty() {
        field.error_if_decoded("a rollout's `routes` must list at least one route ID");
    }
    for (index, route) in rollout.routes.iter().enumerate() {
        let field = field.index(index);
        let is_duplicate = rollout.routes.iter().take(index).any(|other| other == route);
        let id = excerpt(route);
        let message = match forwards.get(route.as_str()) {
            _ if is_duplicate => format!("route `{id}` is listed twice"),
            None => {
                field.unknown(
                    "route",
                    route,
                    forwards.keys().copied(),
                    "use the `id` of an entry in `routes`",
                );
                continue;
            }
            Some(services) if services.contains(&&*rollout.from) => {
                if add(route) {
                    continue;
                }
                format!("route `{id}` is already part of another rollout")
            }
            Some(_) => format!(
                "route `{id}` must name the rollout's `from` upstream, `{}`, in \
                 `upstream.service` or in one of its `compose.requests`",
                excerpt(&rollout.from)
            ),
        };
        field.error(message);
    }
}

fn rollout_deadline(field: &Field<'_>, raw: &RawRollout) -> Option<Duration> {
    let deadline = field.duration(raw.deadline?);
    if deadline <= raw.interval.unchecked.0 {
        let message = format!(
            "`deadline` is not longer than `interval` ({}), so the rollout rolls back after a \
             single inconclusive interval",
            raw.interval.unchecked
        );
        field.warn(message, "set `deadline` to several times `interval`");
    }
    Some(deadline)
}

fn plan(field: &Field<'_>, raw: &RawRollout) -> Plan {
    let steps = field.key("steps");
    let mut weights = Vec::new();
    if steps.check_len(raw.steps.len(), STEPS_MAX) {
        for (index, percent) in raw.steps.iter().enumerate() {
            let weight = Weight::from_percent(*percent);
            let rises =
                weight.is_some_and(|weight| weights.last().is_none_or(|last| *last < weight));
            if weight.is_none() {
                steps.index(index).error(format!(
                    "a rollout step must be a percentage from 0 to 100 with at most two decimals, \
                     found {percent}"
                ));
            } else if !rises {
                steps.index(index).error(format!(
                    "a rollout step must be greater than the previous step, found {percent}"
                ));
            }
            weights.extend(weight);
        }
        if weights.last() != Some(&Weight::ALL) && weights.len() == raw.steps.len() {
            steps.error_if_decoded("the last of a rollout's `steps` must be 100");
        }
    }
    let requests = field.key("min_requests").integer(raw.min_requests);
    Plan {
        steps: weights,
        interval: field.key("interval").duration(raw.interval),
        requests_min: requests as u64,
        is_dry_run: raw.dry_run,
    }
}

impl Rollouts {
    /// The versions among which a route's requests are divided, if it takes part in a rollout.
    pub(super) fn versions(&self, route: &str, sticky: Sticky) -> Option<Versions> {
        let (rollout, stable, canary) = self.by_route.get(route)?;
        let (rollout, stable) = (rollout.clone(), Arc::clone(stable));
        let name = Arc::clone(&rollout.name);
        let division = SplitMode::Rollout { rollout, stable, canary: Arc::clone(canary) };
        Some(Versions { name, sticky, mode: division })
    }
}

/// Services that get all requests of a route, or of one of its legs.
fn unsplit_services(route: &RawRoute) -> Vec<&str> {
    let forward = route.upstream.iter().filter(|forward| forward.split.is_empty());
    let legs = route.compose.iter().flat_map(|compose| &compose.requests);
    forward.map(|forward| &*forward.service).chain(legs.map(|leg| &*leg.service)).collect()
}
