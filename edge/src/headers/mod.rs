//! Header handling: stripping, forwarding information, IDs and edits.

pub(crate) mod accept_encoding;
mod body_headers;
pub(crate) mod cache_control;
pub(crate) mod cdn_loop;
pub(crate) mod edits;
pub(crate) mod forwarded;
pub(crate) mod hop_by_hop;
pub(crate) mod protected;
pub(crate) mod rate_limit;
pub(crate) mod request_id;
mod rfc7239;
pub(crate) mod trace;

use std::borrow::Cow;

use http::header::VARY;
use http::{HeaderMap, HeaderValue};

pub(crate) use self::body_headers::BodyHeaders;
use crate::header_value::value;

/// Removes matching headers. Requests have few headers and usually no match, so a scan is cheaper
/// than lookups.
pub(crate) fn remove_if(headers: &mut HeaderMap, should_remove: impl Fn(&str) -> bool) {
    // One match, such as a credential, needs no allocation.
    let (mut first, mut others) = (None, Vec::new());
    for name in headers.keys() {
        match (should_remove(name.as_str()), &first) {
            (false, _) => {}
            (true, None) => first = Some(name.clone()),
            (true, Some(_)) => others.push(name.clone()),
        }
    }
    let Some(first) = first else { return };
    headers.remove(first);
    for name in others {
        headers.remove(name);
    }
}

/// Adds the headers of which a response has no value of its own.
#[cold]
pub(crate) fn add_absent(headers: &mut HeaderMap, mut more: HeaderMap) {
    remove_if(&mut more, |name| headers.contains_key(name));
    headers.extend(more);
}

/// Leaves one `Vary` line. nginx before 1.23 reads only the last, so a line that the edge adds would
/// hide the upstream's `Vary: Cookie`.
pub(crate) fn join_vary(headers: &mut HeaderMap) {
    if headers.get_all(VARY).iter().nth(1).is_some() {
        let lines: Vec<_> = headers.get_all(VARY).iter().map(HeaderValue::as_bytes).collect();
        let joined = value(lines.join(&b", "[..]));
        headers.insert(VARY, joined);
    }
}

/// Adds a name to `Vary`, unless it is covered already, and leaves one line.
pub(crate) fn add_vary(headers: &mut HeaderMap, name: &str) {
    let lines = headers.get_all(VARY).iter().filter_map(|line| line.to_str().ok());
    let mut listed = lines.flat_map(|line| line.split(',')).map(str::trim);
    if !listed.any(|listed| listed == "*" || listed.eq_ignore_ascii_case(name)) {
        headers.append(VARY, value(name));
    }
    join_vary(headers);
}

/// The first value of a header that most requests lack: a scan is cheaper than hashing its name.
#[inline]
pub(crate) fn find<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a HeaderValue> {
    headers.keys().find(|key| key.as_str() == name).and_then(|key| headers.get(key))
}

/// Headers as routes are matched against them.
#[derive(Debug)]
pub(crate) struct HeaderLines<'a>(pub(crate) &'a HeaderMap);

impl tollgate_core::route::HeaderLookup for HeaderLines<'_> {
    fn header_value(&self, name: &str) -> Option<Cow<'_, str>> {
        let mut lines = self.0.get_all(name).iter();
        let mut lines = lines.by_ref().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let first = lines.next()?;
        Some(lines.fold(first, |all, line| Cow::Owned(format!("{all},{line}"))))
    }
}
