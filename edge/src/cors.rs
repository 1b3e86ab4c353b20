//! What browsers may do with answers on behalf of other sites (Fetch, "CORS protocol").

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

/// What scripts may read of every answer: without these, none learns when to come back.
static ALWAYS_EXPOSED: LazyLock<String> = LazyLock::new(|| {
    format!("{}, x-request-id, x-partial", headers::ALL.join(", ").to_ascii_lowercase())
});

/// Headers by which an upstream would say the same, in its own way.
const OF_UPSTREAMS: [HeaderName; 6] = [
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
    /// Those whose scripts may ask.
    pub origins: Vec<Origin>,
    /// Methods beside `GET`, `HEAD` and `POST`, which need no leave; `*` is every one.
    pub methods: Vec<Box<str>>,
    /// Headers that a script may set; `*` is every one.
    pub headers: Vec<Box<str>>,
    /// Headers of answers that it may read, beside those that tell of limits.
    pub expose: Vec<Box<str>>,
    /// Whether the browser sends cookies and the like.
    pub credentials: bool,
    /// How long it may remember the answer.
    pub max_age: Duration,
}

/// A site, or several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Every one.
    Any,
    /// This one: scheme, host, and port if it is not the scheme's own.
    Exact(Box<str>),
    /// Those that begin and end so: `https://*.shop.example` has `https://a.b.shop.example`.
    Between(Box<str>, Box<str>),
}

impl Origin {
    /// Reads `*`, `SCHEME://HOST[:PORT]` or the same with one `*` in it. Nothing, if it is none of these.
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
            Some((_, behind)) if behind.contains('*') => None,
            Some((before, behind)) => Some(Self::Between(before.into(), behind.into())),
            None if host.is_empty() => None,
            None => Some(Self::Exact(text.into())),
        }
    }

    fn fits(&self, origin: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(one) => **one == *origin,
            Self::Between(before, behind) => {
                let middle = origin.strip_prefix(&**before);
                let middle = middle.and_then(|rest| rest.strip_suffix(&**behind));
                middle.is_some_and(|middle| !middle.is_empty())
            }
        }
    }
}

impl Cors {
    /// The answer to a browser that asks whether it may ask.
    pub(crate) fn leave(&self, asked: &HeaderMap) -> Response<bytes::Bytes> {
        let mut response = Response::new(bytes::Bytes::new());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        for name in [ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_REQUEST_HEADERS] {
            headers.append(VARY, name.into());
        }
        if !self.has(asked.get(ORIGIN)) {
            return response;
        }
        let methods = list(&self.methods, asked.get(ACCESS_CONTROL_REQUEST_METHOD));
        headers.extend(methods.map(|methods| (ACCESS_CONTROL_ALLOW_METHODS, methods)));
        let may = list(&self.headers, asked.get(ACCESS_CONTROL_REQUEST_HEADERS));
        headers.extend(may.map(|may| (ACCESS_CONTROL_ALLOW_HEADERS, may)));
        headers.insert(ACCESS_CONTROL_MAX_AGE, self.max_age.as_secs().into());
        // No browser needs it here, but Gateway API has it so.
        let exposed = list(&self.expose, None);
        headers.extend(exposed.map(|exposed| (ACCESS_CONTROL_EXPOSE_HEADERS, exposed)));
        response
    }

    /// Tells a browser who may read an answer, also one that says no.
    pub(crate) fn tell(
        &self,
        headers: &mut HeaderMap,
        origin: Option<&HeaderValue>,
        is_preflight: bool,
    ) {
        if !is_preflight {
            OF_UPSTREAMS.iter().for_each(|name| drop(headers.remove(name)));
        }
        // Also where nobody is let in: whoever keeps the answer must not give it to another site.
        headers.append(VARY, ORIGIN.into());
        let Some(origin) = origin.filter(|_| self.has(origin)) else { return };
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

    /// Whether whoever asks may.
    pub(crate) fn has(&self, origin: Option<&HeaderValue>) -> bool {
        let text = origin.and_then(|origin| origin.to_str().ok());
        // A page that has no origin can be anybody's.
        let text = text.filter(|text| *text != "null").map(str::to_ascii_lowercase);
        text.is_some_and(|text| self.origins.iter().any(|one| one.fits(&text)))
    }
}

/// What may be, as a browser reads it: `*` would mean the character itself to one that sends credentials, so
/// it is told what it asked for.
fn list(known: &[Box<str>], asked: Option<&HeaderValue>) -> Option<HeaderValue> {
    if known.iter().any(|one| **one == *"*") {
        return asked.cloned();
    }
    (!known.is_empty()).then(|| value(known.join(", ")))
}
