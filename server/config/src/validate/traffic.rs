//! Breakers, splits, fallbacks, and the section `rollouts`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::traffic::{Ejection, ErrorRate, HalfOpen, Outliers, Plan, Weight};
use tollgate_edge::{Division, EdgeRollout, Fallback, RouteBreaker, Service, Sticky, Versions};

use super::upstreams::Services;
use super::{Validator, is_header_name};
use crate::Rollout;
use crate::document::Trail;
use crate::raw::{
    FAILURES, INTERVAL, OPEN_MAX, REQUESTS_MIN, ROLLOUTS_MAX, RawBreaker, RawConfig, RawFallback,
    RawForward, RawOutliers, RawRollout, RawRoute, STEPS_MAX, VERSIONS_MAX, WEIGHTS, WINDOW,
};
use crate::report::excerpt;

/// What versions of a split are mixed with: the same for all routes, so that a client meets one version on each.
const SPLIT: &str = "split";

/// How a route's breaker waits for the result of a probe whose answer may take as long as it likes.
const LEASE: Duration = Duration::from_secs(60);

/// Rollouts, and which route takes part in which.
#[derive(Default)]
pub(super) struct Rollouts {
    pub(super) plans: Vec<Rollout>,
    pub(super) edge: Vec<EdgeRollout>,
    /// By the route's id: the rollout, and both versions.
    pub(super) of_route: HashMap<String, (EdgeRollout, Arc<Service>, Arc<Service>)>,
}

