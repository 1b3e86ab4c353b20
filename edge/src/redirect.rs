//! Redirects and direct responses.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Response, StatusCode};
use tollgate_core::route::normalize_host;

use crate::Rewrite;
use crate::failure::EdgeError;
use crate::header_value::value;
use crate::request_context::RequestContext;

/// A redirect. Unset parts are taken from the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// 301, 302, 303, 307 or 308.
    pub status: StatusCode,
    /// `http` or `https`.
    pub scheme: Option<Box<str>>,
    /// Without a port.
    pub host: Option<Box<str>>,
    /// The port; without one and with a `scheme`, that scheme's own.
    pub port: Option<u16>,
    /// The path, and parameters of the query.
    pub target: Option<Rewrite>,
}

/// A fixed response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectResponse {
    /// The response's status.
    pub status: StatusCode,
    /// The body, sent as JSON if it looks like JSON, and otherwise as text.
    pub body: Bytes,
}

impl Redirect {
    pub(crate) fn to_response(
        &self,
        ctx: &RequestContext<'_>,
    ) -> Result<Response<Bytes>, EdgeError> {
        let target = crate::rewrite::rewrite_target(self.target.as_ref(), ctx, &[])?;
        let scheme = self.scheme.as_deref().unwrap_or_else(|| ctx.downstream.scheme());
        let (own, port) = host_and_port(ctx.host);
        let host = self.host.as_deref().unwrap_or(&own);
        let port = self.port.or(port.filter(|_| self.scheme.is_none()));
        let location = match (host, &self.scheme, self.port) {
            // An HTTP/1.0 client sent no host. A relative location works for a path change;
            // otherwise the target is unknown, and a health check only reads the status.
            ("", None, None) => Some(target),
            ("", ..) => None,
            _ => Some(location(scheme, host, port, &target)),
        };
        Ok(redirect_response(self.status, location.as_deref()))
    }
}

/// The two parts of an authority.
pub(crate) fn host_and_port(authority: &str) -> (Cow<'_, str>, Option<u16>) {
    match normalize_host(authority) {
        Some(name) => (name, authority.rsplit_once(':').and_then(|(_, port)| port.parse().ok())),
        None => ("".into(), None),
    }
}

/// An absolute URL, omitting the scheme's default port.
pub(crate) fn location(scheme: &str, host: &str, port: Option<u16>, target: &str) -> String {
    let default = if scheme == "https" { 443 } else { 80 };
    let port = port.filter(|port| *port != default).map(|port| format!(":{port}"));
    format!("{scheme}://{host}{}{target}", port.unwrap_or_default())
}

/// Builds a redirect response.
pub(crate) fn redirect_response(status: StatusCode, location: Option<&str>) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = status;
    response.headers_mut().extend(location.map(|location| (LOCATION, value(location))));
    response
}

impl DirectResponse {
    /// The response with a caller's quotas. A node that does not know the route's action yet sends
    /// none.
    #[cold]
    pub(crate) fn with_quotas(quotas: Option<&str>) -> Response<Bytes> {
        let missing = r#"{"error":"unavailable","message":"the quotas are unavailable"}"#;
        let status = quotas.map_or(StatusCode::SERVICE_UNAVAILABLE, |_| StatusCode::OK);
        let body = Bytes::copy_from_slice(quotas.unwrap_or(missing).as_bytes());
        let mut response = Self { status, body }.to_response();
        let no_store = HeaderValue::from_static("no-store");
        response.headers_mut().insert(http::header::CACHE_CONTROL, no_store);
        response
    }

    pub(crate) fn to_response(&self) -> Response<Bytes> {
        let mut response = Response::new(self.body.clone());
        *response.status_mut() = self.status;
        let is_json = matches!(self.body.first(), Some(b'{' | b'['));
        let kind = if is_json { "application/json" } else { "text/plain; charset=utf-8" };
        if !self.body.is_empty() {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        }
        response
    }
}
