//! The response to a denied request.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::error_code::ErrorCode;

use crate::{Unavailable, jwt};

/// A denial. The client gets a generic code and message that do not reveal the cause; `reason` is
/// for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The kind, which determines the status.
    pub kind: DenialKind,
    /// The cause as a short code; never contains client input.
    pub reason: &'static str,
    /// The offending header, if any, as the client spelled it. Also logged.
    pub header: Option<Box<str>>,
    /// Whether the cause is an invalid API key.
    pub is_wrong_key: bool,
    /// The JWT error, if that is the cause.
    pub token: Option<jwt::JwtError>,
    /// Values of `WWW-Authenticate` (RFC 9110 §11.6.1), one for each authentication scheme.
    pub challenges: Vec<Cow<'static, str>>,
    /// Replaces the response that the kind has.
    pub response: Option<Arc<CustomResponse>>,
}

/// A response with a status, message or body of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomResponse {
    /// The HTTP status.
    pub status: u16,
    /// The message for gRPC clients, which read no body.
    pub message: Box<str>,
    /// The body.
    pub body: Box<str>,
    /// The body's media type.
    pub content_type: Box<str>,
    /// Further headers, with names in lower case.
    pub headers: Box<[(&'static str, Box<str>)]>,
    /// Whether the message or the body contains [`Self::RETRY_AFTER`].
    pub names_retry_after: bool,
}

impl CustomResponse {
    /// The only placeholder of a limit's message and body. Other braces are text.
    pub const RETRY_AFTER: &str = "{retry_after}";

    /// Bytes of a body that nginx can pass on. It gets the body in a header, and by default has
    /// 4 KiB for all headers.
    pub const BODY_BYTES_MAX: usize = 2 << 10;

    /// The usual JSON error of `kind`, with another message.
    pub fn new(kind: DenialKind, message: &str) -> Self {
        let (code, quoted) = (kind.code(), serde_json::Value::from(message));
        let body = format!(r#"{{"error":"{code}","message":{quoted}}}"#).into();
        Self {
            status: kind.status(),
            message: message.into(),
            body,
            content_type: JSON.into(),
            headers: Box::default(),
            names_retry_after: false,
        }
    }

    /// Whether [`Self::headers`] has this name.
    pub fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|(own, _)| *own == name)
    }

    /// A limit's response with its wait. If no wait helps, the usual message replaces one that
    /// promises a time, and a body gets `null`.
    #[must_use]
    pub fn with_retry_after(&self, seconds: Option<&str>) -> Self {
        let kind = DenialKind::Limited;
        let fill = |text: &str| text.replace(Self::RETRY_AFTER, seconds.unwrap_or("null")).into();
        let mut filled = Self {
            status: self.status,
            message: fill(&self.message),
            body: fill(&self.body),
            content_type: self.content_type.clone(),
            headers: self.headers.clone(),
            names_retry_after: false,
        };
        if seconds.is_none() && filled.message != self.message {
            filled.message = kind.message().into();
            if self.body == Self::new(kind, &self.message).body {
                filled.body = kind.body().into();
            }
        }
        filled
    }
}

const JSON: &str = "application/json";

tollgate_core::declare_errors! {
    /// Kinds of denial, each with a status and an error code.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum DenialKind {
        /// The path or the credentials are ambiguous, a limit cannot count the request, or the
        /// proxy's check request is malformed.
        Invalid = 400 "invalid_request",
        /// The request has a header that only the proxy may set, or names one in `Connection`. The
        /// message names the header.
        Reserved = 400 "reserved_header",
        /// The credential is missing or invalid. `WWW-Authenticate` says what the route accepts.
        Unauthenticated = 401 "unauthenticated",
        /// The route or its policy denies the request, or the API key is suspended or revoked.
        Forbidden = 403 "forbidden",
        /// The credential lacks a required scope (RFC 6750 §3.1).
        Scope = 403 "insufficient_scope",
        /// No route matches.
        NoRoute = 404 "no_route",
        /// A limit is exhausted, or the address has sent too many invalid API keys. `Retry-After`
        /// says when to retry.
        Limited = 429 "rate_limited",
        /// A JWKS, an issuer, a service, the counter store or the nodes are unavailable. For counters, `on_unavailable`
        /// of the limit and the route applies.
        Unavailable = 503 "unavailable",
        /// Tollgate has a bug.
        Internal = 500 "internal",
    }
}

impl DenialKind {
    /// Every kind.
    pub const ALL: [Self; 9] = [
        Self::Invalid,
        Self::Reserved,
        Self::Unauthenticated,
        Self::Forbidden,
        Self::Scope,
        Self::NoRoute,
        Self::Limited,
        Self::Unavailable,
        Self::Internal,
    ];

    /// The HTTP status.
    pub const fn status(self) -> u16 {
        self.error_code().status()
    }

    /// The code of gRPC and of `google.rpc.Status`; never 0.
    pub const fn grpc_code(self) -> u8 {
        match self {
            Self::Invalid | Self::Reserved => 3,
            Self::Unauthenticated => 16,
            Self::Forbidden | Self::Scope => 7,
            Self::NoRoute => 5,
            Self::Limited => 8,
            Self::Unavailable => 14,
            Self::Internal => 13,
        }
    }

