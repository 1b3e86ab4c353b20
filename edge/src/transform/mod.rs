//! What a route changes about messages beside their headers: bodies of JSON, statuses, and the form of errors.
//!
//! Only routes that ask for it have their bodies read; all others pass as they come.

mod errors;
mod query;
mod statuses;
mod words;

use std::sync::Arc;

use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG,
    HeaderMap, IF_RANGE, RANGE,
};
use http::{HeaderName, HeaderValue, StatusCode};
use tollgate_json::{BadJson, Edits, Json, trimmed};

pub use self::errors::ErrorFormat;
pub(crate) use self::errors::error_facts;
pub use self::query::QueryEdits;
pub(crate) use self::statuses::has_body;
pub use self::statuses::{Statuses, StatusesOf};
use crate::bodies::{Unread, Whole};
use crate::failure::{Failure, TOO_LONG};
use crate::header_value::value;
use crate::template::{Facts, JsonTemplate};

const DIGESTS: [HeaderName; 4] = [
    HeaderName::from_static("content-digest"),
    HeaderName::from_static("repr-digest"),
    HeaderName::from_static("digest"),
    HeaderName::from_static("content-md5"),
];

/// What a route changes about requests and answers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transform {
    /// About bodies of requests.
    pub request: Option<BodyEdits>,
    /// About bodies of answers that are no errors.
    pub response: Option<BodyEdits>,
    /// Other statuses for answers of the upstream.
    pub statuses: Statuses,
}

/// Changes to bodies of JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BodyEdits {
    /// What is changed.
    pub edits: Edits<JsonTemplate>,
    /// Bytes of a body, at most, before it is changed and after.
    pub bytes_max: u64,
    /// Whether bodies pass as they are that are no JSON.
    pub passes_others: bool,
}

/// Why a body was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unchanged {
    Unread(Unread),
    /// It is no JSON, or has too much in it.
    Json,
}

impl From<Unread> for Unchanged {
    fn from(unread: Unread) -> Self {
        Self::Unread(unread)
    }
}

impl BodyEdits {
    /// What it names of who somebody is.
    pub(crate) fn identity(&self) -> impl Iterator<Item = Arc<str>> {
        self.edits.set.iter().flat_map(|(_, value)| value.identity())
    }

    /// A body as it is after the changes.
    pub(crate) fn change(&self, whole: Whole, facts: &Facts<'_>) -> Result<Whole, Unchanged> {
        let json = str::from_utf8(&whole.bytes).ok().map(Json::parse);
        let json = match json {
            Some(Ok(json)) => json,
            None | Some(Err(BadJson::Syntax(_))) if self.passes_others => return Ok(whole),
            _ => return Err(Unchanged::Json),
        };
        if self.edits.is_empty() && trimmed(&whole.bytes).len() == whole.bytes.len() {
            return Ok(whole);
        }
        let edited = self.edits.apply(json, |value| value.of(facts));
        let text = edited.map_err(|_| Unchanged::Json)?.to_string();
        if text.len() as u64 > self.bytes_max {
            return Err(Unread::TooLong.into());
        }
        Ok(whole.with(text.into_bytes())?)
    }
}

