//! Validates a route's edge action: `upstream`, `redirect`, `answer`, headers and CORS.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{HeaderName, HeaderValue, StatusCode};
use time::Date;
use time::macros::format_description;
use tollgate_core::route::{HostPattern, Match, PathPattern};
use tollgate_edge::{
    Action, CachePolicy, DirectResponse, Forward, HeaderEdits, HeaderTemplate, Redirect,
    ResponseTimeout, Rewrite, Route, Service,
};

use super::Validator;
use super::traffic::{Rollouts, breakers};
use super::upstreams::Services;
use crate::document::KeyPath;
use crate::quantity::Timeout;
use crate::raw::{
    BODY_BYTES, REDIRECTS, RawCacheHeaders, RawDeprecated, RawForward, RawHeaderEdits, RawRedirect,
    RawReply, RawRoute, RawRouteUnavailable, STATUSES, TIMEOUT_MAX,
};
use crate::report::excerpt;
use crate::route_hash::route_hash;

impl Validator<'_> {
    /// Builds the edge's route. Without a valid match, template references to it are not checked.
    pub(super) fn route(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawRoute,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Route {
        let action = self.action(key_path, raw, matches, services, rollouts);
        let path = matches.map(|matches| &matches.path);
        let edits =
            |this: &mut Self, key, edits| this.header_edits(&key_path.key(key), edits, path);
        let mut response_headers = edits(self, "response_headers", &raw.response_headers);
        if let Some(deprecated) = &raw.deprecated {
            self.deprecate(&key_path.key("deprecated"), deprecated, &mut response_headers);
        }
        let hash = route_hash(raw).unwrap_or_else(|error| {
            self.issues.push(self.document.issue(key_path, error.to_string()));
            Arc::default()
        });
        self.check_transform_upstream(key_path, raw);
        let errors = raw.error_format.as_ref().zip(path);
        let errors = errors.and_then(|(format, path)| {
            self.error_format(&key_path.key("error_format"), format, path)
        });
        let mut route = Route {
            id: raw.id.as_str().into(),
            hash,
            action,
            // A route that requires credentials never fails open.
            fails_open: raw.on_unavailable == RawRouteUnavailable::Allow && raw.require == "none",
            request_headers: edits(self, "request_headers", &raw.request_headers),
            response_headers,
            cors: raw.cors.as_ref().map(|cors| self.cors(&key_path.key("cors"), cors)),
            errors: errors.map(Box::new),
            identity: Box::default(),
            caching: CachePolicy::passthrough(),
        };
        if let (Some(matches), RawCacheHeaders::Protect) = (matches, raw.cache_headers) {
            let judges_callers = !raw.allow.is_empty() || raw.require != "none";
            route.caching = CachePolicy::for_route(matches, judges_callers, &route);
        }
        self.warn_about_route(key_path, raw, &route);
        Route { identity: route.identity_attributes(), ..route }
    }

    /// Builds the route's action, of which it may have only one.
    fn action(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawRoute,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Action {
        let (upstream, compose) = (raw.upstream.is_some(), raw.compose.is_some());
        let is_set = [upstream, compose, raw.redirect.is_some(), raw.answer.is_some()];
        if is_set.iter().filter(|is_set| **is_set).count() > 1 {
            let message = "has one of `upstream`, `compose`, `redirect` and `answer`, not several";
            self.issues.push(self.document.issue(key_path, message));
        }
        if let Some(upstream) = &raw.upstream {
            let forward = self.forward(
                &key_path.key("upstream"),
                &raw.id,
                upstream,
                matches,
                services,
                rollouts,
            );
            let transformed =
                forward.map(|forward| self.with_transforms(key_path, raw, matches, forward));
            transformed.map_or(Action::None, Action::Forward)
        } else if let Some(compose) = &raw.compose {
            let compose = self.compose(
                &key_path.key("compose"),
                &raw.id,
                compose,
                matches,
                services,
                rollouts,
            );
            compose.map_or(Action::None, |compose| Action::Compose(Box::new(compose)))
        } else if let Some(redirect) = &raw.redirect {
            Action::Redirect(self.redirect(&key_path.key("redirect"), redirect, matches))
        } else if let Some(answer) = &raw.answer {
            Action::Reply(self.reply(&key_path.key("answer"), answer))
        } else if raw.require == "deny" {
            // The edge decides only on routes with an action. Without one, it would return 404
            // and log no denial.
            Action::Reply(DirectResponse {
                status: StatusCode::FORBIDDEN,
                body: String::new().into(),
            })
        } else {
            Action::None
        }
    }

    fn forward(
        &mut self,
        key_path: &KeyPath<'_>,
        route: &str,
        raw: &RawForward,
        matches: Option<&Match>,
        services: &Services,
        rollouts: &Rollouts,
    ) -> Option<Forward> {
        let bytes = self.size(&key_path.key("body_bytes_max"), raw.body_bytes_max, BODY_BYTES);
        let target = self.target(&key_path.key("path"), &raw.path, matches);
        let host = self.host(&key_path.key("host"), &raw.host);
        let answer_timeout = match raw.answer_timeout {
            Timeout::Off => ResponseTimeout::Off,
            Timeout::After(length) if length.0.is_zero() => ResponseTimeout::Inherit,
            Timeout::After(length) => {
                let key_path = key_path.key("answer_timeout");
                ResponseTimeout::After(self.duration(&key_path, length, TIMEOUT_MAX))
            }
        };
        let breaker = raw.breaker.as_ref();
        let breaker = breaker.map(|one| self.route_breaker(&key_path.key("breaker"), one));
        // Where the new version of a rollout fails, the old one can answer.
        let only = if rollouts.by_route.contains_key(route) { "" } else { &raw.service };
        let fallback = raw.fallback.as_ref();
        let fallback =
            fallback.and_then(|one| self.fallback(&key_path.key("fallback"), one, only, services));
        let (service, versions) = self.versions(key_path, route, raw, services, rollouts)?;
        let breakers = breakers(route, &service, versions.as_ref(), breaker);
        Some(Forward {
            service,
            versions: versions.map(Box::new),
            breakers,
            fallback: fallback.map(Box::new),
            target,
            method: self.method(&key_path.key("method"), &raw.method),
            query: None,
            transform: None,
            host: host.and_then(|host| HeaderValue::from_str(&host).ok()),
            body_bytes_max: bytes as u64,
            response_timeout: answer_timeout,
        })
    }

    /// The service of this name.
    pub(super) fn find_service(
        &mut self,
        key_path: &KeyPath<'_>,
        name: &str,
        services: &Services,
    ) -> Option<Arc<Service>> {
        let found = services.get(name).cloned();
        if found.is_none() && !self.document.has("upstreams", name) {
            let message = format!("`{}` is none of `upstreams`", excerpt(name));
            let issue = self.document.issue(key_path, message);
            self.issues.push(issue.with_suggestion(name, services.keys().map(String::as_str)));
        }
        found
    }

    fn redirect(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawRedirect,
        matches: Option<&Match>,
    ) -> Redirect {
        if !["", "http", "https"].contains(&&*raw.scheme) {
            let message = format!("expected `http` or `https`, found \"{}\"", excerpt(&raw.scheme));
            self.issues.push(self.document.issue(&key_path.key("scheme"), message));
        }
        if !REDIRECTS.contains(&raw.status) {
            let message = format!("expected 301, 302, 303, 307 or 308, found {}", raw.status);
            self.issues.push(self.document.issue(&key_path.key("status"), message));
        }
        let is_elsewhere = [&raw.scheme, &raw.host, &raw.path].iter().any(|text| !text.is_empty());
        if !is_elsewhere && raw.port == 0 {
            let message = "redirects to itself: set `scheme`, `host`, `port` or `path`";
            self.report_section(key_path, message);
        }
        Redirect {
            status: status(raw.status),
            scheme: (!raw.scheme.is_empty()).then(|| raw.scheme.as_str().into()),
            host: self.host(&key_path.key("host"), &raw.host).map(Into::into),
            port: (raw.port > 0).then_some(raw.port),
            target: self.target(&key_path.key("path"), &raw.path, matches),
        }
    }

    pub(super) fn reply(&mut self, key_path: &KeyPath<'_>, raw: &RawReply) -> DirectResponse {
        self.integer(&key_path.key("status"), raw.status, STATUSES);
        DirectResponse { status: status(raw.status), body: raw.body.clone().into() }
    }

    fn target(
        &mut self,
        key_path: &KeyPath<'_>,
        text: &str,
        matches: Option<&Match>,
    ) -> Option<Rewrite> {
        if text.is_empty() {
            return None;
        }
        let target = Rewrite::parse(text, &matches?.path);
        target
            .map_err(|error| self.issues.push(self.document.issue(key_path, error.to_string())))
            .ok()
    }

    /// One host, maybe with a port.
    pub(super) fn host(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<String> {
        let name = text.rsplit_once(':').map_or(text, |(name, _)| name);
        let is_exact = matches!(HostPattern::parse(name), Some(HostPattern::Exact(_)));
        if !text.is_empty() && !is_exact {
            let message = format!("expected a host, found \"{}\"", excerpt(text));
            self.issues.push(self.document.issue(key_path, message));
        }
        is_exact.then(|| text.to_owned())
    }

    pub(super) fn header_edits(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawHeaderEdits,
        path: Option<&PathPattern>,
    ) -> HeaderEdits {
        let removed = raw.remove.iter().enumerate();
        let remove = removed
            .map(|(index, name)| self.editable_header(&key_path.key("remove").index(index), name));
        let remove = remove.collect::<Vec<_>>().into_iter().flatten().collect();
        let mut rename = Vec::new();
        for (from, to) in &raw.rename {
            let section = key_path.key("rename");
            let at = section.key(from);
            rename.extend(self.editable_header(&at, from).zip(self.editable_header(&at, to)));
        }
        let set = self.templates(&key_path.key("set"), &raw.set, path);
        let add = self.templates(&key_path.key("add"), &raw.add, path);
        HeaderEdits { remove, rename, set, add }
    }

    fn templates(
        &mut self,
        section: &KeyPath<'_>,
        raw: &BTreeMap<String, String>,
        path: Option<&PathPattern>,
    ) -> Vec<(HeaderName, HeaderTemplate)> {
        let mut templates = Vec::new();
        for (name, text) in raw {
            let key_path = section.key(name);
            let template = path.and_then(|path| self.header_template(&key_path, text, path));
            templates.extend(self.editable_header(&key_path, name).zip(template));
        }
        templates
    }

    /// A header that a route may change.
    pub(super) fn editable_header(
        &mut self,
        key_path: &KeyPath<'_>,
        text: &str,
    ) -> Option<HeaderName> {
        let name = text.parse().ok().filter(|_| !text.contains('_'));
        let error = match &name {
            None => {
                format!("expected the name of a header, without `_`, found \"{}\"", excerpt(text))
            }
            Some(name) if HeaderEdits::is_protected(name) => {
                format!(
                    "`{name}` is set by the sender of the message; for `host` there is `upstream.host`"
                )
            }
            Some(_) => return name,
        };
        self.issues.push(self.document.issue(key_path, error));
        None
    }

    /// Adds the response headers that announce a route's deprecation.
    fn deprecate(&mut self, key_path: &KeyPath<'_>, raw: &RawDeprecated, edits: &mut HeaderEdits) {
        let mut day = |key, text: &str| {
            let date = Date::parse(text, format_description!("[year]-[month]-[day]")).ok();
            let seconds = date.map(|date| date.midnight().assume_utc().unix_timestamp());
            let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
            if seconds.is_none() {
                let message =
                    format!("expected a day, as `2026-01-31`, found \"{}\"", excerpt(text));
                self.issues.push(self.document.issue(&key_path.key(key), message));
            }
            seconds
        };
        let mut headers = Vec::new();
        headers.extend(day("since", &raw.since).map(|since| ("deprecation", format!("@{since}"))));
        if !raw.sunset.is_empty() {
            let date = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            let sunset = day("sunset", &raw.sunset).map(date);
            headers.extend(sunset.map(|sunset| ("sunset", httpdate::fmt_http_date(sunset))));
        }
        for (name, text) in headers {
            edits.set.extend(
                HeaderValue::try_from(text)
                    .ok()
                    .map(|value| (HeaderName::from_static(name), HeaderTemplate::from(value))),
            );
        }
        let link = &raw.link;
        let is_link = link.is_empty() || link.parse::<http::Uri>().is_ok() && !link.contains('>');
        if !is_link {
            let message = format!("expected a URL, found \"{}\"", excerpt(link));
            self.issues.push(self.document.issue(&key_path.key("link"), message));
        }
        if let (false, Ok(value)) =
            (link.is_empty(), HeaderValue::try_from(format!("<{link}>; rel=\"deprecation\"")))
        {
            edits.add.push((http::header::LINK, HeaderTemplate::from(value)));
        }
    }
}

pub(super) fn status(number: u64) -> StatusCode {
    let number = u16::try_from(number).unwrap_or_default();
    StatusCode::from_u16(number).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}
