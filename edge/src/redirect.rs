//! Answers that need no upstream.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Response, StatusCode};
use tollgate_core::route::host;

use crate::Target;
use crate::asked::Asked;
use crate::failure::Failure;
use crate::header_value::value;

/// Where clients are sent instead. What is not said stays as it was asked for.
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
    pub target: Option<Target>,
}

/// An answer that is always the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// Its status.
    pub status: StatusCode,
    /// Its body: JSON, if it looks like that, or text.
    pub body: Bytes,
}

impl Redirect {
    pub(crate) fn answer(&self, asked: &Asked<'_>) -> Result<Response<Bytes>, Failure> {
        let target = crate::rewrite::rewritten(self.target.as_ref(), asked, &[])?;
        let scheme = self.scheme.as_deref().unwrap_or_else(|| asked.from.scheme());
        let (own, port) = host_and_port(asked.host);
        let host = self.host.as_deref().unwrap_or(&own);
        let port = self.port.or(port.filter(|_| self.scheme.is_none()));
        let location = match (host, &self.scheme, self.port) {
            // A client of HTTP/1.0 named no host. It can find another path here; nobody knows where else to send it,
            // and a health check only reads the status.
            ("", None, None) => Some(target),
            ("", ..) => None,
            _ => Some(location(scheme, host, port, &target)),
        };
        Ok(answer(self.status, location.as_deref()))
    }
}

/// The two parts of an authority.
pub(crate) fn host_and_port(authority: &str) -> (Cow<'_, str>, Option<u16>) {
    match host(authority) {
        Some(name) => (name, authority.rsplit_once(':').and_then(|(_, port)| port.parse().ok())),
        None => ("".into(), None),
    }
}

/// A whole address, without the port that its scheme has anyway.
pub(crate) fn location(scheme: &str, host: &str, port: Option<u16>, target: &str) -> String {
    let usual = if scheme == "https" { 443 } else { 80 };
    let port = port.filter(|port| *port != usual).map(|port| format!(":{port}"));
    format!("{scheme}://{host}{}{target}", port.unwrap_or_default())
}

/// Sends a client elsewhere.
pub(crate) fn answer(status: StatusCode, location: Option<&str>) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = status;
    response.headers_mut().extend(location.map(|location| (LOCATION, value(location))));
    response
}

impl Reply {
    pub(crate) fn answer(&self) -> Response<Bytes> {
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
