//! Validates composed routes, which combine the responses of several services.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use tollgate_core::route::Match;
use tollgate_edge::{
    Composition, Forward, LEGS_MAX, Leg, LegTarget, ResponseTimeout, Service, SplitMode, Sticky,
};
use tollgate_json::Pointer;

use super::Validator;
use super::traffic::{Rollouts, breakers};
use super::upstreams::Services;
use crate::document::KeyPath;
use crate::quantity::HumanDuration;
use crate::raw::{COMPOSE_TIMEOUT, OFF, RawCompose, RawLeg, TRANSFORM_BYTES};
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
        key_path: &KeyPath<'_>,
        route: &str,
        raw: &RawCompose,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<Composition> {
        let timeout = self.duration_in(&key_path.key("timeout"), raw.timeout, COMPOSE_TIMEOUT);
        let errors = match &*raw.errors {
            OFF => None,
            text => self.single_pointer(&key_path.key("errors"), text),
        };
        let bytes = self.size(&key_path.key("body_bytes_max"), raw.body_bytes_max, TRANSFORM_BYTES);
        let body_bytes_max = bytes as u64;
        let section = key_path.key("legs");
        if raw.legs.is_empty() {
            self.report_section(&section, "expected at least one leg to call");
        }
        if !self.check_len(&section, raw.legs.len(), LEGS_MAX) {
            return None;
        }
        let (mut legs, mut names) = (Vec::new(), Vec::new());
        for (index, leg) in raw.legs.iter().enumerate() {
            let key_path = section.index(index);
            self.check_leg_name(&key_path.key("name"), &leg.name);
            if names.iter().any(|targets: &Arc<str>| **targets == *leg.name) {
                let message = "another leg has this name";
                self.issues.push(self.document.issue(&key_path.key("name"), message));
            }
            let context = LegContext { route, names: &names, timeout, services, rollouts };
            legs.extend(matches.and_then(|matches| self.leg(&key_path, leg, matches, context)));
            names.push(leg.name.as_str().into());
        }
        for (index, leg) in legs.iter().enumerate() {
            if Some(&leg.at) == errors.as_ref() {
                let message =
                    "is where the answer lists what is missing: set `at`, or `compose.errors`";
                self.issues.push(self.document.issue(&section.index(index).key("name"), message));
            }
        }
        // A partial list is unusable, and later legs refer to earlier ones by index.
        let is_complete = legs.len() == raw.legs.len();
        is_complete.then(|| Composition { legs: legs.into(), timeout, errors, body_bytes_max })
    }

    fn leg(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawLeg,
        matches: &Match,
        context: LegContext<'_>,
    ) -> Option<Leg> {
        let LegContext { route, names, timeout, services, rollouts } = context;
        let HumanDuration(own) = raw.timeout;
        self.duration(&key_path.key("timeout"), raw.timeout, *COMPOSE_TIMEOUT.end());
        let timeout = if own.is_zero() { timeout } else { own.min(timeout) };
        let target = LegTarget::parse(&raw.path, &matches.path, names);
        let target = target.map_err(|error| {
            self.issues.push(self.document.issue(&key_path.key("path"), error.to_string()));
        });
        target
            .iter()
            .for_each(|target| self.check_identity_vars(&key_path.key("path"), target.identity()));
        let at = if raw.at.is_empty() {
            Pointer::from_names([raw.name.clone()]).ok()
        } else {
            self.single_pointer(&key_path.key("at"), &raw.at)
        };
        let method = self.method(&key_path.key("method"), &raw.method);
        let request_headers = self.header_edits(
            &key_path.key("request_headers"),
            &raw.request_headers,
            Some(&matches.path),
        );
        let response =
            self.body_edits(&key_path.key("response_body"), &raw.response_body, &matches.path);
        let statuses = self.statuses(&key_path.key("response_status"), &raw.response_status);
        let forward = self.leg_forward(key_path, route, raw, timeout, services, rollouts)?;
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

    /// Leg names appear in JSON keys, headers and dotted paths.
    fn check_leg_name(&mut self, key_path: &KeyPath<'_>, name: &str) {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(allowed) {
            let message = format!(
                "expected 1 to 64 letters, digits, `_` and `-`, found \"{}\"",
                excerpt(name)
            );
            self.issues.push(self.document.issue(key_path, message));
        }
    }

    /// Builds a leg's upstream.
    fn leg_forward(
        &mut self,
        key_path: &KeyPath<'_>,
        route: &str,
        raw: &RawLeg,
        timeout: Duration,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<Forward> {
        let host = self.host(&key_path.key("host"), &raw.host);
        let breaker = raw.breaker.as_ref();
        let breaker = breaker.map(|one| self.route_breaker(&key_path.key("breaker"), one));
        let service = self.find_service(&key_path.key("service"), &raw.service, services)?;
        let versions = rollouts.versions(route, Sticky::User);
        let versions = versions
            .filter(|all| all.services().first().is_some_and(|from| Arc::ptr_eq(from, &service)));
        let versions = versions.map(|mut versions| {
            if let SplitMode::Rollout { stable, canary, .. } = &mut versions.mode {
                (*stable, *canary) =
                    (cap_connect_timeout(stable, timeout), cap_connect_timeout(canary, timeout));
            }
            Box::new(versions)
        });
        let service = cap_connect_timeout(&service, timeout);
        let name = format!("{route}/{}", raw.name);
        Some(Forward {
            breakers: breakers(&name, &service, versions.as_deref(), breaker),
            versions,
            host: host.and_then(|host| HeaderValue::from_str(&host).ok()),
            response_timeout: ResponseTimeout::After(timeout),
            ..Forward::new(&service, 0)
        })
    }
}

/// Copies a service with its connect timeout capped at the leg's timeout. Endpoint state stays
/// shared.
fn cap_connect_timeout(service: &Service, timeout: Duration) -> Arc<Service> {
    let mut service = service.clone();
    service.connect_timeout = service.connect_timeout.min(timeout);
    Arc::new(service)
}
