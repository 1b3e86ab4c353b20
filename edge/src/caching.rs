//! Keeps shared caches from giving one caller's response to another (RFC 9111).
//!
//! An upstream's cache headers describe the request that it received and the body that it sent. The
//! edge changes both, and a cache in front of the edge sees neither change. The edge caches nothing
//! itself.

use http::header::{
    CACHE_CONTROL, ETAG, HeaderMap, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED, VARY,
};
use http::{HeaderValue, Method};
use tollgate_core::route::Match;

use crate::cache_policy::{CachePolicy, ResponseScope};
use crate::decide::Allowed;
use crate::header_value::value;
use crate::headers::cache_control::directives;
use crate::headers::edits::HeaderEdits;
use crate::headers::{join_vary, remove_if};
use crate::route_table::{Action, Route};
use crate::transform::BodyEdits;

/// Request headers whose value at the upstream depends on the caller, but which a cache in front
/// may not see at all.
const CALLER_HEADERS: [&str; 9] = [
    "x-real-ip",
    "x-forwarded-for",
    "x-request-id",
    "x-trace-id",
    "traceparent",
    "tracestate",
    "x-forwarded-client-cert",
    "client-cert",
    "client-cert-chain",
];

impl CachePolicy {
    /// The policy that a route's conditions, edits and templates need. `judges_callers` says
    /// whether it has a policy or reads credentials, even optional ones.
    pub fn for_route(matches: &Match, judges_callers: bool, route: &Route) -> Self {
        let legs = if let Action::Compose(compose) = &route.action { &*compose.legs } else { &[] };
        let forwards = || route.action.forwards();
        let transforms = || forwards().filter_map(|forward| forward.transform.as_deref());
        let mut responses = transforms().flat_map(|transform| &transform.response);
        let scope = if responses.any(BodyEdits::is_personal)
            || legs.iter().any(|leg| leg.response.is_personal())
        {
            ResponseScope::CallerBody
        } else if transforms().flat_map(|transform| &transform.request).any(BodyEdits::is_personal)
            || forwards().flat_map(|forward| &forward.query).any(|edits| edits.is_personal())
            || legs.iter().any(|leg| leg.target.is_personal())
            || legs.iter().flat_map(|leg| &leg.request).any(BodyEdits::is_personal)
            || route.response_headers.is_personal()
        {
            ResponseScope::Caller
        } else if matches.sources.is_empty() && !judges_callers {
            ResponseScope::Shared
        } else {
            ResponseScope::Restricted
        };
        let mut vary: Vec<_> = matches.headers.iter().map(|header| &*header.name).collect();
        vary.extend((!matches.cookies.is_empty()).then_some("cookie"));
        let edits = legs.iter().map(|leg| &leg.request_headers).chain([&route.request_headers]);
        Self {
            is_passthrough: false,
            scope,
            has_personal_errors: route.errors.as_ref().is_some_and(|it| it.body.is_personal()),
            vary: (!vary.is_empty()).then(|| value(vary.join(", "))),
            written: edits.flat_map(HeaderEdits::written).map(|it| it.as_str().into()).collect(),
        }
    }

    /// Leaves cache headers alone. An authenticated response without any still becomes private.
    pub fn passthrough() -> Self {
        Self { is_passthrough: true, ..Self::default() }
    }

    /// Whether every response is private, whatever the upstream and the header edits say.
    pub fn is_personal(&self) -> bool {
        self.scope >= ResponseScope::Caller
    }

    /// Makes a read unconditional if the upstream would confirm another caller's copy with 304.
    #[inline]
    pub(crate) fn prepare_request(&self, method: &Method, headers: &mut HeaderMap) {
        if self.is_personal() && method.is_safe() {
            headers.remove(IF_NONE_MATCH);
            headers.remove(IF_MODIFIED_SINCE);
        }
    }

    /// HOT PATH: corrects a response's cache headers. Returns whether the response is for this
    /// caller alone, for [`CachePolicy::enforce`].
    #[inline]
    pub(crate) fn inspect(&self, headers: &mut HeaderMap, allowed: &Allowed) -> bool {
        if allowed.is_private || self.scope == ResponseScope::Restricted {
            self.restrict(headers);
        }
        self.is_personal() || headers.contains_key(VARY) && self.varies_by_caller(headers, allowed)
    }

    /// Like [`CachePolicy::inspect`], for the headers that the route's edits leave.
    pub(crate) fn inspect_edited(&self, headers: &mut HeaderMap, allowed: &Allowed) -> bool {
        join_vary(headers);
        !self.is_passthrough && self.inspect(headers, allowed)
    }

    /// Makes a response private unless it says that it may be shared. RFC 9111 §3.5 has this rule
    /// only for `Authorization`, and nginx ignores it even there.
    fn restrict(&self, headers: &mut HeaderMap) {
        let (mut has_control, mut has_cdn_control) = (false, false);
        for name in headers.keys() {
            has_control |= name == CACHE_CONTROL;
            has_cdn_control |= is_cdn_directive(name.as_str());
        }
        if !has_control && (self.is_passthrough || !has_cdn_control) {
            headers.insert(CACHE_CONTROL, HeaderValue::from_static("private"));
        } else if !self.is_passthrough && !states_audience(headers) {
            make_private(headers);
        } else if has_cdn_control
            && !self.is_passthrough
            && directives(headers).any(forbids_sharing)
        {
            // For nginx and CDNs, these override even `private`.
            remove_cdn_directives(headers);
        }
    }

