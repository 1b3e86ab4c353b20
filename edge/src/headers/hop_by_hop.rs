//! Hop-by-hop headers (RFC 9110 §7.6.1).

use std::sync::LazyLock;

use http::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderName, TE, UPGRADE};
use tollgate_core::name_set::NameSet;
use tollgate_core::route::HeaderLookup as _;

use super::{HeaderLines, remove_if};

/// The headers that no hop forwards, whatever `Connection` says.
static HOP_BY_HOP: LazyLock<NameSet> = LazyLock::new(|| {
    NameSet::new([
        "connection",
        "keep-alive",
        "proxy-connection",
        "http2-settings",
        "proxy-authenticate",
        "proxy-authorization",
        "te",
        "transfer-encoding",
        "upgrade",
    ])
});

/// Headers that a client may not remove via `Connection`, because upstreams rely on them
/// (CVE-2024-45410).
const PROTECTED: [&str; 10] = [
    "cdn-loop",
    "host",
    "content-length",
    "transfer-encoding",
    "authorization",
    "cookie",
    "forwarded",
    "x-real-ip",
    "x-request-id",
    "traceparent",
];

/// Also stripped from requests. Some frameworks let the last two override the path, bypassing
/// authorization (CVE-2018-14773).
static REQUEST_ONLY: LazyLock<NameSet> =
    LazyLock::new(|| NameSet::new(["trailer", "x-original-url", "x-rewrite-url"]));

/// Whether a header is hop-by-hop.
pub(crate) fn is_hop_by_hop(name: &str) -> bool {
    HOP_BY_HOP.contains(name)
}

/// Whether no request keeps this header.
pub(super) fn is_stripped(name: &str) -> bool {
    is_hop_by_hop(name) || REQUEST_ONLY.contains(name)
}

/// The connection options that a request carried.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HopOptions {
    /// `TE: trailers`: the client accepts trailers.
    pub(crate) trailers: bool,
    /// The protocols in `Upgrade`, with commas between them.
    upgrade: Option<Box<str>>,
}

impl HopOptions {
    /// The protocols to which the client asks to switch, the preferred one first.
    pub(crate) fn upgrades(&self) -> Option<impl Iterator<Item = &str>> {
        self.upgrade.as_deref().map(tokens)
    }
}

/// `Connection` names a protected header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProtectedError;

/// Strips hop-by-hop headers from a request.
///
/// # Errors
/// [`ProtectedError`] if `Connection` names a protected header.
pub(crate) fn strip_hop_by_hop(headers: &mut HeaderMap) -> Result<HopOptions, ProtectedError> {
    if !headers.keys().any(|name| is_stripped(name.as_str())) {
        return Ok(HopOptions::default());
    }
    let has = |name: HeaderName, token: &str| {
        let mut values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
        values.any(|value| tokens(value).any(|one| one.eq_ignore_ascii_case(token)))
    };
    let options = HopOptions {
        trailers: headers.contains_key(TE) && has(TE, "trailers"),
        upgrade: (headers.contains_key(UPGRADE) && has(CONNECTION, "upgrade"))
            .then(|| HeaderLines(headers).header_value("upgrade").unwrap_or_default().into()),
    };
    strip(headers, |name| {
        let is_protected = PROTECTED.contains(&name) || name.starts_with("x-forwarded-");
        if is_protected { Err(ProtectedError) } else { Ok(()) }
    })?;
    remove_if(headers, |name| REQUEST_ONLY.contains(name));
    Ok(options)
}

/// Strips hop-by-hop headers from a response. `Trailer` stays, or trailers would not be written.
pub(crate) fn strip_response(headers: &mut HeaderMap) {
    if headers.keys().any(|name| is_hop_by_hop(name.as_str())) {
        let _ = strip(headers, |_| Ok(()));
    }
}

/// Strips trailers or an interim response, which cannot have a length either (RFC 9110 §6.5.1,
/// §8.6). HTTP/2 treats a hop-by-hop field in them as an error.
pub(crate) fn strip_unframed(headers: &mut HeaderMap) {
    strip_response(headers);
    remove_if(headers, |name| name == CONTENT_LENGTH);
}

fn strip(
    headers: &mut HeaderMap,
    check: impl Fn(&str) -> Result<(), ProtectedError>,
) -> Result<(), ProtectedError> {
    if headers.contains_key(CONNECTION) {
        let named: Vec<_> = headers
            .get_all(CONNECTION)
            .iter()
            .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
            // An option that is not text must not hide the others.
            .filter_map(|name| str::from_utf8(name.trim_ascii()).ok())
            // Skip the common tokens, which need no removal of their own.
            .filter(|name| !["keep-alive", "close", "upgrade", ""].contains(name))
            .map(str::to_ascii_lowercase)
            .collect();
        for name in named {
            check(&name)?;
            headers.remove(name.as_str());
        }
    }
    remove_if(headers, is_hop_by_hop);
    Ok(())
}

fn tokens(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|token| !token.is_empty())
}
