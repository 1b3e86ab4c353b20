//! Answers that are put together from those of several services.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use tollgate_core::route::Match;
use tollgate_edge::{
    AnswerTimeout, Composition, Division, Forward, LEGS_MAX, Leg, LegTarget, Service, Sticky,
};
use tollgate_json::Pointer;

use super::Validator;
use super::traffic::{Rollouts, breakers};
use super::upstreams::Services;
use crate::document::Trail;
use crate::quantity::Length;
use crate::raw::{CHANGED_BYTES, COMPOSE_TIMEOUT, OFF, RawCompose, RawLeg};
use crate::report::excerpt;

const NAME_BYTES_MAX: usize = 64;

/// What a leg takes from its route and from the rest of the file.
#[derive(Clone, Copy)]
struct LegContext<'a> {
    route: &'a str,
    /// The legs before it, whose responses it may refer to.
    names: &'a [Arc<str>],
    timeout: Duration,
    services: &'a Services,
    rollouts: &'a Rollouts,
}

impl Validator<'_> {
    pub(super) fn compose(
        &mut self,
        trail: &Trail<'_>,
        route: &str,
        raw: &RawCompose,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<Composition> {
        let timeout = self.between(&trail.key("timeout"), raw.timeout, COMPOSE_TIMEOUT);
        let errors = match &*raw.errors {
            OFF => None,
            text => self.place(&trail.key("errors"), text),
        };
        let bytes = self.size(&trail.key("body_bytes_max"), raw.body_bytes_max, CHANGED_BYTES);
        let body_bytes_max = bytes as u64;
        let section = trail.key("legs");
        if raw.legs.is_empty() {
            self.refuse_whole(&section, "expected at least one leg to call");
        }
        if !self.is_listed(&section, raw.legs.len(), LEGS_MAX) {
            return None;
        }
        let (mut legs, mut names) = (Vec::new(), Vec::new());
        for (index, leg) in raw.legs.iter().enumerate() {
            let trail = section.index(index);
            self.is_name_of_leg(&trail.key("name"), &leg.name);
            if names.iter().any(|known: &Arc<str>| **known == *leg.name) {
                let message = "another leg has this name";
                self.issues.push(self.document.issue(&trail.key("name"), message));
            }
            let context = LegContext { route, names: &names, timeout, services, rollouts };
            legs.extend(matches.and_then(|matches| self.leg(&trail, leg, matches, context)));
            names.push(leg.name.as_str().into());
        }
        for (index, leg) in legs.iter().enumerate() {
            if Some(&leg.at) == errors.as_ref() {
                let message =
                    "is where the answer lists what is missing: set `at`, or `compose.errors`";
                self.issues.push(self.document.issue(&section.index(index).key("name"), message));
            }
        }
        // A part of them is no answer, and later ones count those before them.
        let is_whole = legs.len() == raw.legs.len();
        is_whole.then(|| Composition { legs: legs.into(), timeout, errors, body_bytes_max })
    }

    fn leg(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawLeg,
        matches: &Match,
        context: LegContext<'_>,
    ) -> Option<Leg> {
        let LegContext { route, names, timeout, services, rollouts } = context;
        let Length(own) = raw.timeout;
        self.length(&trail.key("timeout"), raw.timeout, *COMPOSE_TIMEOUT.end());
        let timeout = if own.is_zero() { timeout } else { own.min(timeout) };
        let target = LegTarget::parse(&raw.path, &matches.path, names);
        let target = target.map_err(|wrong| {
            self.issues.push(self.document.issue(&trail.key("path"), wrong.to_string()));
        });
        target.iter().for_each(|target| self.is_of_identity(&trail.key("path"), target.identity()));
        let at = if raw.at.is_empty() {
            Pointer::of([raw.name.clone()]).ok()
        } else {
            self.place(&trail.key("at"), &raw.at)
        };
        let method = self.method(&trail.key("method"), &raw.method);
        let request_headers =
            self.edits(&trail.key("request_headers"), &raw.request_headers, Some(&matches.path));
        let response =
            self.body_edits(&trail.key("response_body"), &raw.response_body, &matches.path);
        let statuses = self.statuses(&trail.key("response_status"), &raw.response_status);
        let forward = self.leg_forward(trail, route, raw, timeout, services, rollouts)?;
        Some(Leg {
            name: raw.name.as_str().into(),
            forward,
            method: method.unwrap_or_default(),
            target: target.ok()?,
            is_required: raw.required,
            default: raw.default.to_string().into(),
            at: at?,
            timeout,
            request_headers,
            response,
            statuses,
        })
    }

    /// Names stand in members of JSON, in headers and between dots.
    fn is_name_of_leg(&mut self, trail: &Trail<'_>, name: &str) {
        let may = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(may) {
            let message = format!(
                "expected 1 to 64 letters, digits, `_` and `-`, found \"{}\"",
                excerpt(name)
            );
            self.issues.push(self.document.issue(trail, message));
        }
    }

    /// Who answers a leg.
    fn leg_forward(
        &mut self,
        trail: &Trail<'_>,
        route: &str,
        raw: &RawLeg,
        timeout: Duration,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<Forward> {
        let host = self.host(&trail.key("host"), &raw.host);
        let breaker = raw.breaker.as_ref();
        let breaker = breaker.map(|one| self.route_breaker(&trail.key("breaker"), one));
        let service = self.service_of(&trail.key("service"), &raw.service, services)?;
        let versions = rollouts.versions(route, Sticky::User);
        let versions = versions
            .filter(|all| all.services().first().is_some_and(|from| Arc::ptr_eq(from, &service)));
        let versions = versions.map(|mut versions| {
            if let Division::Rollout { stable, canary, .. } = &mut versions.division {
                (*stable, *canary) = (within(stable, timeout), within(canary, timeout));
            }
            Box::new(versions)
        });
        let service = within(&service, timeout);
        let name = format!("{route}/{}", raw.name);
        Some(Forward {
            breakers: breakers(&name, &service, versions.as_deref(), breaker),
            versions,
            host: host.and_then(|host| HeaderValue::from_str(&host).ok()),
            answer_timeout: AnswerTimeout::Within(timeout),
            ..Forward::to(&service, 0)
        })
    }
}

/// A service whose servers have no longer for a connection than a leg has for all. What is known of them is the same
/// everywhere.
fn within(service: &Service, timeout: Duration) -> Arc<Service> {
    let mut service = service.clone();
    service.connect_max = service.connect_max.min(timeout);
    Arc::new(service)
}
