//! Validates the response with which routes deny a request that is over a limit.

use std::sync::Arc;

use http::HeaderValue;
use tollgate_auth::{CustomResponse, DenialKind};
use tollgate_core::limit::Window;

use super::Field;
use crate::quantity::WindowText;
use crate::raw::RawLimit;

const PAYMENT_REQUIRED: u16 = 402;

const MESSAGE_BYTES_MAX: usize = 1 << 10;

/// The limit's own response; `None` if it has the usual one.
pub(super) fn validate(field: &Field<'_>, raw: &RawLimit) -> Option<Arc<CustomResponse>> {
    let (limited, unavailable) = (DenialKind::Limited, DenialKind::Unavailable.status());
    let status = raw.status.unwrap_or(limited.status());
    if ![PAYMENT_REQUIRED, limited.status(), unavailable].contains(&status) {
        field.key("status").reject(
            format!("`status` must be 402, 429 or 503, found {status}"),
            "use 429 or 402 for a client's own quota, and 503 for a limit that protects the upstream",
        );
    }
    for (key, text, max) in [
        ("message", &raw.message, MESSAGE_BYTES_MAX),
        ("body", &raw.body, CustomResponse::BODY_BYTES_MAX),
    ] {
        if text.len() > max {
            field
                .key(key)
                .error(format!("`{key}` must be at most {max} bytes, found {}", text.len()));
        }
    }
    match &raw.content_type {
        Some(_) if raw.body.is_empty() => field.key("content_type").requires("body"),
        Some(text) if !text.contains('/') || HeaderValue::from_bytes(text.as_bytes()).is_err() => {
            field.key("content_type").expected("a media type such as `text/html`", text);
        }
        _ => {}
    }
    let message = match &*raw.message {
        "" if raw.concurrent.is_some() => "too many concurrent requests",
        "" if raw.window == Some(WindowText::Named(Window::ENDLESS)) => "not enough credits",
        "" if status == limited.status() && raw.body.is_empty() => return None,
        "" => limited.message(),
        own => own.trim_end(),
    };
    let mut response = CustomResponse { status, ..CustomResponse::new(limited, message) };
    let placeholder = CustomResponse::RETRY_AFTER;
    response.names_retry_after = message.contains(placeholder) || raw.body.contains(placeholder);
    if !raw.body.is_empty() {
        response.body = raw.body.as_str().into();
        if let Some(content_type) = &raw.content_type {
            response.content_type = content_type.as_str().into();
        } else if tollgate_json::Json::parse(&raw.body.replace(placeholder, "1")).is_err() {
            response.content_type = "text/plain; charset=utf-8".into();
        }
    }
    Some(Arc::new(response))
}
