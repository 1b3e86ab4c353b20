//! What the edge does on a route: `upstream`, `redirect`, `answer`, headers, browsers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{HeaderName, HeaderValue, StatusCode};
use time::Date;
use time::macros::format_description;
use tollgate_core::route::{HostPattern, Match, PathPattern};
use tollgate_edge::{
    Action, AnswerTimeout, Cors, Edits, Forward, Origin, Redirect, Reply, Route, Service, Target,
    Template,
};

use super::Validator;
use super::traffic::{Rollouts, breakers};
use super::upstreams::Services;
use crate::document::Trail;
use crate::quantity::Timeout;
use crate::raw::{
    BODY_BYTES, REDIRECTS, REMEMBERED_MAX, RawCors, RawDeprecated, RawEdits, RawForward,
    RawRedirect, RawReply, RawRoute, RawRouteUnavailable, STATUSES, TIMEOUT_MAX,
};
use crate::report::excerpt;
use crate::route_hash::route_hash;

impl Validator<'_> {
    /// What the edge does on a route. Where it is not known what the route matches, nothing is said of what
    /// its templates take from there.
    pub(super) fn route(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawRoute,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Route {
        let (upstream, compose) = (raw.upstream.is_some(), raw.compose.is_some());
        let is_set = [upstream, compose, raw.redirect.is_some(), raw.answer.is_some()];
        if is_set.iter().filter(|is_set| **is_set).count() > 1 {
            let message = "has one of `upstream`, `compose`, `redirect` and `answer`, not several";
            self.issues.push(self.document.issue(trail, message));
        }
        let action = if let Some(upstream) = &raw.upstream {
            let forward = self.forward(
                &trail.key("upstream"),
                &raw.id,
                upstream,
                matches,
                services,
                rollouts,
            );
            let changed = forward.map(|forward| self.changed(trail, raw, matches, forward));
            changed.map_or(Action::None, Action::Forward)
        } else if let Some(compose) = &raw.compose {
            let compose =
                self.compose(&trail.key("compose"), &raw.id, compose, matches, services, rollouts);
            compose.map_or(Action::None, |compose| Action::Compose(Box::new(compose)))
        } else if let Some(redirect) = &raw.redirect {
            Action::Redirect(self.redirect(&trail.key("redirect"), redirect, matches))
        } else if let Some(answer) = &raw.answer {
            Action::Reply(self.reply(&trail.key("answer"), answer))
        } else {
            Action::None
        };
        let path = matches.map(|matches| &matches.path);
        let edits = |this: &mut Self, key, edits| this.edits(&trail.key(key), edits, path);
        let mut response_headers = edits(self, "response_headers", &raw.response_headers);
        if let Some(deprecated) = &raw.deprecated {
            self.deprecate(&trail.key("deprecated"), deprecated, &mut response_headers);
        }
        let hash = route_hash(raw).unwrap_or_else(|wrong| {
            self.issues.push(self.document.issue(trail, wrong.to_string()));
            Arc::default()
        });
        self.is_changed_by_upstream(trail, raw);
        let errors = raw.error_format.as_ref().zip(path);
        let errors = errors
            .and_then(|(format, path)| self.error_format(&trail.key("error_format"), format, path));
        let route = Route {
            id: raw.id.as_str().into(),
            hash,
            action,
            // Whoever has to show something is not let in unseen.
            passes_undecided: raw.on_unavailable == RawRouteUnavailable::Allow
                && raw.require == "none",
            request_headers: edits(self, "request_headers", &raw.request_headers),
            response_headers,
            cors: raw.cors.as_ref().map(|cors| self.cors(&trail.key("cors"), cors)),
            errors: errors.map(Box::new),
            identity: Box::default(),
        };
        Route { identity: route.names_of_identity(), ..route }
    }

    fn forward(
        &mut self,
        trail: &Trail<'_>,
        route: &str,
        raw: &RawForward,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<Forward> {
        let bytes = self.size(&trail.key("body_bytes_max"), raw.body_bytes_max, BODY_BYTES);
        let target = self.target(&trail.key("path"), &raw.path, matches);
        let host = self.host(&trail.key("host"), &raw.host);
        let answer_timeout = match raw.answer_timeout {
            Timeout::Off => AnswerTimeout::Off,
            Timeout::After(length) if length.0.is_zero() => AnswerTimeout::OfService,
            Timeout::After(length) => {
                let trail = trail.key("answer_timeout");
                AnswerTimeout::Within(self.length(&trail, length, TIMEOUT_MAX))
            }
        };
        let breaker = raw.breaker.as_ref();
        let breaker = breaker.map(|one| self.route_breaker(&trail.key("breaker"), one));
        // Where the new version of a rollout fails, the old one can answer.
        let only = if rollouts.of_route.contains_key(route) { "" } else { &raw.service };
        let fallback = raw.fallback.as_ref();
        let fallback =
            fallback.and_then(|one| self.fallback(&trail.key("fallback"), one, only, services));
        let (service, versions) = self.versions(trail, route, raw, services, rollouts)?;
        let breakers = breakers(route, &service, versions.as_ref(), breaker);
        Some(Forward {
            service,
            versions: versions.map(Box::new),
            breakers,
            fallback: fallback.map(Box::new),
            target,
            method: self.method(&trail.key("method"), &raw.method),
            query: None,
            transform: None,
            host: host.and_then(|host| HeaderValue::from_str(&host).ok()),
            body_bytes_max: bytes as u64,
            answer_timeout,
        })
    }

    /// The service of this name.
    pub(super) fn service_of(
        &mut self,
        trail: &Trail<'_>,
        name: &str,
        services: &Services,
    ) -> Option<Arc<Service>> {
        let found = services.get(name).cloned();
        if found.is_none() && !self.document.has("upstreams", name) {
            let message = format!("`{}` is none of `upstreams`", excerpt(name));
            let issue = self.document.issue(trail, message);
            self.issues.push(issue.with_nearest(name, services.keys().map(String::as_str)));
        }
        found
    }

    fn redirect(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawRedirect,
        matches: Option<&Match>,
    ) -> Redirect {
        if !["", "http", "https"].contains(&&*raw.scheme) {
            let message = format!("expected `http` or `https`, found \"{}\"", excerpt(&raw.scheme));
            self.issues.push(self.document.issue(&trail.key("scheme"), message));
        }
        if !REDIRECTS.contains(&raw.status) {
            let message = format!("expected 301, 302, 303, 307 or 308, found {}", raw.status);
            self.issues.push(self.document.issue(&trail.key("status"), message));
        }
        let is_elsewhere = [&raw.scheme, &raw.host, &raw.path].iter().any(|text| !text.is_empty());
        if !is_elsewhere && raw.port == 0 {
            let message = "redirects to itself: set `scheme`, `host`, `port` or `path`";
            self.refuse_whole(trail, message);
        }
        Redirect {
            status: status(raw.status),
            scheme: (!raw.scheme.is_empty()).then(|| raw.scheme.as_str().into()),
            host: self.host(&trail.key("host"), &raw.host).map(Into::into),
            port: (raw.port > 0).then_some(raw.port),
            target: self.target(&trail.key("path"), &raw.path, matches),
        }
    }

    pub(super) fn reply(&mut self, trail: &Trail<'_>, raw: &RawReply) -> Reply {
        self.whole(&trail.key("status"), raw.status, STATUSES);
        Reply { status: status(raw.status), body: raw.body.clone().into() }
    }

    fn target(&mut self, trail: &Trail<'_>, text: &str, matches: Option<&Match>) -> Option<Target> {
        if text.is_empty() {
            return None;
        }
        let target = Target::parse(text, &matches?.path);
        target.map_err(|wrong| self.issues.push(self.document.issue(trail, wrong.to_string()))).ok()
    }

    /// One host, maybe with a port.
    pub(super) fn host(&mut self, trail: &Trail<'_>, text: &str) -> Option<String> {
        let name = text.rsplit_once(':').map_or(text, |(name, _)| name);
        let is_one = matches!(HostPattern::parse(name), Some(HostPattern::Exact(_)));
        if !text.is_empty() && !is_one {
            let message = format!("expected a host, found \"{}\"", excerpt(text));
            self.issues.push(self.document.issue(trail, message));
        }
        is_one.then(|| text.to_owned())
    }

    pub(super) fn edits(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawEdits,
        path: Option<&PathPattern>,
    ) -> Edits {
        let removed = raw.remove.iter().enumerate();
        let remove =
            removed.map(|(index, name)| self.edited(&trail.key("remove").index(index), name));
        let remove = remove.collect::<Vec<_>>().into_iter().flatten().collect();
        let mut rename = Vec::new();
        for (from, to) in &raw.rename {
            let section = trail.key("rename");
            let at = section.key(from);
            rename.extend(self.edited(&at, from).zip(self.edited(&at, to)));
        }
        let set = self.templates(&trail.key("set"), &raw.set, path);
        let add = self.templates(&trail.key("add"), &raw.add, path);
        Edits { remove, rename, set, add }
    }

    fn templates(
        &mut self,
        section: &Trail<'_>,
        raw: &BTreeMap<String, String>,
        path: Option<&PathPattern>,
    ) -> Vec<(HeaderName, Template)> {
        let mut templates = Vec::new();
        for (name, text) in raw {
            let trail = section.key(name);
            let template = path.and_then(|path| {
                let template = Template::parse(text, path);
                let told = template.map_err(|wrong| {
                    self.issues.push(self.document.issue(&trail, wrong.to_string()));
                });
                told.ok()
            });
            templates.extend(self.edited(&trail, name).zip(template));
        }
        templates
    }

    /// A header that a route may change.
    fn edited(&mut self, trail: &Trail<'_>, text: &str) -> Option<HeaderName> {
        let name = text.parse().ok().filter(|_| !text.contains('_'));
        let wrong = match &name {
            None => {
                format!("expected the name of a header, without `_`, found \"{}\"", excerpt(text))
            }
            Some(name) if Edits::is_beyond(name) => {
                format!(
                    "`{name}` is set by the sender of the message; for `host` there is `upstream.host`"
                )
            }
            Some(_) => return name,
        };
        self.issues.push(self.document.issue(trail, wrong));
        None
    }

    fn cors(&mut self, trail: &Trail<'_>, raw: &RawCors) -> Cors {
        let mut origins = Vec::new();
        for (index, text) in raw.origins.iter().enumerate() {
            match Origin::parse(text) {
                Some(origin) => origins.push(origin),
                None => {
                    let message =
                        format!("expected `https://HOST` or `*`, found \"{}\"", excerpt(text));
                    self.issues
                        .push(self.document.issue(&trail.key("origins").index(index), message));
                }
            }
        }
        if raw.origins.is_empty() {
            let message = "expected one at least, as `https://shop.example`";
            self.refuse_whole(&trail.key("origins"), message);
        }
        let mut listed = |key, all: &[String]| -> Vec<Box<str>> {
            for (index, text) in all.iter().enumerate() {
                if HeaderName::try_from(text).is_err() {
                    let message = format!("expected a name, or `*`, found \"{}\"", excerpt(text));
                    self.issues.push(self.document.issue(&trail.key(key).index(index), message));
                }
            }
            all.iter().map(|text| text.as_str().into()).collect()
        };
        let (methods, headers) = (listed("methods", &raw.methods), listed("headers", &raw.headers));
        let (expose, credentials) = (listed("expose", &raw.expose), raw.credentials);
        let max_age = self.length(&trail.key("max_age"), raw.max_age, REMEMBERED_MAX);
        Cors { origins, methods, headers, expose, credentials, max_age }
    }

    /// Has clients told that a route goes.
    fn deprecate(&mut self, trail: &Trail<'_>, raw: &RawDeprecated, edits: &mut Edits) {
        let mut day = |key, text: &str| {
            let date = Date::parse(text, format_description!("[year]-[month]-[day]")).ok();
            let seconds = date.map(|date| date.midnight().assume_utc().unix_timestamp());
            let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
            if seconds.is_none() {
                let message =
                    format!("expected a day, as `2026-01-31`, found \"{}\"", excerpt(text));
                self.issues.push(self.document.issue(&trail.key(key), message));
            }
            seconds
        };
        let mut told = Vec::new();
        told.extend(day("since", &raw.since).map(|since| ("deprecation", format!("@{since}"))));
        if !raw.sunset.is_empty() {
            let date = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            let sunset = day("sunset", &raw.sunset).map(date);
            told.extend(sunset.map(|sunset| ("sunset", httpdate::fmt_http_date(sunset))));
        }
        for (name, text) in told {
            edits.set.extend(
                HeaderValue::try_from(text)
                    .ok()
                    .map(|value| (HeaderName::from_static(name), Template::from(value))),
            );
        }
        let link = &raw.link;
        let is_link = link.is_empty() || link.parse::<http::Uri>().is_ok() && !link.contains('>');
        if !is_link {
            let message = format!("expected a URL, found \"{}\"", excerpt(link));
            self.issues.push(self.document.issue(&trail.key("link"), message));
        }
        if let (false, Ok(value)) =
            (link.is_empty(), HeaderValue::try_from(format!("<{link}>; rel=\"deprecation\"")))
        {
            edits.add.push((http::header::LINK, Template::from(value)));
        }
    }
}

pub(super) fn status(number: u64) -> StatusCode {
    let number = u16::try_from(number).unwrap_or_default();
    StatusCode::from_u16(number).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}
