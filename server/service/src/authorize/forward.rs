//! May this request go on, asked over HTTP: by nginx (`auth_request`), Traefik, Caddy, and Envoy's
//! ext_authz with an `http_service`.
//!
//! | path | asked by | what the request was |
//! |---|---|---|
//! | `/auth/envoy/…` | Envoy, with `path_prefix: /auth/envoy` | the rest of the path, the method, the host |
//! | `/auth/forward` | Traefik, Caddy | `X-Forwarded-Method`, `-Proto`, `-Host`, `-Uri`, `-For` |
//! | `/auth/nginx` | nginx, which sets those headers and takes only 200, 401 and 403 | the same |
//!
//! Whoever asks says what the request was, so only declared proxies are answered.

use std::net::IpAddr;

use http::header::{COOKIE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode};
use tollgate_auth::{Allowed, Asked, Denied, Headers};

use super::Answered;
use crate::http::answer::{self, Answer};

/// Where all of it is.
const BELOW: &str = "/auth/";

/// Headers that Envoy is to take away from the request.
const TO_REMOVE: HeaderName = HeaderName::from_static("x-envoy-auth-headers-to-remove");

/// The status that a proxy cannot take.
const STATUS: HeaderName = HeaderName::from_static("x-tollgate-status");

/// Names the decision.
const DECISION: HeaderName = HeaderName::from_static("x-tollgate-decision");

/// How a proxy asks, and what it takes for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The request itself, below a prefix.
    Envoy,
    /// Headers tell of it.
    Forward,
    /// The same, and only three statuses.
    Nginx,
}

impl Form {
    /// The form of a path; nothing, if it is none of these.
    pub(crate) fn of(path: &str) -> Option<Self> {
        match path.strip_prefix(BELOW)? {
            "forward" => Some(Self::Forward),
            "nginx" => Some(Self::Nginx),
            "envoy" => Some(Self::Envoy),
            rest if rest.starts_with("envoy/") => Some(Self::Envoy),
            _ => None,
        }
    }

    /// The request that a proxy asks about.
    ///
    /// # Errors
    /// A word for what it lacks.
    pub(crate) fn asked<'a>(self, head: &'a Parts) -> Result<Asked<'a>, &'static str> {
        let lines = head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        let lines = lines.collect();
        // Envoy puts lines of one name together.
        let headers =
            if self == Self::Envoy { Headers::merged(lines) } else { Headers::by_line(lines) };
        let told = |name| only(&headers, name);
        if self == Self::Envoy {
            let target = head.uri.path_and_query().map_or("", |target| target.as_str());
            let target = target.strip_prefix("/auth/envoy").unwrap_or_default();
            let host = told("host")?.ok_or("no_host")?;
            let method = head.method.as_str();
            return Ok(Asked {
                method,
                host,
                target,
                source: client(&headers),
                headers,
                ..Asked::default()
            });
        }
        Ok(Asked {
            method: told("x-forwarded-method")?.ok_or("no_method")?,
            scheme: told("x-forwarded-proto")?.unwrap_or_default(),
            host: told("x-forwarded-host")?.ok_or("no_host")?,
            target: told("x-forwarded-uri")?.ok_or("no_uri")?,
            source: client(&headers),
            headers,
            ..Asked::default()
        })
    }

    /// Writes a verdict down.
    pub(crate) fn answer(self, asked: &Asked<'_>, answered: &Answered<'_>) -> Answer {
        let Answered { verdict, headers, id } = answered;
        let mut answer = match &verdict.outcome {
            Err(denied) => self.refuse(denied),
            Ok(allowed) => self.allow(asked, allowed),
        };
        for (name, value) in headers {
            add(&mut answer, *name, value);
        }
        add(&mut answer, DECISION, id.to_string());
        answer
    }

    fn allow(self, asked: &Asked<'_>, allowed: &Allowed<'_>) -> Answer {
        let told = allowed.told(asked);
        let mut answer = answer::text(StatusCode::OK, "");
        for (name, value) in &told.set {
            add(&mut answer, *name, value.as_bytes());
        }
        if self == Self::Envoy {
            add(&mut answer, TO_REMOVE, told.removed().collect::<Vec<_>>().join(", "));
            told.cookies.iter().for_each(|left| add(&mut answer, COOKIE, left));
            return answer;
        }
        // Whoever copies a header that is not there may leave the client's own.
        allowed.unsaid(&told).for_each(|name| add(&mut answer, name, ""));
        if self == Self::Forward {
            for (name, value) in allowed.carriers(asked, &told) {
                add(&mut answer, name, &value);
            }
        }
        answer
    }

    /// Writes a denial down.
    pub(crate) fn refuse(self, denied: &Denied) -> Answer {
        let status = StatusCode::from_u16(denied.kind.status());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let is_taken = match self {
            Self::Forward => true,
            // From 500 on, its `failure_mode_allow` would decide.
            Self::Envoy => !status.is_server_error(),
            Self::Nginx => matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
        };
        let shown = if is_taken { status } else { StatusCode::FORBIDDEN };
        let mut answer = answer::json(shown, denied.body());
        for challenge in &denied.challenges {
            add(&mut answer, WWW_AUTHENTICATE, challenge.as_bytes());
        }
        if self == Self::Nginx || !is_taken {
            answer.headers_mut().insert(STATUS, HeaderValue::from(status.as_u16()));
        }
        answer
    }
}

fn add(answer: &mut Answer, name: impl TryInto<HeaderName>, value: impl AsRef<[u8]>) {
    if let (Ok(name), Ok(value)) = (name.try_into(), HeaderValue::from_bytes(value.as_ref())) {
        answer.headers_mut().append(name, value);
    }
}

/// A header that says something about the request; twice, it says two things.
fn only<'a>(headers: &Headers<'a>, name: &str) -> Result<Option<&'a str>, &'static str> {
    let mut all = headers.all(name);
    let (first, second) = (all.next(), all.next());
    let text = first.map(std::str::from_utf8).transpose().map_err(|_| "unreadable_header")?;
    if second.is_some() { Err("header_twice") } else { Ok(text) }
}

/// Whom the proxy has got the request from: each adds the one before it at the end.
fn client(headers: &Headers<'_>) -> Option<IpAddr> {
    let last = headers.all("x-forwarded-for").last()?;
    let last = std::str::from_utf8(last).ok()?.rsplit(',').next()?;
    last.trim().parse().ok()
}

#[cfg(test)]
#[path = "forward_tests.rs"]
mod tests;
