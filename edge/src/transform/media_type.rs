//! Reads `Content-Type` (RFC 9110 §8.3), and makes a request's type unambiguous.

use http::HeaderValue;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderMap};

use crate::header_value::value;

/// Some servers search the whole header for these words and then parse the body as a form.
const FORM_WORDS: [&str; 2] = ["urlencoded", "multipart"];

/// The type and subtype in lower case, without parameters.
pub(crate) fn essence(content_type: &HeaderValue) -> String {
    let text = content_type.to_str().unwrap_or_default();
    text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

pub(super) fn is_json_essence(essence: &str) -> bool {
    essence.ends_with("/json") || essence.ends_with("+json")
}

/// Whether a body is JSON, or does not say what it is.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_none_or(|kind| is_json_essence(&essence(kind)))
}

/// Narrows `Accept` to JSON. The client's JSON types stay, since they often select an API version.
pub(crate) fn accept_json(headers: &mut HeaderMap) {
    const PLAIN: &str = "application/json";
    let name =
        |range: &str| range.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let lines = headers.get_all(ACCEPT).iter().filter_map(|line| line.to_str().ok());
    let ranges = lines.flat_map(|line| line.split(',')).map(str::trim);
    let mut ranges: Vec<_> = ranges.filter(|range| is_json_essence(&name(range))).collect();
    if ranges.is_empty() {
        ranges.push(PLAIN);
    } else if ranges.iter().all(|range| name(range) != PLAIN) {
        // For the services that do not know the client's type.
        ranges.push("application/json;q=0.1");
    }
    let accepted = value(ranges.join(", "));
    headers.insert(ACCEPT, accepted);
}

/// The one `Content-Type` under which an upstream reads a request body as the edge does: as JSON in
/// UTF-8. `None` if the client's type is not JSON, or could also be read as another type.
///
/// JSON has no `charset` (RFC 8259 §11), but Express and others obey one, so any becomes `utf-8`.
/// Rack parses a body without a type as a form.
pub(crate) fn json_request_type(headers: &HeaderMap) -> Option<HeaderValue> {
    let Some(sent) = headers.get(CONTENT_TYPE) else {
        return Some(HeaderValue::from_static("application/json"));
    };
    canonical_json_type(sent.to_str().ok()?)
}

/// The same for the type that a client has sent.
pub(crate) fn canonical_json_type(text: &str) -> Option<HeaderValue> {
    let lower = text.is_ascii().then(|| text.to_ascii_lowercase())?;
    let essence = lower.split(';').next()?.trim();
    let is_token = |part: &str| http::HeaderName::try_from(part).is_ok();
    let is_single = essence.split_once('/').is_some_and(|(a, b)| is_token(a) && is_token(b));
    if !is_single || !is_json_essence(essence) || FORM_WORDS.iter().any(|it| lower.contains(it)) {
        return None;
    }
    // Parsers disagree on quoting and on `charset*`, so no other mention of the word may remain.
    let mut parts = text.split(';');
    let mut forwarded = parts.next()?.to_owned();
    let mut has_charset = false;
    for parameter in parts {
        if parameter.to_ascii_lowercase().contains("charset") {
            has_charset = true;
        } else {
            forwarded.extend([";", parameter]);
        }
    }
    if has_charset {
        // The word may have stood between quotes.
        if forwarded.matches('"').count() % 2 == 1 {
            forwarded.truncate(forwarded.find(';')?);
        }
        forwarded.push_str("; charset=utf-8");
    }
    HeaderValue::try_from(forwarded.into_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(kind: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))])
    }

    #[test]
    fn content_type_identifies_json() {
        for kind in ["application/json", "text/json; charset=utf-8", "application/hal+JSON"] {
            assert!(is_json(&headers(kind)), "{kind}");
        }
        for kind in ["text/html", "application/x-ndjson", "application/jsonp", ""] {
            assert!(!is_json(&headers(kind)), "{kind}");
        }
        assert!(is_json(&HeaderMap::new()));
    }

    #[test]
    fn request_type_has_one_reading() {
        let utf8 = Some("application/json; charset=utf-8");
        for (sent, expected) in [
            ("application/vnd.a+json;v=2", Some("application/vnd.a+json;v=2")),
            ("application/json;CHARSET=\"UTF-7\"", utf8),
            ("application/json; charset=utf-8; charset=utf-16", utf8),
            ("application/json; charset*=utf-8''utf-7", utf8),
            ("application/json; a=b, application/json; charset =utf-7", {
                Some("application/json; a=b, application/json; charset=utf-8")
            }),
            ("text/plain, application/json", None),
            ("application/x-www-form-urlencoded+json", None),
            ("application/json; a=urlencoded", None),
            ("text/plain", None),
        ] {
            let forwarded = json_request_type(&headers(sent));
            assert_eq!(forwarded, expected.map(HeaderValue::from_static), "{sent}");
        }
        assert_eq!(json_request_type(&HeaderMap::new()).unwrap(), "application/json");
    }
}
