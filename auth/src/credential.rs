//! Extracts credentials from headers, query parameters and cookies.

use std::borrow::Cow;

use tollgate_core::query::{self, Syntax};

use crate::reasons;
use crate::{AuthRequest, CredentialError, cookies};

/// Where in a request to look for a credential.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CredentialSource {
    /// A header, whose value is a scheme and the credential (RFC 9110 §11.4), or the credential
    /// alone.
    Header {
        /// In lower case.
        name: Box<str>,
        /// Case-insensitive; `None` if the value has no scheme.
        scheme: Option<Box<str>>,
    },
    /// A query parameter. These leak into logs and histories.
    Query(Box<str>),
    /// A cookie.
    Cookie(Box<str>),
}

/// Different credentials are ambiguous: an upstream could pick any of them.
const MULTIPLE: CredentialError = CredentialError::Malformed(reasons::SEVERAL_CREDENTIALS);

impl CredentialSource {
    /// `Authorization: Bearer` (RFC 6750 §2.1).
    pub fn bearer() -> Self {
        Self::Header { name: "authorization".into(), scheme: Some("Bearer".into()) }
    }

    /// Extracts the credential, if present. An empty value, as a logout or an unset variable leaves
    /// it, is no credential, and neither is a scheme by itself.
    ///
    /// # Errors
    /// [`CredentialError::Malformed`] if there are different ones, or it cannot be read in one way.
    pub fn find<'a>(
        &self,
        request: &AuthRequest<'a>,
    ) -> Result<Option<Cow<'a, str>>, CredentialError> {
        match self {
            Self::Header { name, scheme } => {
                let bare = scheme.as_deref().unwrap_or_default().as_bytes();
                let values = request.headers.all(name).map(<[u8]>::trim_ascii);
                let values =
                    values.filter(|value| !value.is_empty() && !value.eq_ignore_ascii_case(bare));
                let Some(value) = at_most_one(values)? else { return Ok(None) };
                let scheme = scheme.as_deref();
                parse_line(value, scheme).or_else(|_| parse_joined(value, scheme))
            }
            // The names must be spelled alike too, because proxies strip one spelling.
            Self::Query(name) => at_most_one(parameters(request, name))?
                .map(|(_, value)| parse_query(value))
                .transpose(),
            Self::Cookie(name) => {
                let values = cookies::values_of(&request.headers, name);
                let value = at_most_one(values.filter(|value| !value.is_empty()))?;
                if value.is_some() && cookies::has_hidden_twin(&request.headers, name) {
                    return Err(MULTIPLE);
                }
                value.map(parse_header).transpose()
            }
        }
    }

    /// Whether the credential follows this scheme in a header.
    pub fn has_scheme(&self, name: &str) -> bool {
        matches!(self, Self::Header { scheme: Some(own), .. } if own.eq_ignore_ascii_case(name))
    }

    /// Whether both can find the same credential.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Header { name, scheme: Some(scheme) }, Self::Header { name: theirs, .. }) => {
                name == theirs && other.has_scheme(scheme)
            }
            _ => self == other,
        }
    }

    /// The credential's carrier, so that it can be stripped before forwarding.
    pub fn carrier<'a>(&'a self, request: &AuthRequest<'a>) -> Option<Carrier<'a>> {
        match self {
            Self::Header { name, .. } => Some(Carrier::Header(name)),
            Self::Query(name) => {
                parameters(request, name).next().map(|(name, _)| Carrier::Query(name))
            }
            Self::Cookie(name) => Some(Carrier::Cookie(name)),
        }
    }

    /// The lower-case name of the header that carries the credential, if any.
    pub(crate) fn header(&self) -> Option<&str> {
        match self {
            Self::Header { name, .. } => Some(name),
            Self::Cookie(_) => Some("cookie"),
            Self::Query(_) => None,
        }
    }
}

/// The header, cookie or query parameter that carries a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier<'a> {
    /// A header, in lower case.
    Header(&'a str),
    /// A query parameter, spelled as received.
    Query(&'a str),
    /// A cookie, beside which there may be others.
    Cookie(&'a str),
}

/// Non-empty parameters with this name in any percent-encoding, since upstreams decode names.
pub(crate) fn parameters<'a, 'n>(
    request: &AuthRequest<'a>,
    name: &'n str,
) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a, 'n> {
    let query = request.target.split_once('?').map_or("", |(_, query)| query);
    let pairs = query::parameters(query, Syntax::Strict).map(|it| (it.name, it.value));
    let pairs = pairs.filter(|(_, value)| !value.is_empty());
    pairs.filter(|(key, _)| percent_encoding::percent_decode_str(key).eq(name.bytes()))
}

/// The one value, however often it is repeated.
fn at_most_one<T: PartialEq>(
    mut all: impl Iterator<Item = T>,
) -> Result<Option<T>, CredentialError> {
    let Some(first) = all.next() else { return Ok(None) };
    if all.all(|other| other == first) { Ok(Some(first)) } else { Err(MULTIPLE) }
}

#[inline]
fn parse_line<'a>(
    value: &'a [u8],
    scheme: Option<&str>,
) -> Result<Option<Cow<'a, str>>, CredentialError> {
    let Some(scheme) = scheme else { return parse_header(value).map(Some) };
    let found = strip_scheme(value, scheme);
    if found.is_none() && has_folded_scheme(value, scheme) {
        return Err(MULTIPLE);
    }
    found.map(parse_header).transpose()
}

/// Reads equal lines that a proxy has joined with commas.
#[cold]
fn parse_joined<'a>(
    value: &'a [u8],
    scheme: Option<&str>,
) -> Result<Option<Cow<'a, str>>, CredentialError> {
    let line = at_most_one(value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii))?;
    let found = parse_line(line.unwrap_or_default(), scheme)?;
    found.filter(|text| !text.is_empty()).map(Some).ok_or(MULTIPLE)
}

/// The text after the scheme; `None` for a different scheme.
fn strip_scheme<'a>(value: &'a [u8], scheme: &str) -> Option<&'a [u8]> {
    let (first, rest) = value.split_at_checked(scheme.len())?;
    let is_match = first.eq_ignore_ascii_case(scheme.as_bytes());
    (is_match && matches!(rest.first(), None | Some(b' '))).then(|| rest.trim_ascii())
}

/// Whether a later line of a comma-joined header has this scheme; an upstream may use it.
fn has_folded_scheme(value: &[u8], scheme: &str) -> bool {
    let mut lines = value.split(|byte| *byte == b',').skip(1);
    lines.any(|line| strip_scheme(line.trim_ascii(), scheme).is_some())
}

/// Credentials contain no comma or space; one indicates joined header lines (RFC 9110 §5.3).
fn parse_header(value: &[u8]) -> Result<Cow<'_, str>, CredentialError> {
    // No short circuit, so that this vectorizes: tokens are long.
    let is_plain =
        value.iter().fold(true, |all, byte| all & byte.is_ascii_graphic() & (*byte != b','));
    match std::str::from_utf8(value) {
        Ok(text) if is_plain => Ok(text.into()),
        _ if value.contains(&b',') => Err(MULTIPLE),
        _ => Err(CredentialError::Malformed(reasons::UNREADABLE_CREDENTIAL)),
    }
}

fn parse_query(value: &str) -> Result<Cow<'_, str>, CredentialError> {
    let decoded = percent_encoding::percent_decode_str(value).decode_utf8();
    let decoded = decoded.ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()));
    decoded.ok_or(CredentialError::Malformed(reasons::UNREADABLE_CREDENTIAL))
}

#[cfg(test)]
#[path = "credential_tests.rs"]
mod tests;