impl Validator<'_> {
    /// A circuit breaker. A probe without a result has failed after `lease`.
    pub(super) fn breaker(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawBreaker,
        lease: Duration,
    ) -> Ejection {
        let failures = self.whole(&trail.key("failures"), raw.failures, FAILURES);
        let percent = self.percent(&trail.key("error_percent"), raw.error_percent);
        let requests = self.whole(&trail.key("requests_min"), raw.requests_min, REQUESTS_MIN);
        let window = self.between(&trail.key("window"), raw.window, WINDOW);
        let open = self.between(&trail.key("open"), raw.open, OPEN_MAX);
        let open_max = self.between(&trail.key("open_max"), raw.open_max, OPEN_MAX);
        if raw.failures == 0 && percent == 0.0 {
            self.refuse_whole(trail, "never opens: set `failures` or `error_percent`");
        }
        if open > open_max {
            let message =
                format!("is longer than `open_max`, which is {open_max:?}, and 5m if not set");
            self.issues.push(self.document.issue(&trail.key("open"), message));
        }
        let rate = ErrorRate {
            percent,
            requests_min: u32::try_from(requests).unwrap_or(u32::MAX),
            window,
        };
        Ejection {
            failures: u32::try_from(failures).unwrap_or(u32::MAX),
            rate: (percent > 0.0).then_some(rate),
            open,
            open_max,
            half_open: HalfOpen::OneProbe { lease },
        }
    }

    /// The breaker of a route.
    pub(super) fn route_breaker(&mut self, trail: &Trail<'_>, raw: &RawBreaker) -> Ejection {
        self.breaker(trail, raw, LEASE)
    }

    pub(super) fn outliers(&mut self, trail: &Trail<'_>, raw: &RawOutliers) -> Outliers {
        let requests = self.whole(&trail.key("requests_min"), raw.requests_min, REQUESTS_MIN);
        Outliers {
            interval: self.between(&trail.key("interval"), raw.interval, WINDOW),
            requests_min: requests as u64,
            ejected_percent_max: self
                .percent(&trail.key("ejected_percent_max"), raw.ejected_percent_max),
        }
    }

    fn percent(&mut self, trail: &Trail<'_>, percent: f64) -> f64 {
        if !(0.0..=100.0).contains(&percent) {
            let message = format!("expected 0 to 100, found {percent}");
            self.issues.push(self.document.issue(trail, message));
        }
        percent
    }

    pub(super) fn fallback(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawFallback,
        only: &str,
        services: &Services,
    ) -> Option<Fallback> {
        match (&*raw.service, &raw.answer) {
            ("", Some(answer)) => Some(Fallback::Reply(self.reply(&trail.key("answer"), answer))),
            (name, None) if name == only && !name.is_empty() => {
                let message =
                    "is the service that the route has already: it would fail the same way";
                self.issues.push(self.document.issue(&trail.key("service"), message));
                None
            }
            (name, None) if !name.is_empty() => {
                let service = self.service_of(&trail.key("service"), name, services);
                service.map(Fallback::Service)
            }
            _ => {
                self.refuse_whole(trail, "expected either `service` or `answer`");
                None
            }
        }
    }

    /// The versions of a route's service, if there are several, and the one that counts where there is one.
    pub(super) fn versions(
        &mut self,
        trail: &Trail<'_>,
        route: &str,
        raw: &RawForward,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<(Arc<Service>, Option<Versions>)> {
        let sticky = self.sticky(&trail.key("sticky"), &raw.sticky);
        if raw.split.is_empty() {
            if raw.service.is_empty() && !self.document.is_told(&trail.key("split")) {
                self.refuse_whole(trail, "expected `service`, or several in `split`");
                return None;
            }
            let service = self.service_of(&trail.key("service"), &raw.service, services)?;
            return Some((service, rollouts.versions(route, sticky)));
        }
        if !raw.service.is_empty() {
            let message = "has either `service` or `split`, not both";
            self.issues.push(self.document.issue(&trail.key("service"), message));
        }
        let section = trail.key("split");
        if !self.is_listed(&section, raw.split.len(), VERSIONS_MAX) {
            return None;
        }
        let mut division: Vec<(Arc<Service>, u32)> = Vec::new();
        for (index, version) in raw.split.iter().enumerate() {
            let trail = section.index(index);
            let weight = self.whole(&trail.key("weight"), version.weight, WEIGHTS);
            let service = self.service_of(&trail.key("service"), &version.service, services);
            let Some(service) = service else { continue };
            if division.iter().any(|(known, _)| known.name == service.name) {
                let message = "this service is listed twice";
                self.issues.push(self.document.issue(&trail.key("service"), message));
            }
            division.push((service, u32::try_from(weight).unwrap_or(u32::MAX)));
        }
        if raw.split.iter().all(|version| version.weight == 0) {
            self.refuse_whole(&section, "all weights are 0: no service would get a request");
        }
        let (service, _) = division.first()?;
        let versions = Versions {
            name: SPLIT.into(),
            sticky,
            division: Division::Split(division.clone().into()),
        };
        Some((Arc::clone(service), Some(versions)))
    }

    fn sticky(&mut self, trail: &Trail<'_>, text: &str) -> Sticky {
        let named = text.split_once(':').filter(|(_, name)| !name.is_empty());
        match (text, named) {
            ("user", _) => Sticky::User,
            ("client", _) => Sticky::Client,
            ("address", _) => Sticky::Address,
            ("none", _) => Sticky::Nothing,
            (_, Some(("header", name))) if is_header_name(name) => {
                Sticky::Header(name.to_ascii_lowercase().into())
            }
            (_, Some(("cookie", name))) if is_header_name(name) => Sticky::Cookie(name.into()),
            _ => {
                let message = format!(
                    "expected `user`, `client`, `header:NAME`, `cookie:NAME`, `address` or `none`, \
                     found \"{}\"",
                    excerpt(text)
                );
                self.issues.push(self.document.issue(trail, message));
                Sticky::default()
            }
        }
    }

    /// The section `rollouts`.
    pub(super) fn rollouts(&mut self, raw: &RawConfig, services: &Services) -> Rollouts {
        let section = Trail::Root.key("rollouts");
        let mut all = Rollouts::default();
        if !self.is_listed(&section, raw.rollouts.len(), ROLLOUTS_MAX) {
            return all;
        }
        let forwards = raw.routes.iter().map(|route| (&*route.id, services_alone(route)));
        let forwards = forwards.collect();
        for (name, rollout) in &raw.rollouts {
            let trail = section.key(name);
            self.is_a_name(&trail, name);
            if name.starts_with('-') {
                let message = "begins with `-`, which commands take for an option";
                self.issues.push(self.document.issue(&trail, message));
            }
            let stable = self.service_of(&trail.key("from"), &rollout.from, services);
            let canary = self.service_of(&trail.key("to"), &rollout.to, services);
            if rollout.from == rollout.to {
                let message = "is the service that answers now: nothing would change";
                self.issues.push(self.document.issue(&trail.key("to"), message));
            }
            let plan = self.plan(&trail, rollout);
            let edge = EdgeRollout::new(name, &rollout.from, &rollout.to);
            all.edge.push(edge.clone());
            let (from, to) = (rollout.from.as_str().into(), rollout.to.as_str().into());
            all.plans.push(Rollout { name: name.as_str().into(), plan, from, to });
            self.take_part(&trail, rollout, &forwards, |route| {
                let Some((stable, canary)) = stable.as_ref().zip(canary.as_ref()) else {
                    return true;
                };
                let versions = (edge.clone(), Arc::clone(stable), Arc::clone(canary));
                all.of_route.insert(route.to_owned(), versions).is_none()
            });
        }
        all
    }

    /// Adds the routes of a rollout. `add` says whether a route has been in none until now.
    fn take_part(
        &mut self,
        trail: &Trail<'_>,
        rollout: &RawRollout,
        forwards: &BTreeMap<&str, Vec<&str>>,
        mut add: impl FnMut(&str) -> bool,
    ) {
        let trail = trail.key("routes");
        if rollout.routes.is_empty() {
            self.refuse_whole(
                &trail,
                "expected one at least: nothing else is sent to the new version",
            );
        }
        for (index, route) in rollout.routes.iter().enumerate() {
            let trail = trail.index(index);
            let is_double = rollout.routes.iter().take(index).any(|other| other == route);
            let message = match forwards.get(route.as_str()) {
                _ if is_double => "is listed twice".to_owned(),
                None => {
                    let message = format!("there is no route `{}`", excerpt(route));
                    let issue = self.document.issue(&trail, message);
                    self.issues.push(issue.with_nearest(route, forwards.keys().copied()));
                    continue;
                }
                Some(services) if services.contains(&&*rollout.from) => {
                    if add(route) {
                        continue;
                    }
                    "takes part in another rollout".to_owned()
                }
                Some(_) => format!(
                    "does not have `upstream: {{service: {}}}`, nor a leg with this service",
                    rollout.from
                ),
            };
            self.issues.push(self.document.issue(&trail, message));
        }
    }

    fn plan(&mut self, trail: &Trail<'_>, raw: &RawRollout) -> Plan {
        let steps = trail.key("steps");
        let mut weights = Vec::new();
        if self.is_listed(&steps, raw.steps.len(), STEPS_MAX) {
            for (index, percent) in raw.steps.iter().enumerate() {
                let weight = Weight::from_percent(*percent);
                let rises =
                    weight.is_some_and(|weight| weights.last().is_none_or(|last| *last < weight));
                if !rises {
                    let message = format!(
                        "expected 0 to 100 with two decimals at most, and more than the step before, \
                         found {percent}"
                    );
                    self.issues.push(self.document.issue(&steps.index(index), message));
                }
                weights.extend(weight);
            }
            if weights.last() != Some(&Weight::ALL) && weights.len() == raw.steps.len() {
                self.refuse_whole(&steps, "expected 100 as the last step");
            }
        }
        let requests = self.whole(&trail.key("requests_min"), raw.requests_min, REQUESTS_MIN);
        Plan {
            steps: weights,
            interval: self.between(&trail.key("interval"), raw.interval, INTERVAL),
            requests_min: requests as u64,
            is_dry_run: raw.dry_run,
        }
    }
}