impl Unchanged {
    /// What a client is told whose request it is about.
    pub(crate) fn of_request(self) -> Failure {
        let (status, word, message) = match self {
            Self::Json => {
                (StatusCode::BAD_REQUEST, "json", "the body is no JSON, or has too much in it")
            }
            Self::Unread(Unread::TooLong) => return TOO_LONG,
            Self::Unread(Unread::Full) => return full(),
            Self::Unread(Unread::Encoding) => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "encoding",
                "the route takes bodies that are compressed with gzip, deflate or not at all",
            ),
            Self::Unread(Unread::Broken | Unread::Late) => {
                (StatusCode::BAD_REQUEST, "body", "the request body is not valid HTTP")
            }
        };
        Failure::new(status, word, message)
    }

    /// Whether whoever has sent the body is to blame.
    pub(crate) fn is_of_answer(self) -> bool {
        self != Self::Unread(Unread::Full)
    }

    /// What a client is told whose upstream's answer it is about.
    pub(crate) fn of_answer(self) -> Failure {
        let (status, word, message) = match self {
            Self::Json => (
                StatusCode::BAD_GATEWAY,
                "answer_not_json",
                "the service's answer is no JSON, or has too much in it",
            ),
            Self::Unread(Unread::TooLong) => {
                let message = "the service's answer is longer than its route allows";
                (StatusCode::BAD_GATEWAY, "answer_too_long", message)
            }
            Self::Unread(Unread::Full) => return full(),
            Self::Unread(Unread::Encoding) => {
                let message = "the service's answer is compressed in a way that is not known";
                (StatusCode::BAD_GATEWAY, "answer_encoding", message)
            }
            Self::Unread(Unread::Broken) => {
                (StatusCode::BAD_GATEWAY, "upstream_broken", "the service broke off its answer")
            }
            Self::Unread(Unread::Late) => {
                (StatusCode::GATEWAY_TIMEOUT, "upstream_late", "the service did not answer in time")
            }
        };
        Failure::new(status, word, message)
    }
}

fn full() -> Failure {
    let message = "too much is buffered for other requests at the moment";
    Failure {
        retry_after: Some(1),
        ..Failure::new(StatusCode::SERVICE_UNAVAILABLE, "overflow", message)
    }
}

/// Whether a body is JSON, or does not say what it is.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    let Some(kind) = headers.get(CONTENT_TYPE) else { return true };
    let kind = kind.to_str().unwrap_or_default().split(';').next().unwrap_or_default();
    let kind = kind.trim().to_ascii_lowercase();
    kind.ends_with("/json") || kind.ends_with("+json")
}

/// Has the upstream answer whole, and in a form that can be read here.
pub(crate) fn ask_for_readable(headers: &mut HeaderMap) {
    headers.remove(RANGE);
    headers.remove(IF_RANGE);
    let accepted = headers.get_all(ACCEPT_ENCODING).iter();
    let takes_gzip = accepted.filter_map(|value| value.to_str().ok()).any(accepts_gzip);
    headers.remove(ACCEPT_ENCODING);
    if takes_gzip {
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
    }
}

/// Whether a list of encodings has gzip with a weight (RFC 9110 §12.5.3).
fn accepts_gzip(list: &str) -> bool {
    list.split(',').any(|one| {
        let mut parts = one.split(';').map(str::trim);
        let is_gzip = parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
        is_gzip && weight.is_none_or(|weight| weight > 0.0)
    })
}

/// Takes away what was said of the body that it was.
pub(crate) fn forget(headers: &mut HeaderMap) {
    for name in [CONTENT_LENGTH, CONTENT_ENCODING, ACCEPT_RANGES].iter().chain(&DIGESTS) {
        headers.remove(name);
    }
    // The same as far as the upstream's own goes, but no more to the byte (RFC 9110 §8.8.1).
    let weak = headers.get(ETAG).and_then(|tag| tag.to_str().ok());
    let weak = weak.filter(|tag| !tag.starts_with("W/")).map(|tag| value(format!("W/{tag}")));
    weak.into_iter().for_each(|weak| drop(headers.insert(ETAG, weak)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_says_itself_whether_it_is_json() {
        let is = |kind: &'static str| {
            is_json(&HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))]))
        };
        for kind in ["application/json", "text/json; charset=utf-8", "application/hal+JSON"] {
            assert!(is(kind), "{kind}");
        }
        for kind in ["text/html", "application/x-ndjson", "application/jsonp", ""] {
            assert!(!is(kind), "{kind}");
        }
        assert!(is_json(&HeaderMap::new()));
    }

    #[test]
    fn gzip_is_asked_for_where_the_client_takes_it() {
        for (list, expected) in [
            ("gzip", true),
            ("br;q=1.0, GZIP ; q=0.5", true),
            ("gzip;q=0, br", false),
            ("identity", false),
            ("", false),
        ] {
            assert_eq!(accepts_gzip(list), expected, "{list}");
        }
    }
}
