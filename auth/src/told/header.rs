//! Names of headers: which may be set, and which reserved.

use super::reserved::{folded, is_under};

/// Bytes of a name.
const NAME_BYTES_MAX: usize = 64;

/// Headers that say how a message is framed, routed or kept apart from others. `_` is `-` here, too.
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

/// Beginnings of headers that a proxy speaks with itself, or with the next one.
const PROXIES: [&str; 2] = ["x-envoy-", "x-forwarded-"];

/// Headers that carry what a client shows of itself.
const CREDENTIALS: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];

/// Why a header cannot be set or reserved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadHeader {
    /// It is none that HTTP/1.1 could have, or one of HTTP/2's own.
    #[error(
        "`{0}` is no name of a header: letters, digits and `-`, at most {NAME_BYTES_MAX}, as in `x-user-id`"
    )]
    Name(String),
    /// It belongs to the connection or to the proxy.
    #[error("`{0}` is the proxy's own and cannot be set or reserved here")]
    Proxy(String),
    /// It would replace the client's credentials.
    #[error("`{0}` replaces the client's credentials: it must be allowed explicitly")]
    Authorization(String),
    /// It would have too many spellings.
    #[error("`{0}` has more than {max} of `-` and `_`", max = super::reserved::DASHES_MAX)]
    Dashes(String),
    /// A wildcard that takes away nearly everything, or is in the middle.
    #[error("`{0}` is no prefix: at least two letters and one `*` at the end, as in `x-auth-*`")]
    Prefix(String),
    /// Where a value would come from.
    #[error(
        "`{0}` is not a known value: there are identity.user, identity.email, identity.roles, \
         identity.client, identity.tier, identity.provider, and claims.NAME"
    )]
    Source(String),
    /// An upstream could not tell them apart.
    #[error("`{0}` is set twice; `-` and `_` are the same for many upstreams")]
    Twice(String),
    /// More than a request has room for.
    #[error("more than {0} of them")]
    Many(usize),
}

/// A header's name in lower case.
pub(super) fn name(text: &str) -> Result<Box<str>, BadHeader> {
    if !is_name(text) {
        return Err(BadHeader::Name(text.to_owned()));
    }
    if is_one_of(&FRAMING, text) {
        return Err(BadHeader::Proxy(text.to_owned()));
    }
    Ok(text.to_ascii_lowercase().into())
}

/// The beginning of names that may be reserved all together, of a text that ends in `*`.
pub(super) fn prefix(text: &str) -> Result<Box<str>, BadHeader> {
    let prefix = text.strip_suffix('*').unwrap_or(text);
    let letters = prefix.bytes().filter(u8::is_ascii_alphanumeric).count();
    if !is_name(prefix) || letters < 2 {
        return Err(BadHeader::Prefix(text.to_owned()));
    }
    if FRAMING.iter().any(|own| is_under(own, prefix)) {
        return Err(BadHeader::Proxy(text.to_owned()));
    }
    Ok(prefix.to_ascii_lowercase().into())
}

/// HTTP has more characters for names (RFC 9110 §5.1); no header that anybody means has them.
fn is_name(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_letter)
}

fn is_one_of(names: &[&str], name: &str) -> bool {
    names.iter().any(|one| folded(one).eq(folded(name)))
}

/// The name of a header that may be set.
pub(super) fn settable(text: &str, may_authorize: bool) -> Result<Box<str>, BadHeader> {
    let name = name(text)?;
    let is_proxys = PROXIES.iter().any(|own| is_under(&name, own));
    if is_proxys || is_one_of(&["forwarded", "via"], &name) {
        return Err(BadHeader::Proxy(text.to_owned()));
    }
    if is_one_of(&CREDENTIALS, &name) && !may_authorize {
        return Err(BadHeader::Authorization(text.to_owned()));
    }
    Ok(name)
}
