//! A header that is set, and where its value comes from.

use std::borrow::Cow;

use serde_json::Value;

use super::escape::{join, sanitize};
use super::header_name::{self, HeaderError};
use crate::Identity;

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
    /// `claims.NAME`, or `claims.NAME.NAME` for what is inside: a text, number or boolean, or a
    /// list of them with commas between. Names have no dots.
    Claim(Box<[Box<str>]>),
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
            _ => {
                let path = text.strip_prefix("claims.").unwrap_or_default();
                if path.split('.').any(str::is_empty) {
                    return Err(HeaderError::Source(text.to_owned()));
                }
                Self::Claim(path.split('.').map(Into::into).collect())
            }
        })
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

    /// The header value for an identity, of any length.
    pub(super) fn value<'a>(&'a self, identity: &'a Identity) -> Option<Cow<'a, str>> {
        let value = match &self.source {
            // Set on nearly every request: no list is made for it.
            HeaderSource::Roles => join(identity.roles.iter().map(|role| (&**role).into())),
            source => match source.lookup(identity)? {
                SourceValue::One(Cow::Borrowed(text)) => sanitize(text),
                SourceValue::One(text) => text,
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

    fn lookup<'a>(&'a self, identity: &'a Identity) -> Option<SourceValue<'a>> {
        let text = match self {
            Self::User => identity.user.as_deref()?,
            Self::Email => identity.email.as_deref()?,
            Self::Client => identity.client.as_deref()?,
            Self::Tier => identity.tier.as_deref()?,
            Self::Provider => &*identity.provider,
            Self::Text(fixed) => fixed,
            Self::Roles => {
                return Some(SourceValue::List(
                    identity.roles.iter().map(|role| (&**role).into()).collect(),
                ));
            }
            Self::Claim(path) => return claim(identity, path),
        };
        Some(SourceValue::One(text.into()))
    }
}

fn claim<'a>(identity: &'a Identity, path: &[Box<str>]) -> Option<SourceValue<'a>> {
    let (first, rest) = path.split_first()?;
    let found = identity.claims.as_deref()?.get(&**first)?;
    let found = rest.iter().try_fold(found, |inside, name| inside.as_object()?.get(&**name))?;
    Some(match found {
        // All or nothing: a list without one of its elements would say something else.
        Value::Array(all) => SourceValue::List(all.iter().map(scalar).collect::<Option<Vec<_>>>()?),
        _ => SourceValue::One(scalar(found)?),
    })
}

/// A JSON scalar as text.
fn scalar(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.as_str().into()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
