//! CORS handling (Fetch, "CORS protocol").

use std::time::Duration;

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, DATE, HeaderMap, HeaderName,
    ORIGIN,
};
use http::{HeaderValue, Response, StatusCode};
use tollgate_core::limit;

use crate::header_value::value;
use crate::headers::add_vary;
use crate::headers::edits::HeaderEdits;
use crate::headers::request_id::REQUEST_ID;
use crate::origin::Origin;

/// Headers that scripts can read always or never (Fetch, "CORS-safelisted response-header name").
const UNLISTED: [&str; 9] = [
    "cache-control",
    "content-language",
    "content-length",
    "content-type",
    "expires",
    "last-modified",
    "pragma",
    "set-cookie",
    "set-cookie2",
];

/// CORS headers removed from upstream responses.
const CORS_HEADERS: [HeaderName; 6] = [
    ACCESS_CONTROL_ALLOW_CREDENTIALS,
    ACCESS_CONTROL_ALLOW_HEADERS,
    ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS,
    ACCESS_CONTROL_MAX_AGE,
];

/// Which sites may use a route from a browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cors {
    /// Allowed origins.
    pub origins: Vec<Origin>,
    /// Allowed methods besides the safelisted `GET`, `HEAD` and `POST`; `*` allows all.
    pub methods: Vec<Box<str>>,
    /// Headers that a script may set; `*` is every one.
    pub headers: Vec<Box<str>>,
    /// Exposed response headers, besides those that the edge adds; `*` exposes all.
    pub expose: Vec<Box<str>>,
    /// Whether the browser sends cookies and the like.
    pub credentials: bool,
    /// How long a browser may cache a preflight.
    pub max_age: Duration,
}

/// The names of the headers that a response has from its upstream, as an extension of the response.
/// Every other header is the edge's, and is exposed without being listed anywhere.
#[derive(Clone, Debug)]
pub(crate) struct UpstreamHeaders(Vec<HeaderName>);

impl UpstreamHeaders {
    /// The names in an upstream's `headers`, except those that `edits` will write.
    pub(crate) fn new(headers: &HeaderMap, edits: &HeaderEdits) -> Self {
        let names = headers.keys().filter(|name| edits.written().all(|written| written != *name));
        Self(names.cloned().collect())
    }
}

impl Cors {
    /// The response to a preflight.
    pub(crate) fn preflight_response(&self, requested: &HeaderMap) -> Response<bytes::Bytes> {
        let mut response = Response::new(bytes::Bytes::new());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        add_vary(headers, ACCESS_CONTROL_REQUEST_METHOD.as_str());
        add_vary(headers, ACCESS_CONTROL_REQUEST_HEADERS.as_str());
        if !self.allow_origin(headers, requested.get(ORIGIN)) {
            return response;
        }
        let methods = allow_list(&self.methods, requested.get_all(ACCESS_CONTROL_REQUEST_METHOD));
        headers.extend(methods.map(|methods| (ACCESS_CONTROL_ALLOW_METHODS, methods)));
        let names = allow_list(&self.headers, requested.get_all(ACCESS_CONTROL_REQUEST_HEADERS));
        headers.extend(names.map(|names| (ACCESS_CONTROL_ALLOW_HEADERS, names)));
        headers.insert(ACCESS_CONTROL_MAX_AGE, self.max_age.as_secs().into());
        // No browser needs it here, but Gateway API has it so.
        let exposed = allow_list(&self.expose, None);
        headers.extend(exposed.map(|exposed| (ACCESS_CONTROL_EXPOSE_HEADERS, exposed)));
        response
    }

    /// Adds CORS headers to a response, including denials. `upstream` is `None` for a local reply.
    pub(crate) fn apply_headers(
        &self,
        headers: &mut HeaderMap,
        origin: Option<&HeaderValue>,
        upstream: Option<&UpstreamHeaders>,
    ) {
        CORS_HEADERS.iter().for_each(|name| drop(headers.remove(name)));
        if self.allow_origin(headers, origin) {
            let exposed = self.exposed(headers, upstream);
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        }
    }

    /// Whether the origin is allowed.
    pub(crate) fn allows(&self, origin: Option<&HeaderValue>) -> bool {
        match origin.and_then(|origin| origin.to_str().ok()).map(str::to_ascii_lowercase) {
            // Any site can send `null`, so only a public route allows it.
            Some(text) if text == "null" => {
                !self.credentials && self.origins.contains(&Origin::Any)
            }
            text => text.is_some_and(|text| self.origins.iter().any(|one| one.matches(&text))),
        }
    }

    /// Adds the headers for the browser's CORS check. Returns whether the origin is allowed.
    fn allow_origin(&self, headers: &mut HeaderMap, origin: Option<&HeaderValue>) -> bool {
        // Also for refused origins: a cache must not serve the response to another origin.
        add_vary(headers, ORIGIN.as_str());
        let Some(origin) = origin.filter(|_| self.allows(origin)) else { return false };
        let allowed = if origin == "null" { HeaderValue::from_static("*") } else { origin.clone() };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        if self.credentials {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        true
    }

    /// The value of `Access-Control-Expose-Headers` for a response with these headers.
    fn exposed(&self, headers: &HeaderMap, upstream: Option<&UpstreamHeaders>) -> HeaderValue {
        // With credentials, browsers take `*` literally, so the upstream's headers are named too.
        let upstream = upstream.filter(|_| !(self.credentials && has_wildcard(&self.expose)));
        let added = headers.keys().filter(|name| {
            let is_upstreams = upstream.is_some_and(|upstream| upstream.0.contains(name));
            !is_upstreams && !CORS_HEADERS.contains(name) && !UNLISTED.contains(&name.as_str())
        });
        // These are added later. Rate-limit headers may be merged with the upstream's.
        let later = [REQUEST_ID, DATE];
        let mut names: Vec<&str> = self.expose.iter().map(|name| &**name).collect();
        for name in limit::headers::ALL.into_iter().chain(added.chain(&later).map(AsRef::as_ref)) {
            if !names.iter().any(|listed| listed.eq_ignore_ascii_case(name)) {
                names.push(name);
            }
        }
        value(names.join(", ").to_ascii_lowercase())
    }
}

fn has_wildcard(configured: &[Box<str>]) -> bool {
    configured.iter().any(|one| **one == *"*")
}

/// An allow-list header value. `*` echoes the request: browsers take it literally with credentials,
/// and never apply it to `Authorization`.
fn allow_list<'a>(
    configured: &'a [Box<str>],
    requested: impl IntoIterator<Item = &'a HeaderValue>,
) -> Option<HeaderValue> {
    let names: Vec<_> = if has_wildcard(configured) {
        requested.into_iter().map(HeaderValue::as_bytes).collect()
    } else {
        configured.iter().map(|name| name.as_bytes()).collect()
    };
    (!names.is_empty()).then(|| value(names.join(&b", "[..])))
}
