//! One format for all of a route's errors, local or upstream.

use http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, HeaderValue, StatusCode};
use tollgate_json::{Json, Pointer};

use super::media_type::{essence, is_json_essence};
use crate::header_value::value;
use crate::template::{ErrorVars, Escape, JsonTemplate, TemplateVars};

/// The format of a route's responses with status 400 or above.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFormat {
    pub(crate) body: JsonTemplate,
    pub(crate) content_type: HeaderValue,
    /// `None` for a type whose escaping is unknown. Its body is written as JSON.
    escape: Option<Escape>,
}

impl ErrorFormat {
    /// A format whose placeholders are escaped for its content type.
    pub fn new(body: JsonTemplate, mut content_type: HeaderValue) -> Self {
        let essence = essence(&content_type);
        let markup =
            if body.unsafe_markup().is_some() { Escape::MarkupWithCode } else { Escape::Markup };
        let escape = match &*essence {
            "text/plain" => Some(Escape::Text),
            "text/html" | "text/xml" | "application/xml" => Some(markup),
            other if other.ends_with("+xml") => Some(markup),
            other => is_json_essence(other).then_some(Escape::Json),
        };
        // Browsers guess the encoding of text that declares none.
        if ["text/plain", "text/html"].contains(&&*essence) && charset(&content_type).is_none() {
            content_type = value([content_type.as_bytes(), b"; charset=utf-8"].concat());
        }
        Self { body, content_type, escape }
    }

    /// Why a client's text may not stay text in this format, if so.
    pub fn injection_risk(&self) -> Option<String> {
        if !self.body.has_foreign_text() {
            return None;
        }
        let charset = charset(&self.content_type).filter(|name| name != "utf-8");
        match (self.escape, charset) {
            (None, _) => Some(format!(
                "client input in placeholders cannot be escaped for `{}`",
                essence(&self.content_type)
            )),
            (_, Some(name)) => {
                Some(format!("placeholders are written in UTF-8, but the charset is `{name}`"))
            }
            (Some(Escape::MarkupWithCode), None) => self.body.unsafe_markup().map(|position| {
                format!("client input in placeholders is percent-encoded {position}")
            }),
            (Some(Escape::Json | Escape::Markup | Escape::Text), None) => None,
        }
    }

    /// Returns the body of an error, and sets the headers that describe it.
    pub(crate) fn render(&self, vars: &TemplateVars<'_>, headers: &mut HeaderMap) -> String {
        headers.insert(CONTENT_TYPE, self.content_type.clone());
        if self.escape != Some(Escape::Json) {
            headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        }
        match self.escape {
            Some(escape) => self.body.text(vars, escape),
            // The same JSON, but without tags: browsers render some other types, such as `text/xsl`.
            None => self.body.text(vars, Escape::Json).replace('<', "\\u003c"),
        }
    }
}

fn charset(content_type: &HeaderValue) -> Option<String> {
    let text = content_type.to_str().ok()?.to_ascii_lowercase();
    let name = text.split(';').find_map(|parameter| parameter.trim().strip_prefix("charset="))?;
    Some(name.trim_matches('"').to_owned())
}

/// Takes `error` and `message` from the body, or else derives them from the status.
pub(crate) fn error_vars(status: StatusCode, body: &[u8], retry_after: Option<&str>) -> ErrorVars {
    let text = str::from_utf8(body).unwrap_or_default();
    let json = Json::parse(text).ok();
    let field = |name: &str| {
        let at = Pointer::from_names([name.to_owned()]).ok()?;
        json.clone()?.text(&at).ok()?.filter(|text| !text.is_empty())
    };
    let reason = status.canonical_reason().unwrap_or("Error");
    ErrorVars {
        status,
        retry_after: retry_after.and_then(|seconds| seconds.parse().ok()),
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
            let ErrorVars { error, message, body, .. } = error_vars(status, body.as_bytes(), None);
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
