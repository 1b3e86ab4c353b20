//! Forward authentication over HTTP, for nginx (`auth_request`), Traefik, Caddy, and Envoy's
//! ext_authz with an `http_service`.
//!
//! | path | caller | source of the original request |
//! |---|---|---|
//! | `/auth/envoy` | Envoy, with `path_override` | `X-Forwarded-Uri`, the method, the host |
//! | `/auth/envoy/…` | Envoy, with `path_prefix: /auth/envoy` | the rest of the path, the method, the host |
//! | `/auth/forward` | Caddy, HAProxy | `X-Forwarded-Method`, `-Proto`, `-Host`, `-Uri`, `-For` |
//! | `/auth/traefik` | Traefik, with `trustForwardHeader` | the same, without a load balancer that Traefik trusts |
//! | `/auth/nginx` | nginx, which sets those headers and takes only 200, 401 and 403 | the same |
//!
//! The caller describes the request, so only declared proxies are served.

use http::header::{CONTENT_TYPE, COOKIE, LOCATION, SET_COOKIE};
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode};
use tollgate_auth::reasons;
use tollgate_auth::{AuthRequest, Authorized, CustomResponse, Denial, Headers};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::path::PathError;
use tollgate_core::request_body::FORM_METHODS_KEY;
use tollgate_edge::{EdgeRules, FormattedDenial};

use super::AuthzResult;
use super::client_address::{FORWARDED_FOR, last_forwarded};
use super::other_proxies::rules_for;
use crate::respond::{self, FullResponse};

/// The prefix of all these paths.
const PATH_PREFIX: &str = "/auth/";

/// Headers that Envoy is to take away from the request.
const TO_REMOVE: HeaderName = HeaderName::from_static("x-envoy-auth-headers-to-remove");

/// Carries the real status when a proxy does not accept it.
const STATUS: HeaderName = HeaderName::from_static("x-tollgate-status");

/// Carries the body of a denial to nginx.
const BODY: HeaderName = HeaderName::from_static("x-tollgate-body");

/// Carries the decision id.
const DECISION: HeaderName = HeaderName::from_static("x-tollgate-decision");

/// The forward-auth convention that a proxy uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProxyKind {
    /// The request itself, with its target below a prefix or in a header.
    Envoy,
    /// Headers describe the request.
    Forward,
    /// The same, from a proxy that keeps the forwarded addresses of the peers that it trusts, and
    /// of no others.
    Traefik,
    /// The same as `Forward`, and only three statuses.
    Nginx,
}

impl ProxyKind {
    /// The convention for a path, if any.
    pub(crate) fn from_path(path: &str) -> Option<Self> {
        match path.strip_prefix(PATH_PREFIX)? {
            "forward" => Some(Self::Forward),
            "traefik" => Some(Self::Traefik),
            "nginx" => Some(Self::Nginx),
            "envoy" => Some(Self::Envoy),
            rest if rest.starts_with("envoy/") => Some(Self::Envoy),
            _ => None,
        }
    }

