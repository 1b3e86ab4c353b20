//! Rewrites Tollgate's own errors into the forms that the SDKs of language models and MCP read.
//!
//! An SDK that does not find its form shows only the status, and drops the code and the message.
//! The upstream's errors never pass through here.

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Response};
use serde_json::{Map, Value, json};
use tollgate_core::limit::headers::SHOULD_RETRY;
use tollgate_core::response::UsageFormat;
use tollgate_core::route::HeaderLookup;

use crate::header_value::value;

/// The form in which an API reports errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorForm {
    OpenAi,
    Anthropic,
    /// `google.rpc.Status`.
    Google,
    /// Its `code` is a word, and no number as in Google's other APIs.
    GeminiInteractions,
    Bedrock,
    Mcp,
}

/// What an error's headers say about trying again.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetryAdvice<'a> {
    /// The value of `Retry-After`.
    pub after: Option<&'a str>,
    /// Whether the wait is long or endless, so that the error has `x-should-retry: false`.
    pub is_lasting: bool,
}

/// A denial in its route's format.
#[derive(Debug)]
pub struct FormattedDenial {
    /// The headers that describe the body.
    pub headers: HeaderMap,
    /// The body.
    pub body: String,
}

/// The content of an error in Tollgate's own form.
struct OwnError<'a> {
    status: u16,
    code: &'a str,
    message: &'a str,
    retry: RetryAdvice<'a>,
}

impl ErrorForm {
    /// The form of the API that reports its usage in this format.
    pub(crate) const fn of_usage(usage: UsageFormat) -> Self {
        match usage {
            UsageFormat::OpenAiChat
            | UsageFormat::OpenAiResponses
            | UsageFormat::OpenAiEmbeddings => Self::OpenAi,
            UsageFormat::Anthropic => Self::Anthropic,
            UsageFormat::Gemini | UsageFormat::GeminiEmbeddings => Self::Google,
            UsageFormat::GeminiInteractions => Self::GeminiInteractions,
            UsageFormat::Bedrock => Self::Bedrock,
        }
    }

    /// No setting marks a route for MCP, but its clients' messages can be told by their headers.
    pub(crate) fn of_request(method: &str, headers: &dyn HeaderLookup) -> Option<Self> {
        if method != "POST" {
            return None;
        }
        // Every message must accept both types (MCP, "Streamable HTTP"). Clients of GraphQL name
        // them too, among others, and the first message of a handshake has no header of MCP yet.
        let accept = headers.header_value(ACCEPT.as_str())?;
        if !accept.contains("text/event-stream") || !accept.contains("application/json") {
            return None;
        }
        if accept.split(',').count() == 2 || headers.header_value("mcp-protocol-version").is_some()
        {
            return Some(Self::Mcp);
        }
        None
    }

    /// Rewrites a response that Tollgate has made; see [`Self::render`].
    #[cold]
    pub(crate) fn apply(self, response: &mut Response<Bytes>) {
        let headers = response.headers();
        let retry = RetryAdvice {
            after: headers.get(RETRY_AFTER).and_then(|seconds| seconds.to_str().ok()),
            is_lasting: headers.contains_key(SHOULD_RETRY),
        };
        if let Some(formatted) = self.render(response.status().as_u16(), response.body(), retry) {
            response.headers_mut().remove(CONTENT_LENGTH);
            response.headers_mut().extend(formatted.headers);
            *response.body_mut() = formatted.body.into();
        }
    }

    /// The error in this form. `None` if `body` is not in Tollgate's own, because the operator or
    /// a provider has written it.
    pub(crate) fn render(
        self,
        status: u16,
        body: &[u8],
        retry: RetryAdvice<'_>,
    ) -> Option<FormattedDenial> {
        let members: Map<String, Value> = serde_json::from_slice(body).ok()?;
        if status < 400 || members.len() != 2 {
            return None;
        }
        let code = members.get("error")?.as_str()?;
        let message = members.get("message")?.as_str()?;
        let error = OwnError { status, code, message, retry };
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let body = match self {
            Self::OpenAi => error.openai(),
            Self::Anthropic => error.anthropic(),
            Self::Google => error.google(),
            Self::GeminiInteractions => error.gemini_interactions(&mut headers),
            Self::Bedrock => error.bedrock(&mut headers),
            Self::Mcp => error.mcp(),
        };
        Some(FormattedDenial { headers, body: body.to_string() })
    }
}

