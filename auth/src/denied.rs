//! What a client is told whose request does not go on.

use std::borrow::Cow;

use crate::{Invalid, Unavailable, jwt};

/// A denial. What it tells the client is a word and a sentence that are the same for every cause that a
/// client could use to find something out; `reason` is for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denied {
    /// What kind it is.
    pub kind: Kind,
    /// The cause, as a word; nothing that the client sent is in it.
    pub reason: &'static str,
    /// The header that it is about, if it is one, as its client spelled it: for logs, too.
    pub header: Option<Box<str>>,
    /// Whether the cause is an API key that does not count.
    pub is_wrong_key: bool,
    /// What was wrong with a signed token, if that is the cause.
    pub token: Option<jwt::Refused>,
    /// Values of `WWW-Authenticate` (RFC 9110 §11.6.1), one for each way to show something.
    pub challenges: Vec<Cow<'static, str>>,
}

/// Kinds of denials; each has a status and a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The request can be understood in two ways (400).
    Invalid,
    /// It brings a header that only the proxy may set (400).
    Reserved,
    /// Nothing was shown, or nothing that counts (401).
    Unauthenticated,
    /// Who it is, is known, and may not (403).
    Forbidden,
    /// The credential was not given for this (403, RFC 6750 §3.1).
    Scope,
    /// No route is for this request (404).
    NoRoute,
    /// A limit is reached (429).
    Limited,
    /// Somebody who has to be asked does not answer (503).
    Unavailable,
    /// A defect (500).
    Internal,
}

impl Kind {
    /// All of them.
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
        match self {
            Self::Invalid | Self::Reserved => 400,
            Self::Unauthenticated => 401,
            Self::Forbidden | Self::Scope => 403,
            Self::NoRoute => 404,
            Self::Limited => 429,
            Self::Unavailable => 503,
            Self::Internal => 500,
        }
    }

    /// The code of gRPC and of `google.rpc.Status`; never 0.
    pub const fn grpc(self) -> u8 {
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

    /// A word that programs may match on; part of the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Invalid => "invalid_request",
            Self::Reserved => "reserved_header",
            Self::Unauthenticated => "unauthenticated",
            Self::Forbidden => "forbidden",
            Self::Scope => "insufficient_scope",
            Self::NoRoute => "no_route",
            Self::Limited => "rate_limited",
            Self::Unavailable => "unavailable",
            Self::Internal => "internal",
        }
    }

    /// A sentence for people.
    pub const fn message(self) -> &'static str {
        match self {
            Self::Invalid => "the request's path or credentials are ambiguous",
            Self::Reserved => "the request brings a header that only the proxy may set",
            Self::Unauthenticated => "a valid credential is needed",
            Self::Forbidden => "this is not allowed",
            Self::Scope => "the credential was not given for this",
            Self::NoRoute => "there is nothing here",
            Self::Limited => "too many requests",
            Self::Unavailable => "authorization is unavailable",
            Self::Internal => "internal error",
        }
    }
}

impl Denied {
    /// A denial without challenges.
    pub const fn new(kind: Kind, reason: &'static str) -> Self {
        Self {
            kind,
            reason,
            header: None,
            is_wrong_key: false,
            token: None,
            challenges: Vec::new(),
        }
    }

    /// The body of the answer, as JSON.
    pub fn body(&self) -> String {
        // None has a character that JSON would need escaped: a test proves it, and a header's name has no quote.
        let (word, message) = (self.kind.word(), self.kind.message());
        match &self.header {
            Some(name) => format!(r#"{{"error":"{word}","message":"{message}: {name}"}}"#),
            None => format!(r#"{{"error":"{word}","message":"{message}"}}"#),
        }
    }
}

impl From<Invalid> for Denied {
    fn from(invalid: Invalid) -> Self {
        match invalid {
            Invalid::Malformed(reason) => Self::new(Kind::Invalid, reason),
            Invalid::Refused(reason) => Self::new(Kind::Unauthenticated, reason),
            Invalid::Key(reason) => {
                Self { is_wrong_key: true, ..Self::new(Kind::Unauthenticated, reason) }
            }
            Invalid::Token(refused) => {
                let denied = Self::new(Kind::Unauthenticated, refused.word());
                Self { token: Some(refused), ..denied }
            }
            Invalid::Suspended(reason) => Self::new(Kind::Forbidden, reason),
        }
    }
}

impl From<Unavailable> for Denied {
    fn from(Unavailable(reason): Unavailable) -> Self {
        Self::new(Kind::Unavailable, reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_denial_has_a_body_of_json_and_no_code_of_success() {
        for kind in Kind::ALL {
            let body: serde_json::Value =
                serde_json::from_str(&Denied::new(kind, "x").body()).unwrap();
            assert_eq!(body["error"], kind.word());
            assert_eq!(body["message"], kind.message());
            assert!(kind.status() >= 400 && kind.grpc() != 0);
        }
        let denied =
            Denied { header: Some("x_user_id".into()), ..Denied::new(Kind::Reserved, "x") };
        let body: serde_json::Value = serde_json::from_str(&denied.body()).unwrap();
        assert!(body["message"].as_str().unwrap().ends_with(": x_user_id"), "{body}");
    }
}
