//! One form for all errors of a route, from whomever they come.

use http::{HeaderValue, StatusCode};
use tollgate_json::{Json, Pointer};

use crate::template::{ErrorFacts, JsonTemplate};

/// What every answer of a route looks like whose status is 400 or more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFormat {
    /// Its body.
    pub body: JsonTemplate,
    /// What it says that its body is.
    pub content_type: HeaderValue,
}

/// What a body says of an error in the words that are used here, too; else what its status stands for.
pub(crate) fn error_facts(status: StatusCode, body: &[u8]) -> ErrorFacts {
    let text = str::from_utf8(body).unwrap_or_default();
    let json = Json::parse(text).ok();
    let said = |name: &str| {
        let at = Pointer::of([name.to_owned()]).ok()?;
        json.clone()?.text(&at).ok()?.filter(|text| !text.is_empty())
    };
    let reason = status.canonical_reason().unwrap_or("Error");
    ErrorFacts {
        status,
        error: said("error")
            .unwrap_or_else(|| reason.to_ascii_lowercase().replace([' ', '-'], "_")),
        message: said("message").unwrap_or_else(|| reason.to_owned()),
        body: json.as_ref().map_or_else(|| "null".to_owned(), ToString::to_string),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_known_by_its_body_or_its_status() {
        let of = |status, body: &str| {
            let status = StatusCode::from_u16(status).unwrap();
            let ErrorFacts { error, message, body, .. } = error_facts(status, body.as_bytes());
            [error, message, body]
        };
        let own = r#"{"error":"limit","message":"wait"}"#;
        assert_eq!(of(429, own), ["limit", "wait", own]);
        assert_eq!(of(404, "<html>"), ["not_found", "Not Found", "null"]);
        let other = r#"{"error":{"code":7}}"#;
        assert_eq!(of(503, other), ["service_unavailable", "Service Unavailable", other]);
        assert_eq!(of(599, "[1]"), ["error", "Error", "[1]"]);
    }
}
