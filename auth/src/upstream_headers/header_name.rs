//! Validates header names for injection and reservation.

use super::reserved::{folded, has_prefix};

/// Bytes of a name.
const NAME_BYTES_MAX: usize = 64;

/// Headers that say how a message is framed, routed or kept apart from others. `_` is `-` here,
/// too.
const FRAMING: [&str; 10] = [
    "host",
    "content-length",
    "transfer-encoding",
    "connection",
    "proxy-connection",
    "keep-alive",
    "te",
    "trailer",
    "upgrade",
    "expect",
];

/// Envoy compares this prefix without a final hyphen.
const ENVOY_PREFIX: &str = "x-envoy";

/// Headers that carry client credentials.
const CREDENTIALS: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];

/// Why a header cannot be set or reserved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// Not a valid HTTP/1.1 name, or an HTTP/2 pseudo-header.
    #[error(
        "invalid header name `{0}`: expected 1 to {NAME_BYTES_MAX} letters, digits, `-` and `_`, \
         such as `x-user-id`"
    )]
    Name(String),
    /// The header belongs to the connection or to the proxy.
    #[error(
        "header `{0}` is managed by the proxy and cannot be an identity header or a reserved \
         header"
    )]
    Proxy(String),
    /// The header would replace the client's credentials.
    #[error("header `{0}` carries the client's credentials and cannot be an identity header")]
    Authorization(String),
    /// The name would have too many spellings.
    #[error(
        "header name `{0}` has more than {max} hyphens and underscores",
        max = super::reserved::DASHES_MAX
    )]
    Dashes(String),
    /// A wildcard that is too broad or not at the end.
    #[error(
        "invalid header prefix `{0}`: expected at least two letters followed by `*`, such as \
         `x-auth-*`"
    )]
    Prefix(String),
    /// Unknown value source.
    #[error(
        "unknown identity value `{0}`: expected `identity.user`, `identity.email`, \
         `identity.roles`, `identity.client`, `identity.tier`, `identity.provider`, \
         `identity.scopes`, `identity.key_id`, `identity.certificate` (or its `.name`, `.subject` \
         or `.fingerprint`), `claims.NAME` or `claims[\"NAME\"]`"
    )]
    Source(String),
    /// An upstream could not tell them apart.
    #[error("header `{0}` is set twice; many upstreams treat `-` and `_` as the same character")]
    Duplicate(String),
    /// Too many headers.
    #[error("too many identity headers or reserved headers: at most {0} are allowed")]
    TooMany(usize),
}

/// Whether Envoy ignores what ext_proc does to a header of this name, as its default
/// `mutation_rules` say.
pub fn is_envoy_header(name: &str) -> bool {
    has_prefix(name, ENVOY_PREFIX)
}

/// Whether every proxy lets Tollgate remove a header of this name from a request.
pub fn is_removable_header(name: &str) -> bool {
    !is_envoy_header(name) && !is_one_of(&FRAMING, name)
}

/// A header's name in lower case.
pub(super) fn parse_name(text: &str) -> Result<Box<str>, HeaderError> {
    if !is_name(text) {
        return Err(HeaderError::Name(text.to_owned()));
    }
    if is_one_of(&FRAMING, text) {
        return Err(HeaderError::Proxy(text.to_owned()));
    }
    Ok(text.to_ascii_lowercase().into())
}

/// Parses a reserved prefix from text ending in `*`.
pub(super) fn parse_prefix(text: &str) -> Result<Box<str>, HeaderError> {
    let prefix = text.strip_suffix('*').unwrap_or(text);
    let letters = prefix.bytes().filter(u8::is_ascii_alphanumeric).count();
    if !is_name(prefix) || letters < 2 {
        return Err(HeaderError::Prefix(text.to_owned()));
    }
    if FRAMING.iter().any(|own| has_prefix(own, prefix)) {
        return Err(HeaderError::Proxy(text.to_owned()));
    }
    Ok(prefix.to_ascii_lowercase().into())
}

/// Stricter than RFC 9110 §5.1; real headers do not use the other characters.
fn is_name(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_letter)
}

fn is_one_of(names: &[&str], name: &str) -> bool {
    names.iter().any(|one| folded(one).eq(folded(name)))
}

/// The name of a header that may be set.
pub(super) fn parse_settable(text: &str, may_authorize: bool) -> Result<Box<str>, HeaderError> {
    let name = parse_name(text)?;
    let is_proxy_owned = is_envoy_header(&name) || has_prefix(&name, "x-forwarded-");
    if is_proxy_owned || is_one_of(&["forwarded", "via"], &name) {
        return Err(HeaderError::Proxy(text.to_owned()));
    }
    if is_one_of(&CREDENTIALS, &name) && !may_authorize {
        return Err(HeaderError::Authorization(text.to_owned()));
    }
    Ok(name)
}
