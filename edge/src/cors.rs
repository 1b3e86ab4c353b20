//! CORS handling (Fetch, "CORS protocol").

use std::sync::LazyLock;
use std::time::Duration;

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, HeaderMap, HeaderName, ORIGIN,
    VARY,
};
use http::{HeaderValue, Response, StatusCode};
use tollgate_core::limit::headers;

use crate::header_value::value;
use crate::headers::join_vary;

/// Headers always exposed, so that scripts can learn when to retry.
static ALWAYS_EXPOSED: LazyLock<String> = LazyLock::new(|| {
    format!("{}, x-request-id, x-partial", headers::ALL.join(", ").to_ascii_lowercase())
});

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
    /// Exposed response headers, besides the rate limit headers.
    pub expose: Vec<Box<str>>,
    /// Whether the browser sends cookies and the like.
    pub credentials: bool,
    /// How long a browser may cache a preflight.
    pub max_age: Duration,
}

/// An origin pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Every one.
    Any,
    /// This one: scheme, host, and port if it is not the scheme's own.
    Exact(Box<str>),
    /// A prefix and a suffix: `https://*.shop.example` matches `https://a.b.shop.example`.
    Wildcard(Box<str>, Box<str>),
}

impl Origin {
    /// Reads `*`, `SCHEME://HOST[:PORT]` or the same with one `*` in it. Nothing, if it is none of
    /// these.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Any);
        }
        let text = text.to_ascii_lowercase();
        let (scheme, host) = text.split_once("://")?;
        let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]*".contains(&byte);
        let is_scheme = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
        if scheme.is_empty() || !scheme.bytes().all(is_scheme) || !host.bytes().all(is_host) {
            return None;
        }
        match text.split_once('*') {
            Some((_, suffix)) if suffix.contains('*') => None,
            Some((before, suffix)) => Some(Self::Wildcard(before.into(), suffix.into())),
            None if host.is_empty() => None,
            None => Some(Self::Exact(text.into())),
        }
    }

    /// Whether it matches hosts that anyone can register, as `https://*shop.example` does.
    pub fn is_unrestricted(&self) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(_) => false,
            // After a colon, the wildcard stands for the port.
            Self::Wildcard(before, _) if before.ends_with(':') => false,
            Self::Wildcard(_, suffix) => {
                let host = suffix.split(':').next().unwrap_or_default().trim_end_matches('.');
                let domain = host.split_once('.').map_or("", |(_, domain)| domain);
                domain != "localhost" && !domain.contains('.')
            }
        }
    }

    fn matches(&self, origin: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(one) => **one == *origin,
            Self::Wildcard(before, suffix) => {
                let middle = origin.strip_prefix(&**before);
                let middle = middle.and_then(|rest| rest.strip_suffix(&**suffix));
                middle.is_some_and(|middle| !middle.is_empty())
            }
        }
    }
}

impl Cors {
    /// The response to a preflight.
    pub(crate) fn preflight_response(&self, requested: &HeaderMap) -> Response<bytes::Bytes> {
        let mut response = Response::new(bytes::Bytes::new());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        for name in [ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_REQUEST_HEADERS] {
            headers.append(VARY, name.into());
        }
        if !self.allows(requested.get(ORIGIN)) {
            return response;
        }
        let methods = allow_list(&self.methods, requested.get(ACCESS_CONTROL_REQUEST_METHOD));
        headers.extend(methods.map(|methods| (ACCESS_CONTROL_ALLOW_METHODS, methods)));
        let names = allow_list(&self.headers, requested.get(ACCESS_CONTROL_REQUEST_HEADERS));
        headers.extend(names.map(|names| (ACCESS_CONTROL_ALLOW_HEADERS, names)));
        headers.insert(ACCESS_CONTROL_MAX_AGE, self.max_age.as_secs().into());
        // No browser needs it here, but Gateway API has it so.
        let exposed = allow_list(&self.expose, None);
        headers.extend(exposed.map(|exposed| (ACCESS_CONTROL_EXPOSE_HEADERS, exposed)));
        response
    }

    /// Adds CORS headers to a response, including denials.
    pub(crate) fn apply_headers(
        &self,
        headers: &mut HeaderMap,
        origin: Option<&HeaderValue>,
        is_preflight: bool,
    ) {
        if !is_preflight {
            CORS_HEADERS.iter().for_each(|name| drop(headers.remove(name)));
        }
        // Also for refused origins: a cache must not serve the response to another origin.
        headers.append(VARY, ORIGIN.into());
        join_vary(headers);
        let Some(origin) = origin.filter(|_| self.allows(origin)) else { return };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        if self.credentials {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        if !is_preflight {
            let own = self.expose.iter().map(|name| &**name);
            let all = own.chain([ALWAYS_EXPOSED.as_str()]).collect::<Vec<_>>().join(", ");
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, value(&all));
        }
    }

    /// Whether the origin is allowed.
    pub(crate) fn allows(&self, origin: Option<&HeaderValue>) -> bool {
        let text = origin.and_then(|origin| origin.to_str().ok());
        // A page that has no origin can be anybody's.
        let text = text.filter(|text| *text != "null").map(str::to_ascii_lowercase);
        text.is_some_and(|text| self.origins.iter().any(|one| one.matches(&text)))
    }
}

/// An allow-list header value. `*` echoes the request, since browsers take it literally with
/// credentials.
fn allow_list(configured: &[Box<str>], requested: Option<&HeaderValue>) -> Option<HeaderValue> {
    if configured.iter().any(|one| **one == *"*") {
        return requested.cloned();
    }
    (!configured.is_empty()).then(|| value(configured.join(", ")))
}
