//! A header that is set, and where its value comes from.

use std::borrow::Cow;

use serde_json::Value;

use super::escape::{join, sanitize};
use super::header_name::{self, HeaderError};
use crate::{CertificateField, Identity, claim};

/// A header injected into upstream requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Injection {
    name: Box<str>,
    source: HeaderSource,
}

/// The source of a header's value. If the identity lacks it, the header is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeaderSource {
    /// `identity.user`
    User,
    /// `identity.email`
    Email,
    /// `identity.roles`, with commas between them; a comma in one is `%2C`.
    Roles,
    /// `identity.client`
    Client,
    /// `identity.tier`
    Tier,
    /// `identity.provider`
    Provider,
    /// `identity.scopes`, written as the roles are.
    Scopes,
    /// `identity.key_id`: an API key's ID, which is no secret.
    KeyId,
    /// `identity.certificate` and its fields.
    Certificate(CertificateField),
    /// The path of a claim, such as `claims.org.id`. A list of scalars has commas between them, and
    /// other lists and objects are JSON.
    Claim(Box<str>),
    /// Always the same.
    Text(Box<str>),
}

impl HeaderSource {
    /// Reads `identity.…` or `claims.…`.
    ///
    /// # Errors
    /// [`HeaderError::Source`] lists the valid sources.
    pub fn parse(text: &str) -> Result<Self, HeaderError> {
        Ok(match text {
            "identity.user" => Self::User,
            "identity.email" => Self::Email,
            "identity.roles" => Self::Roles,
            "identity.client" => Self::Client,
            "identity.tier" => Self::Tier,
            "identity.provider" => Self::Provider,
            "identity.scopes" => Self::Scopes,
            "identity.key_id" => Self::KeyId,
            "identity.certificate" => Self::Certificate(CertificateField::Whole),
            "identity.certificate.name" => Self::Certificate(CertificateField::Name),
            "identity.certificate.subject" => Self::Certificate(CertificateField::Subject),
            "identity.certificate.fingerprint" => Self::Certificate(CertificateField::Fingerprint),
            _ if claim::is_prefixed(text) => Self::Claim(text.into()),
            _ => return Err(HeaderError::Source(text.to_owned())),
        })
    }

    /// Whether the value needs more of a client certificate than its names and fingerprint.
    pub const fn needs_certificate(&self) -> bool {
        matches!(self, Self::Certificate(CertificateField::Subject | CertificateField::Whole))
    }
}

impl Injection {
    /// A header with this name. `may_authorize` says that it may be one of those that carry the
    /// client's credentials: `authorization`, `proxy-authorization` or `cookie`.
    ///
    /// # Errors
    /// [`HeaderError`] for a name that is no header's, or the proxy's own: `host`, `connection`,
    /// `content-length`, `x-envoy-…`, `x-forwarded-…` and the like.
    pub fn new(name: &str, source: HeaderSource, may_authorize: bool) -> Result<Self, HeaderError> {
        Ok(Self { name: header_name::parse_settable(name, may_authorize)?, source })
    }

    /// In lower case.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) const fn source(&self) -> &HeaderSource {
        &self.source
    }

    /// The header value for an identity, of any length.
    pub(super) fn value<'a>(&'a self, identity: &'a Identity) -> Option<Cow<'a, str>> {
        let value = match &self.source {
            // Set on nearly every request: no list is made for it.
            HeaderSource::Roles => join(identity.roles.iter().map(|role| (&**role).into())),
            source => match source.lookup(identity)? {
                SourceValue::One(Cow::Borrowed(text)) => sanitize(text),
                SourceValue::One(Cow::Owned(text)) => sanitize(&text).into_owned().into(),
                SourceValue::List(texts) => join(texts),
            },
        };
        // Omit empty values, so that an empty name cannot pass for a real one.
        Some(value).filter(|value| !value.is_empty())
    }
}

/// A value taken from an identity.
enum SourceValue<'a> {
    /// Borrowed, if it is a text.
    One(Cow<'a, str>),
    List(Vec<Cow<'a, str>>),
}

impl HeaderSource {
    /// The unescaped value for an identity; lists are comma-joined.
    pub fn plain<'a>(&'a self, identity: &'a Identity) -> Option<Cow<'a, str>> {
        let value = match self.lookup(identity)? {
            SourceValue::One(text) => text,
            SourceValue::List(texts) => texts.join(",").into(),
        };
        Some(value).filter(|value| !value.is_empty())
    }

    /// Why a claim or a certificate gives no value; `None` if it gives one or this is neither.
    pub(crate) fn explain_absence(&self, identity: &Identity) -> Option<String> {
        if let Self::Certificate(field) = self
            && field.read(identity).is_none()
        {
            let cause = match CertificateField::Name.read(identity) {
                Some(_) => "the proxy did not report the whole client certificate",
                None => "no `certificate` provider authenticated the request",
            };
            return Some(cause.to_owned());
        }
        let Self::Claim(path) = self else { return None };
        Some(match claim_at(identity, path) {
            _ if self.plain(identity).is_some() => return None,
            _ if identity.claims.is_none() => format!("`{path}` requires authentication by JWT"),
            None => format!("`{path}` is not in the JWT"),
            Some(Value::Null) => format!("`{path}` is null in the JWT"),
            Some(_) => format!("`{path}` is empty in the JWT"),
        })
    }

    fn lookup<'a>(&'a self, identity: &'a Identity) -> Option<SourceValue<'a>> {
        let text = match self {
            Self::User => identity.user.as_deref()?,
            Self::Email => identity.email.as_deref()?,
            Self::Client => identity.client.as_deref()?,
            Self::Tier => identity.tier.as_deref()?,
            Self::Provider => &*identity.provider,
            Self::Text(fixed) => fixed,
            Self::KeyId => identity
                .key
                .as_deref()
                .or_else(|| identity.parts().find_map(|it| it.key.as_deref()))?,
            Self::Roles => return Some(list(&identity.roles)),
            Self::Scopes => return Some(list(&identity.scopes)),
            Self::Certificate(field) => return field.read(identity).map(SourceValue::One),
            Self::Claim(path) => return claim_value(claim_at(identity, path)?),
        };
        Some(SourceValue::One(text.into()))
    }
}

fn list(texts: &[Box<str>]) -> SourceValue<'_> {
    SourceValue::List(texts.iter().map(|text| (&**text).into()).collect())
}

fn claim_at<'a>(identity: &'a Identity, path: &str) -> Option<&'a Value> {
    claim::find_prefixed(identity.claims.as_deref()?, path)
}

fn claim_value(value: &Value) -> Option<SourceValue<'_>> {
    let flat = match value {
        Value::Null => return None,
        Value::Array(all) => {
            all.iter().map(claim::scalar).collect::<Option<_>>().map(SourceValue::List)
        }
        one => claim::scalar(one).map(SourceValue::One),
    };
    Some(flat.unwrap_or_else(|| SourceValue::One(value.to_string().into())))
}
