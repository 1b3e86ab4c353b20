//! What of a request's headers goes on, and what is said in them of where it came from.

pub(crate) mod edits;
pub(crate) mod forwarded;
pub(crate) mod hop;
pub(crate) mod ids;
mod rfc7239;
pub(crate) mod trace;

use std::borrow::Cow;

use http::HeaderMap;

/// Takes headers away. A request has few, and mostly none that goes: looking at each costs less than looking for
/// those that might be there.
pub(crate) fn leave_out(headers: &mut HeaderMap, goes: impl Fn(&str) -> bool) {
    let gone: Vec<_> = headers.keys().filter(|name| goes(name.as_str())).cloned().collect();
    for name in gone {
        headers.remove(name);
    }
}

/// Headers as routes are matched against them.
#[derive(Debug)]
pub(crate) struct Lines<'a>(pub(crate) &'a HeaderMap);

impl tollgate_core::route::Lines for Lines<'_> {
    fn line(&self, name: &str) -> Option<Cow<'_, str>> {
        let mut lines = self.0.get_all(name).iter();
        let mut lines = lines.by_ref().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let first = lines.next()?;
        Some(lines.fold(first, |all, line| Cow::Owned(format!("{all},{line}"))))
    }
}
