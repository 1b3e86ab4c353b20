//! What an `http` provider tells its service about a request.
//!
//! A call is built from the question's text alone, and that text is the cache's key. So no result
//! is reused for a request that the service could have told apart.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use tollgate_core::query::{self, Syntax};
use tollgate_core::route::{HeaderLookup as _, normalize_host};

use super::TOKEN_BYTES_MAX;
use crate::{AuthRequest, CredentialError, CredentialSource, Identity, reasons};

/// A part of a request that a service gets beside the credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SentPart {
    /// The method.
    Method,
    /// `http` or `https`.
    Scheme,
    /// The host, as routes match it.
    Host,
    /// The path, as routes match it.
    Path,
    /// The query, without any provider's credentials.
    Query,
    /// The client's address.
    Ip,
    /// The caller, as the route's other providers have verified it.
    Identity,
    /// A header, in lower case.
    Header(Box<str>),
    /// A cookie.
    Cookie(Box<str>),
}

/// OPA's `input`. Edges keep it for open requests, so no field may be renamed.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Question {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) credential: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) method: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) scheme: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) host: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) query: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ip: Option<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) identity: Option<Caller>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) headers: BTreeMap<Box<str>, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) cookies: BTreeMap<Box<str>, String>,
    /// The place of the credential, as an index of the provider's `from`.
    #[serde(skip_serializing_if = "is_first")]
    pub(crate) from: usize,
}

/// The fields of an [`Identity`] that a service gets. A field without a value is left out,
/// because `null` counts as defined in Rego.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Caller {
    provider: Box<str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<Box<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) email: Option<Box<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client: Option<Box<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tier: Option<Box<str>>,
    pub(super) roles: Vec<Box<str>>,
    pub(super) scopes: Vec<Box<str>>,
}

impl Question {
    /// The `parts` of a request, except its path. No query parameter of `hidden` is included.
    pub(crate) fn new(
        parts: &[SentPart],
        request: &AuthRequest<'_>,
        caller: Option<&Identity>,
        hidden: &[&CredentialSource],
    ) -> Result<Self, CredentialError> {
        let mut question = Self::default();
        for part in parts {
            match part {
                SentPart::Method => question.method = Some(request.method.to_owned()),
                SentPart::Scheme => question.scheme = Some(request.scheme.to_owned()),
                SentPart::Host => question.host = normalize_host(request.host).map(Into::into),
                SentPart::Path => {}
                SentPart::Query => question.query = Some(visible_query(request, hidden)),
                SentPart::Ip => question.ip = request.source.map(|it| it.to_canonical()),
                SentPart::Identity => question.identity = caller.map(Caller::new),
                SentPart::Header(name) => {
                    if let Some(value) = request.headers.header_value(name) {
                        question.headers.insert(name.clone(), value.into_owned());
                    }
                }
                SentPart::Cookie(name) => {
                    if let Some(value) = CredentialSource::Cookie(name.clone()).find(request)? {
                        question.cookies.insert(name.clone(), value.into_owned());
                    }
                }
            }
        }
        Ok(question)
    }

    /// The question as JSON, unless that is too long to send.
    pub(crate) fn to_text(&self) -> Result<String, CredentialError> {
        let text = serde_json::to_string(self).ok().filter(|text| text.len() <= TOKEN_BYTES_MAX);
        text.ok_or(CredentialError::Malformed(reasons::TOO_LONG_FOR_SERVICE))
    }
}

impl Caller {
    fn new(identity: &Identity) -> Self {
        Self {
            provider: Box::from(&*identity.provider),
            user: identity.user.clone(),
            email: identity.email.clone(),
            client: identity.client.clone(),
            tier: identity.tier.clone(),
            roles: identity.roles.clone(),
            scopes: identity.scopes.clone(),
        }
    }
}

fn visible_query(request: &AuthRequest<'_>, hidden: &[&CredentialSource]) -> String {
    let is_hidden = |name: &str| {
        let name = percent_encoding::percent_decode_str(name).decode_utf8_lossy();
        hidden.iter().any(|it| matches!(it, CredentialSource::Query(own) if **own == *name))
    };
    let is_visible =
        |pair: &&str| !query::parameters(pair, Syntax::Strict).any(|it| is_hidden(it.name));
    Vec::from_iter(request.query().split('&').filter(is_visible)).join("&")
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_first(index: &usize) -> bool {
    *index == 0
}