    /// Completes the cache headers after the route's header edits, which cannot undo this.
    #[inline]
    pub(crate) fn enforce(&self, headers: &mut HeaderMap, is_personal: bool) {
        if is_personal {
            make_private(headers);
            if self.scope == ResponseScope::CallerBody {
                headers.remove(ETAG);
                headers.remove(LAST_MODIFIED);
            }
        }
        if let Some(vary) = &self.vary {
            headers.append(VARY, vary.clone());
            join_vary(headers);
        }
    }

    /// Whether `Vary` names a header that the upstream and a cache see differently. For the cache,
    /// a header that is absent from two requests matches (RFC 9111 §4.1).
    fn varies_by_caller(&self, headers: &HeaderMap, allowed: &Allowed) -> bool {
        let is_hidden = |name: &str| {
            let is = |other: &str| name.eq_ignore_ascii_case(other);
            CALLER_HEADERS.into_iter().any(is)
                // The caller's credential may be in another place.
                || allowed.is_private && is("authorization")
                || allowed.set.iter().any(|(set, _)| is(set.as_str()))
                || allowed.remove.iter().any(|removed| is(removed.as_str()))
                || allowed.reserved.iter().any(is)
                || self.written.iter().any(|written| is(written))
        };
        let lines = headers.get_all(VARY).iter().map(HeaderValue::to_str);
        let mut lines = lines.filter(|_| !self.is_passthrough);
        lines.any(|line| line.ok().is_none_or(|line| line.split(',').map(str::trim).any(is_hidden)))
    }
}

/// Forbids shared caches to store the response. Its lifetime in the caller's own cache stays, and so
/// does `Expires`, which `private` overrides.
pub(crate) fn make_private(headers: &mut HeaderMap) {
    remove_cdn_directives(headers);
    let is_retained = |directive: &&str| {
        !["public", "private", "s-maxage"].iter().any(|name| has_name(directive, name))
    };
    let retained = directives(headers).filter(is_retained);
    let all: Vec<_> = std::iter::once("private").chain(retained).collect();
    let control = value(all.join(", "));
    headers.insert(CACHE_CONTROL, control);
}

/// Removes the headers that override `Cache-Control` for some shared caches.
pub(crate) fn remove_cdn_directives(headers: &mut HeaderMap) {
    remove_if(headers, is_cdn_directive);
}

/// The suffix covers `CDN-Cache-Control` and the vendors' other targeted fields (RFC 9213).
#[inline]
pub(crate) fn is_cdn_directive(name: &str) -> bool {
    matches!(name, "surrogate-control" | "edge-control" | "x-accel-expires")
        || name.ends_with("-cache-control")
}

/// Whether `Cache-Control` says if shared caches may store the response. `private="NAME"` does not:
/// it restricts only those headers.
fn states_audience(headers: &HeaderMap) -> bool {
    directives(headers).any(|directive| {
        forbids_sharing(directive)
            || has_name(directive, "public")
            || has_name(directive, "s-maxage")
    })
}

fn forbids_sharing(directive: &str) -> bool {
    ["private", "no-store"].iter().any(|name| directive.eq_ignore_ascii_case(name))
}

fn has_name(directive: &str, name: &str) -> bool {
    directive.split('=').next().is_some_and(|own| own.trim_end().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The `Cache-Control` that an authenticated caller gets.
    fn control(policy: &CachePolicy, lines: &[&'static str]) -> HeaderValue {
        let lines = lines.iter().map(|line| (CACHE_CONTROL, HeaderValue::from_static(line)));
        let mut headers: HeaderMap = lines.collect();
        let allowed = Allowed { is_private: true, ..Allowed::default() };
        let is_personal = policy.inspect(&mut headers, &allowed);
        policy.enforce(&mut headers, is_personal);
        headers[CACHE_CONTROL].clone()
    }

    #[test]
    fn authenticated_response_is_shared_only_explicitly() {
        for (lines, expected) in [
            (&[][..], "private"),
            (&["max-age=60"], "private, max-age=60"),
            (&["private=\"a, public\"", "no-cache"], "private, no-cache"),
            (&["Public, max-age=60"], "Public, max-age=60"),
            (&["s-maxage=60"], "s-maxage=60"),
            (&["no-store"], "no-store"),
        ] {
            assert_eq!(control(&CachePolicy::default(), lines), expected, "{lines:?}");
        }
        assert_eq!(control(&CachePolicy::passthrough(), &["max-age=60"]), "max-age=60");
        assert_eq!(control(&CachePolicy::passthrough(), &[]), "private");
    }

    #[test]
    fn private_response_loses_cdn_directives() {
        let allowed = Allowed { is_private: true, ..Allowed::default() };
        for (control, is_kept) in [("private", false), ("no-store", false), ("public", true)] {
            let mut headers = HeaderMap::new();
            headers.insert("x-accel-expires", 60.into());
            headers.insert(CACHE_CONTROL, HeaderValue::from_static(control));
            CachePolicy::default().inspect(&mut headers, &allowed);
            assert_eq!(headers.contains_key("x-accel-expires"), is_kept, "{control}");
        }
    }

    #[test]
    fn personal_response_loses_shared_directives() {
        let policy = CachePolicy { scope: ResponseScope::Caller, ..CachePolicy::default() };
        let lines = ["PUBLIC, max-age=5", "s-maxage=60, no-cache=\"a, b\""];
        assert_eq!(control(&policy, &lines), "private, max-age=5, no-cache=\"a, b\"");
    }
}