    /// Extracts the original request.
    ///
    /// # Errors
    /// A denial that names the header at fault.
    pub(crate) fn parse_request<'a>(self, head: &'a Parts) -> Result<AuthRequest<'a>, Denial> {
        let lines = head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        let mut lines: Vec<_> = lines.collect();
        if self == Self::Traefik {
            drop_trusted_peer(&mut lines);
        }
        // Envoy puts lines of one name together.
        let headers =
            if self == Self::Envoy { Headers::merged(lines) } else { Headers::by_line(lines) };
        let header = |name| single_header(&headers, name);
        let required =
            |name, reason| header(name)?.ok_or_else(|| header_fault(reason, name, "is missing"));
        let mut context = Vec::new();
        if head.headers.contains_key(http::header::CONTENT_LENGTH) {
            // That is the length of the proxy's call, and says nothing about the client's form.
            context.push((FORM_METHODS_KEY, "null"));
        }
        if self == Self::Envoy {
            let target = head.uri.path_and_query().map_or("", |target| target.as_str());
            // Envoy forwards no request with an empty path, so a client cannot choose this form.
            let target = match target.strip_prefix("/auth/envoy").unwrap_or_default() {
                "" => required("x-forwarded-uri", reasons::NO_URI)?,
                target => target,
            };
            let host = required("host", reasons::NO_HOST)?;
            let method = head.method.as_str();
            return Ok(AuthRequest {
                method,
                host,
                target,
                source: last_forwarded(&headers),
                headers,
                context,
                ..AuthRequest::default()
            });
        }
        Ok(AuthRequest {
            method: required("x-forwarded-method", reasons::NO_METHOD)?,
            scheme: match header("x-forwarded-proto")? {
                // Traefik gives a WebSocket's handshake these schemes.
                Some("ws") => "http",
                Some("wss") => "https",
                scheme => scheme.unwrap_or_default(),
            },
            host: required("x-forwarded-host", reasons::NO_HOST)?,
            target: required("x-forwarded-uri", reasons::NO_URI)?,
            source: last_forwarded(&headers),
            headers,
            context,
            ..AuthRequest::default()
        })
    }

    /// Encodes a verdict.
    pub(crate) fn respond(
        self,
        request: &AuthRequest<'_>,
        result: &AuthzResult<'_>,
    ) -> FullResponse {
        let AuthzResult { verdict, headers, id, .. } = result;
        let mut response = match &verdict.outcome {
            Err(denied) => {
                let explained = self.explain(request, denied);
                let denied = explained.as_ref().unwrap_or(denied);
                let mut response = self.encode_denial(denied, result.format(request, denied));
                if matches!(self, Self::Forward | Self::Traefik) {
                    resolve_location(&mut response, request);
                }
                response
            }
            Ok(allowed) => {
                self.allow(request, allowed, rules_for(result.authorization, request, verdict))
            }
        };
        for (name, value) in headers.iter().filter(|(name, _)| *name != SET_COOKIE) {
            add_header(&mut response, *name, value);
        }
        for (name, line) in self.cookie_headers(request, result) {
            add_header(&mut response, name, line);
        }
        add_header(&mut response, DECISION, id.to_string());
        response
    }

    /// The same denial with a message that names the proxy's header, if its value is the cause.
    fn explain(self, request: &AuthRequest<'_>, denied: &Denial) -> Option<Denial> {
        let (is_described, not_a_path) = (self != Self::Envoy, PathError::NotAPath.error_code());
        let is = |reason: ErrorCode| denied.reason == reason.name();
        Some(if is_described && is(not_a_path) {
            header_fault(not_a_path, "x-forwarded-uri", "must be a path that starts with `/`")
        } else if is_described && is(reasons::HOST) {
            header_fault(reasons::HOST, "x-forwarded-host", "must be one host, maybe with a port")
        } else if request.source.is_none() && is(reasons::CLIENT_IP) {
            header_fault(reasons::CLIENT_IP, "x-forwarded-for", "must end in the client's address")
        } else {
            return None;
        })
    }

    fn allow(
        self,
        request: &AuthRequest<'_>,
        allowed: &Authorized<'_>,
        rules: Option<&EdgeRules>,
    ) -> FullResponse {
        let mutations = allowed.mutations(request);
        let mut response = respond::text(StatusCode::OK, "");
        for (name, value) in &mutations.set {
            add_header(&mut response, *name, value.as_bytes());
        }
        if self == Self::Envoy {
            // Envoy shows only the headers in its `allowed_headers`, so the request may have these.
            let of_route = rules.into_iter().flat_map(EdgeRules::removed_headers);
            let of_route = of_route.filter(|name| mutations.set.iter().all(|(set, _)| set != name));
            let removed: Vec<_> = mutations.removed().chain(of_route).collect();
            add_header(&mut response, TO_REMOVE, removed.join(", "));
            mutations.cookies.iter().for_each(|left| add_header(&mut response, COOKIE, left));
            return response;
        }
        // A proxy that copies an absent header may keep the client's own.
        allowed.unset_headers(&mutations).for_each(|name| add_header(&mut response, name, ""));
        if self != Self::Nginx {
            for (name, value) in allowed.carriers(request, &mutations) {
                add_header(&mut response, name, &value);
            }
        }
        if self == Self::Traefik {
            // The recipe has removed this header, which a client can send through a load balancer.
            add_header(&mut response, "x-forwarded-host", request.host);
        }
        response
    }

    /// Encodes the denial of a request that has no route.
    pub(crate) fn refuse(self, denied: &Denial) -> FullResponse {
        self.encode_denial(denied, None)
    }

    fn encode_denial(self, denied: &Denial, formatted: Option<FormattedDenial>) -> FullResponse {
        let status = StatusCode::from_u16(denied.status());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let is_supported = match self {
            Self::Forward | Self::Traefik => true,
            // From 500 on, its `failure_mode_allow` would decide.
            Self::Envoy => !status.is_server_error(),
            Self::Nginx => matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
        };
        let sent = if is_supported { status } else { StatusCode::FORBIDDEN };
        // With a longer header, nginx would return 500 instead.
        let custom = denied.response.as_deref();
        let relayed = custom.iter().flat_map(|it| &it.headers).map(|(_, value)| value.len());
        let room = CustomResponse::BODY_BYTES_MAX.saturating_sub(relayed.sum());
        let fits = |body: &str| self != Self::Nginx || body.len() <= room;
        let custom = custom.filter(|it| it.headers.is_empty() || fits(&it.body));
        let (headers, body) = match formatted {
            Some(FormattedDenial { headers, body }) if fits(&body) => (Some(headers), body),
            _ if custom.is_none() && denied.response.is_some() => {
                (None, denied.kind.body().to_owned())
            }
            _ => (None, denied.body().into_owned()),
        };
        // nginx drops this response's body. A header cannot hold line breaks.
        let line =
            (self == Self::Nginx).then(|| body.replace(|it: char| it.is_ascii_control(), " "));
        let mut response = respond::json(sent, body);
        if let Some(headers) = headers {
            response.headers_mut().extend(headers);
        } else if let Some(custom) = custom {
            response.headers_mut().remove(CONTENT_TYPE);
            add_header(&mut response, CONTENT_TYPE, &*custom.content_type);
        }
        // nginx writes a redirect's body and type itself.
        if self == Self::Nginx && status.is_redirection() {
            response.headers_mut().remove(CONTENT_TYPE);
        }
        if let Some(line) = line {
            add_header(&mut response, BODY, line.trim());
        }
        for (name, value) in denied.headers() {
            // nginx would join further cookies with commas, which no browser splits.
            let has_cookie = || response.headers().contains_key(SET_COOKIE);
            if self != Self::Nginx || name != SET_COOKIE || !has_cookie() {
                add_header(&mut response, name, value);
            }
        }
        if self == Self::Nginx || !is_supported {
            response.headers_mut().insert(STATUS, HeaderValue::from(status.as_u16()));
        }
        response
    }
}

