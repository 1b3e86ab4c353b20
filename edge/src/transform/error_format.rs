//! One format for all of a route's errors, local or upstream.

use http::{HeaderValue, StatusCode};
use tollgate_json::{Json, Pointer};

use crate::template::{ErrorVars, JsonTemplate};

/// The format of a route's responses with status 400 or above.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFormat {
    /// Its body.
    pub body: JsonTemplate,
    /// Its content type.
    pub content_type: HeaderValue,
}

/// Takes `error` and `message` from the body, or else derives them from the status.
pub(crate) fn error_vars(status: StatusCode, body: &[u8]) -> ErrorVars {
    let text = str::from_utf8(body).unwrap_or_default();
    let json = Json::parse(text).ok();
    let field = |name: &str| {
        let at = Pointer::from_names([name.to_owned()]).ok()?;
        json.clone()?.text(&at).ok()?.filter(|text| !text.is_empty())
    };
    let reason = status.canonical_reason().unwrap_or("Error");
    ErrorVars {
        status,
        error: field("error")
            .unwrap_or_else(|| reason.to_ascii_lowercase().replace([' ', '-'], "_")),
        message: field("message").unwrap_or_else(|| reason.to_owned()),
        body: json.as_ref().map_or_else(|| "null".to_owned(), ToString::to_string),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_fields_fall_back_to_status() {
        let parse = |status, body: &str| {
            let status = StatusCode::from_u16(status).unwrap();
            let ErrorVars { error, message, body, .. } = error_vars(status, body.as_bytes());
            [error, message, body]
        };
        let own = r#"{"error":"limit","message":"wait"}"#;
        assert_eq!(parse(429, own), ["limit", "wait", own]);
        assert_eq!(parse(404, "<html>"), ["not_found", "Not Found", "null"]);
        let other = r#"{"error":{"code":7}}"#;
        assert_eq!(parse(503, other), ["service_unavailable", "Service Unavailable", other]);
        assert_eq!(parse(599, "[1]"), ["error", "Error", "[1]"]);
    }
}