    /// The machine-readable error code; part of the API.
    pub const fn code(self) -> &'static str {
        self.error_code().name()
    }

    /// The human-readable message.
    pub const fn message(self) -> &'static str {
        self.texts().0
    }

    /// The usual JSON body.
    pub const fn body(self) -> &'static str {
        self.texts().1
    }

    /// The message and the whole body. Floods are denied, so a denial must not allocate its body.
    const fn texts(self) -> (&'static str, &'static str) {
        macro_rules! texts {
            ($code:literal, $message:literal) => {
                ($message, concat!(r#"{"error":""#, $code, r#"","message":""#, $message, r#""}"#))
            };
        }
        match self {
            Self::Invalid => texts!(
                "invalid_request",
                "the request's path, host or credentials are malformed or ambiguous"
            ),
            Self::Reserved => texts!(
                "reserved_header",
                "the request contains a header that only the proxy may set"
            ),
            Self::Unauthenticated => texts!("unauthenticated", "a valid credential is required"),
            Self::Forbidden => texts!("forbidden", "access denied"),
            Self::Scope => texts!("insufficient_scope", "the credential lacks a required scope"),
            Self::NoRoute => texts!("no_route", "no route matches this request"),
            Self::Limited => texts!("rate_limited", "too many requests"),
            Self::Unavailable => texts!("unavailable", "authorization is unavailable"),
            Self::Internal => texts!("internal", "internal error"),
        }
    }
}

impl Denial {
    /// A denial without challenges.
    pub const fn new(reason: ErrorCode) -> Self {
        let kind = match reason.status() {
            400 | 413 | 415 => DenialKind::Invalid,
            401 => DenialKind::Unauthenticated,
            403 => DenialKind::Forbidden,
            404 => DenialKind::NoRoute,
            429 => DenialKind::Limited,
            503 => DenialKind::Unavailable,
            _ => DenialKind::Internal,
        };
        Self::with_kind(kind, reason)
    }

    /// A denial whose kind does not follow from the reason's status.
    pub const fn with_kind(kind: DenialKind, reason: ErrorCode) -> Self {
        Self {
            kind,
            reason: reason.name(),
            header: None,
            is_wrong_key: false,
            token: None,
            challenges: Vec::new(),
            response: None,
        }
    }

    /// A denial that tells the client what to correct.
    pub fn with_message(reason: ErrorCode, message: &str) -> Self {
        let denial = Self::new(reason);
        let response =
            CustomResponse { status: reason.status(), ..CustomResponse::new(denial.kind, message) };
        Self { response: Some(Arc::new(response)), ..denial }
    }

    /// The HTTP status.
    pub fn status(&self) -> u16 {
        self.response.as_ref().map_or(self.kind.status(), |response| response.status)
    }

    /// The code of gRPC and of `google.rpc.Status`; never 0.
    pub fn grpc_code(&self) -> u8 {
        let is_unavailable = self.status() == DenialKind::Unavailable.status();
        if is_unavailable { DenialKind::Unavailable.grpc_code() } else { self.kind.grpc_code() }
    }

    /// The human-readable message.
    pub fn message(&self) -> &str {
        self.response.as_ref().map_or(self.kind.message(), |response| &response.message)
    }

    /// The media type of [`Self::body`].
    pub fn content_type(&self) -> &str {
        self.response.as_ref().map_or(JSON, |response| &response.content_type)
    }

    /// The headers of the response, except those of its body and of limits. A name may repeat.
    #[inline]
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let own = self.response.as_ref().map_or(&[][..], |response| &response.headers);
        let challenges = self.challenges.iter().map(|value| ("www-authenticate", &**value));
        challenges.chain(own.iter().map(|(name, value)| (*name, &**value)))
    }

    /// The response body.
    pub fn body(&self) -> Cow<'static, str> {
        if let Some(response) = &self.response {
            return response.body.to_string().into();
        }
        // None has a character that JSON would need escaped: a test proves it, and a header's name
        // has no quote.
        let (code, message) = (self.kind.code(), self.kind.message());
        match &self.header {
            Some(name) => format!(r#"{{"error":"{code}","message":"{message}: {name}"}}"#).into(),
            None => self.kind.body().into(),
        }
    }
}

impl From<Unavailable> for Denial {
    fn from(Unavailable(reason): Unavailable) -> Self {
        Self::new(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_have_json_and_error_status() {
        for kind in DenialKind::ALL {
            let body: serde_json::Value =
                serde_json::from_str(&Denial::with_kind(kind, crate::reasons::POLICY).body())
                    .unwrap();
            assert_eq!(body["error"], kind.code());
            assert_eq!(body["message"], kind.message());
            assert!(kind.status() >= 400 && kind.grpc_code() != 0);
        }
        let denied = Denial {
            header: Some("x_user_id".into()),
            ..Denial::with_kind(DenialKind::Reserved, crate::reasons::POLICY)
        };
        let body: serde_json::Value = serde_json::from_str(&denied.body()).unwrap();
        assert!(body["message"].as_str().unwrap().ends_with(": x_user_id"), "{body}");
    }
}