/// Traefik would resolve a relative `Location` against Tollgate's own address.
fn resolve_location(response: &mut FullResponse, request: &AuthRequest<'_>) {
    let Some(location) = response.headers_mut().get_mut(LOCATION) else { return };
    let path = location.to_str().ok().filter(|it| it.starts_with('/') && !it.starts_with("//"));
    if let Some(path) = path
        && matches!(request.scheme, "http" | "https")
        && let Ok(absolute) = format!("{}://{}{path}", request.scheme, request.host).try_into()
    {
        *location = absolute;
    }
}

fn add_header(
    response: &mut FullResponse,
    name: impl TryInto<HeaderName>,
    value: impl AsRef<[u8]>,
) {
    if let (Ok(name), Ok(value)) = (name.try_into(), HeaderValue::from_bytes(value.as_ref())) {
        response.headers_mut().append(name, value);
    }
}

/// The denial for a mistake in the proxy's setup.
#[cold]
fn header_fault(reason: ErrorCode, name: &str, fault: &str) -> Denial {
    let message = format!("the header `{name}` of the proxy's forward-auth request {fault}");
    Denial::with_message(reason, &message)
}

/// A header that must appear at most once.
fn single_header<'a>(headers: &Headers<'a>, name: &str) -> Result<Option<&'a str>, Denial> {
    let mut all = headers.all(name);
    let (first, second) = (all.next(), all.next());
    let text = first
        .map(std::str::from_utf8)
        .transpose()
        .map_err(|_| header_fault(reasons::UNREADABLE_HEADER, name, "is not UTF-8"))?;
    if second.is_some() {
        Err(header_fault(reasons::HEADER_TWICE, name, "appears twice"))
    } else {
        Ok(text)
    }
}

/// Removes the peer that Traefik has appended to `X-Forwarded-For`, unless it is the only address.
/// Traefik drops the header of a peer that it does not trust, so an earlier address is the word of
/// a trusted one.
fn drop_trusted_peer(lines: &mut [(&str, &[u8])]) {
    if let Some((_, value)) = lines.iter_mut().rfind(|(name, _)| *name == FORWARDED_FOR)
        && let Some(comma) = value.iter().rposition(|byte| *byte == b',')
    {
        *value = &value[..comma];
    }
}

#[cfg(test)]
#[path = "forward_auth_tests.rs"]
mod tests;
