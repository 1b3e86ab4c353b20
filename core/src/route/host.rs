//! Host normalization and host patterns.

use std::borrow::Cow;

/// A host, or all its subdomains.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum HostPattern {
    /// Exactly this host.
    Exact(Box<str>),
    /// A suffix with a leading dot: `*.shop` matches `a.shop` and `a.b.shop`, not `shop`.
    Suffix(Box<str>),
}

/// Normalizes an authority's host: lower case, no port, no trailing dot. An IPv6 address keeps its
/// brackets. Returns `None` if invalid.
pub fn normalize_host(authority: &str) -> Option<Cow<'_, str>> {
    // Fast path: nearly all hosts are already normalized, but for a port.
    let end = authority.bytes().position(|byte| !IS_SIMPLE[usize::from(byte)]);
    let (name, rest) = authority.split_at(end.unwrap_or(authority.len()));
    if !name.is_empty() && !name.ends_with('.') && is_port(rest) {
        return Some(name.into());
    }
    let name = match authority.rfind(']') {
        Some(end) if authority.starts_with('[') => {
            let (address, rest) = authority.split_at(end + 1);
            is_port(rest).then_some(address)?
        }
        Some(_) => return None,
        None => match authority.split_once(':') {
            Some((name, port)) => port.bytes().all(|byte| byte.is_ascii_digit()).then_some(name)?,
            None => authority,
        },
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._[]:".contains(&byte);
    let is_name = !name.is_empty() && !name.ends_with('.') && name.bytes().all(is_allowed);
    if !is_name {
        return None;
    }
    let has_upper = name.bytes().any(|byte| byte.is_ascii_uppercase());
    Some(if has_upper { name.to_ascii_lowercase().into() } else { name.into() })
}

/// Whether `rest` is empty, or a colon and digits.
fn is_port(rest: &str) -> bool {
    match rest.as_bytes() {
        [] => true,
        [first, port @ ..] => *first == b':' && port.iter().all(u8::is_ascii_digit),
    }
}

/// The bytes of a host name that needs no normalization.
const IS_SIMPLE: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < 256 {
        table[byte] = matches!(byte as u8, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        byte += 1;
    }
    table
};

impl HostPattern {
    /// Parses a host, optionally prefixed with `*.`.
    pub fn parse(text: &str) -> Option<Self> {
        let (is_wildcard, name) = match text.strip_prefix("*.") {
            Some(name) => (true, name),
            None => (false, text),
        };
        let has_port = !name.starts_with('[') && name.contains(':') || name.contains("]:");
        let name = normalize_host(name).filter(|_| !has_port)?;
        Some(if is_wildcard {
            Self::Suffix(format!(".{name}").into())
        } else {
            Self::Exact(name.into())
        })
    }

    /// Whether a normalized host matches.
    pub fn matches(&self, host: &str) -> bool {
        match self {
            Self::Exact(name) => **name == *host,
            Self::Suffix(suffix) => host.len() > suffix.len() && host.ends_with(&**suffix),
        }
    }

    /// Greater is more specific.
    pub(super) fn specificity(&self) -> usize {
        match self {
            // Outranks every suffix.
            Self::Exact(_) => usize::MAX,
            Self::Suffix(suffix) => suffix.len(),
        }
    }
}