impl Rollouts {
    /// The versions among which a route's requests are divided, if it takes part in a rollout.
    pub(super) fn versions(&self, route: &str, sticky: Sticky) -> Option<Versions> {
        let (rollout, stable, canary) = self.of_route.get(route)?;
        let (rollout, stable) = (rollout.clone(), Arc::clone(stable));
        let name = Arc::clone(&rollout.name);
        let division = Division::Rollout { rollout, stable, canary: Arc::clone(canary) };
        Some(Versions { name, sticky, division })
    }
}

/// The breakers of a route, or of a leg: one for each service that may answer.
pub(super) fn breakers(
    route: &str,
    service: &Arc<Service>,
    versions: Option<&Versions>,
    rules: Option<Ejection>,
) -> Box<[RouteBreaker]> {
    let Some(rules) = rules else { return Box::default() };
    let all = versions.map_or_else(|| vec![service], Versions::services);
    let of = |service: &Arc<Service>| {
        RouteBreaker::new(route.into(), Arc::clone(&service.name), rules.clone())
    };
    all.into_iter().map(of).collect()
}

/// Services that get all requests of a route, or of one of its legs.
fn services_alone(route: &RawRoute) -> Vec<&str> {
    let forward = route.upstream.iter().filter(|forward| forward.split.is_empty());
    let legs = route.compose.iter().flat_map(|compose| &compose.legs);
    forward.map(|forward| &*forward.service).chain(legs.map(|leg| &*leg.service)).collect()
}