impl OwnError<'_> {
    /// Whether a budget is spent, as opposed to a rate that passes within a minute.
    const fn is_quota(&self) -> bool {
        self.status == 402 || self.status == 429 && self.retry.is_lasting
    }

    fn seconds(&self) -> Option<u64> {
        self.retry.after?.parse().ok()
    }

    fn openai(&self) -> Value {
        let kind = match self.status {
            _ if self.is_quota() => "insufficient_quota",
            401 => "authentication_error",
            403 => "permission_error",
            429 => "rate_limit_error",
            500.. => "server_error",
            _ => "invalid_request_error",
        };
        json!({"error": {"message": self.message, "type": kind, "param": null, "code": self.code}})
    }

    fn anthropic(&self) -> Value {
        let kind = match self.status {
            401 => "authentication_error",
            402 => "billing_error",
            403 => "permission_error",
            404 => "not_found_error",
            429 => "rate_limit_error",
            503 => "overloaded_error",
            504 => "timeout_error",
            500.. => "api_error",
            _ => "invalid_request_error",
        };
        let details = json!({"error_code": self.code});
        json!({"type": "error", "error": {"type": kind, "message": self.message, "details": details}})
    }

    fn google(&self) -> Value {
        let name = match self.status {
            401 => "UNAUTHENTICATED",
            403 => "PERMISSION_DENIED",
            404 => "NOT_FOUND",
            402 | 429 => "RESOURCE_EXHAUSTED",
            502 | 503 => "UNAVAILABLE",
            504 => "DEADLINE_EXCEEDED",
            500.. => "INTERNAL",
            _ => "INVALID_ARGUMENT",
        };
        let mut details = vec![json!({
            "@type": "type.googleapis.com/google.rpc.ErrorInfo",
            "reason": self.code,
            "domain": "tollgate",
        })];
        if let Some(seconds) = self.seconds() {
            details.push(json!({
                "@type": "type.googleapis.com/google.rpc.RetryInfo",
                "retryDelay": format!("{seconds}s"),
            }));
        }
        let Self { status, message, .. } = self;
        json!({"error": {"code": status, "message": message, "status": name, "details": details}})
    }

    fn gemini_interactions(&self, headers: &mut HeaderMap) -> Value {
        // Google's SDK ignores `x-should-retry`, and would sleep through a `Retry-After` of a month.
        // This header takes precedence, so that it backs off for a few seconds and then fails.
        if self.retry.is_lasting {
            headers.insert("retry-after-ms", HeaderValue::from_static("0"));
        }
        json!({"error": {"code": self.code, "message": self.message}})
    }

    fn bedrock(&self, headers: &mut HeaderMap) -> Value {
        let kind = match self.status {
            // AWS's SDKs do not retry this one if their model of the operation lists it.
            _ if self.is_quota() => "ServiceQuotaExceededException",
            401 | 403 => "AccessDeniedException",
            404 => "ResourceNotFoundException",
            429 => "ThrottlingException",
            502 | 503 => "ServiceUnavailableException",
            504 => "ModelTimeoutException",
            500.. => "InternalServerException",
            _ => "ValidationException",
        };
        // They drop the part from the colon on, and show their callers the headers but no body.
        headers.insert("x-amzn-errortype", value(format!("{kind}:{}", self.code)));
        // They do not read `Retry-After`.
        if let Some(seconds) = self.seconds()
            && !self.retry.is_lasting
        {
            headers.insert("x-amz-retry-after", seconds.saturating_mul(1000).into());
        }
        json!({"__type": kind, "error": self.code, "message": self.message})
    }

    /// The request's ID is in its body, which a denial does not read. MCP leaves the codes outside
    /// of JSON-RPC's range to applications, so the status serves as one.
    fn mcp(&self) -> Value {
        let mut data = json!({"error": self.code});
        if let Some(seconds) = self.seconds() {
            data["retry_after"] = seconds.into();
        }
        let error = json!({"code": self.status, "message": self.message, "data": data});
        json!({"jsonrpc": "2.0", "id": null, "error": error})
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::headers::HeaderLines;

    const OWN: &[u8] = br#"{"error":"rate_limited","message":"a \"b\""}"#;

    #[test]
    fn only_own_errors_are_rewritten() {
        let render = |status, body| ErrorForm::OpenAi.render(status, body, RetryAdvice::default());
        let body: Value = serde_json::from_str(&render(429, OWN).unwrap().body).unwrap();
        assert_eq!(body["error"]["message"], "a \"b\"");
        assert!(render(302, OWN).is_none());
        for other in [
            &b""[..],
            b"<html>",
            br#"{"error":{"code":1},"message":"a"}"#,
            br#"{"error":"a","message":"b","plan":"c"}"#,
        ] {
            assert!(render(429, other).is_none());
        }
    }

    #[test]
    fn only_messages_of_mcp_are_recognized() {
        const BOTH: &str = "application/json, text/event-stream";
        const GRAPHQL: &str = "application/graphql+json, application/json, text/event-stream";
        for (method, accept, has_version, is_mcp) in [
            ("POST", BOTH, false, true),
            ("POST", "text/event-stream,application/json;q=0.9", false, true),
            ("POST", GRAPHQL, true, true),
            ("POST", GRAPHQL, false, false),
            ("POST", "application/json, */*", false, false),
            ("GET", BOTH, true, false),
        ] {
            let mut headers = HeaderMap::from_iter([(ACCEPT, value(accept))]);
            if has_version {
                headers.insert("mcp-protocol-version", value("2026-07-28"));
            }
            let form = ErrorForm::of_request(method, &HeaderLines(&headers));
            assert_eq!(form.is_some(), is_mcp, "{method} {accept}");
        }
    }
}
