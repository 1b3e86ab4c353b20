//! Undoes a route's rewrite in the URLs and cookies of response headers, as nginx's
//! `proxy_redirect` and `proxy_cookie_path` do. Bodies stay as they are.
//!
//! No host is ever written, so that no request header can choose where a redirect leads. A URL of
//! the upstream becomes a path, which the client resolves against its own (RFC 9110 §10.2.2).

use std::borrow::Cow;

use http::header::{CONTENT_LOCATION, LOCATION, REFRESH, SET_COOKIE};
use http::{HeaderMap, HeaderValue};

use crate::access_record::AccessRecord;
use crate::redirect::host_and_port;
use crate::request_context::RequestContext;
use crate::route_table::Forward;

/// Rewrites the headers of the response that `record` describes.
#[inline(never)]
pub(crate) fn apply(
    headers: &mut HeaderMap,
    ctx: &RequestContext<'_>,
    forward: &Forward,
    record: &AccessRecord,
) {
    if ![LOCATION, CONTENT_LOCATION, REFRESH, SET_COOKIE].iter().any(|it| headers.contains_key(it))
    {
        return;
    }
    let service = forward.services().find(|it| record.service.as_ref() == Some(&it.name));
    let service = service.unwrap_or(&forward.service);
    let hosts = forward.host.iter().chain(&service.host).filter_map(|host| host.to_str().ok());
    let endpoints = service.endpoints.iter().chain(&record.endpoint).map(|it| &**it);
    let (pattern, target) = (&ctx.matches.path, forward.target.as_ref());
    let (public_base, upstream_base) =
        target.map(|it| it.bases(pattern, ctx.path)).unwrap_or_default();
    let reverse = ReverseRewrite {
        public_base,
        upstream_base,
        target: target.and_then(|it| it.apply(pattern, ctx.path, None)),
        public_host: host_and_port(ctx.host),
        upstream_hosts: hosts.chain(endpoints).map(host_and_port).collect(),
    };
    for (name, value) in headers {
        let text = || str::from_utf8(value.as_bytes()).ok();
        let changed = match name.as_str() {
            "location" | "content-location" => text().and_then(|it| reverse.url(it)).map(Vec::from),
            "refresh" => text().and_then(|it| reverse.refresh(it)).map(Vec::from),
            "set-cookie" => Some(reverse.cookie(value.as_bytes())),
            _ => None,
        };
        if let Some(Ok(changed)) = changed.map(HeaderValue::try_from) {
            *value = changed;
        }
    }
}

/// A host's normalized name, and its port.
type Host<'a> = (Cow<'a, str>, Option<u16>);

/// The names that the client and the upstream of one request have for the same resources. Its
/// methods return `None` for a value that stays.
struct ReverseRewrite<'a> {
    public_base: &'a str,
    upstream_base: String,
    /// The target that the upstream got, if the route rewrites paths.
    target: Option<String>,
    public_host: Host<'a>,
    upstream_hosts: Vec<Host<'a>>,
}

impl ReverseRewrite<'_> {
    fn url(&self, url: &str) -> Option<String> {
        let (url, suffix) = url.split_at(url.find(['?', '#']).unwrap_or(url.len()));
        let schemes = ["//", "http://", "https://"];
        let (origin, path) = match schemes.iter().find_map(|it| strip_ignoring_case(url, it)) {
            Some(rest) => {
                let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                let origin = self.origin(url.strip_suffix(path)?, authority)?;
                (origin, self.path(if path.is_empty() { "/" } else { path })?)
            }
            None if url.starts_with('/') => ("", self.path(url)?),
            None => ("", self.path(&self.resolve(url)?)?),
        };
        // Browsers read `//a` and `/\a` as a host, and skip tabs.
        let names_host = matches!(path.as_bytes(), [_, b'/' | b'\\' | b'\t', ..]);
        (!names_host).then(|| [origin, &path, suffix].concat())
    }

    /// Keeps the client's own origin, whose scheme may be the point of a redirect, and drops the
    /// upstream's.
    fn origin<'u>(&self, origin: &'u str, authority: &str) -> Option<&'u str> {
        let (name, port) = host_and_port(authority);
        let port = port.filter(|port| ![80, 443].contains(port));
        let has_name = |host: &Host<'_>| !name.is_empty() && host.0 == name;
        let has_port = |host: &Host<'_>| port.is_none() || host.1 == port;
        if has_name(&self.public_host) && has_port(&self.public_host) {
            return Some(origin);
        }
        // Servers combine the name in `Host` with the port on which they listen.
        let all = || self.upstream_hosts.iter().chain([&self.public_host]);
        (all().any(has_name) && all().any(has_port)).then_some("")
    }

    /// The path that the upstream means by a relative one (RFC 3986 §5.2). The client may find
    /// another: `login` is below `/`, but not below `/app`.
    fn resolve(&self, mut relative: &str) -> Option<String> {
        if relative.is_empty() || relative.split('/').next()?.contains(':') {
            return None;
        }
        let (mut directory, _) = self.target.as_ref()?.split('?').next()?.rsplit_once('/')?;
        while let (dots @ ("." | ".."), rest) = relative.split_once('/').unwrap_or((relative, "")) {
            if dots == ".." {
                directory = directory.rsplit_once('/').unwrap_or_default().0;
            }
            relative = rest;
        }
        Some(format!("{directory}/{relative}"))
    }

    fn path(&self, path: &str) -> Option<String> {
        let path = [self.public_base, below(path, &self.upstream_base)?].concat();
        Some(if path.is_empty() { "/".to_owned() } else { path })
    }

    /// Rewrites `5; url=/next`, in which `url=` and quotes are optional.
    fn refresh(&self, value: &str) -> Option<String> {
        let separators = [';', ',', ' ', '\t'];
        let rest = value.split_once(separators)?.1.trim_start_matches(separators);
        let named =
            strip_ignoring_case(rest, "url").and_then(|it| it.trim_start().strip_prefix('='));
        let rest = named.unwrap_or(rest).trim_start();
        let (rest, url) = match rest.split_at_checked(1) {
            Some((quote @ ("'" | "\""), rest)) => (rest, rest.split(quote).next()?),
            _ => (rest, rest),
        };
        Some([value.strip_suffix(rest)?, &self.url(url)?, rest.strip_prefix(url)?].concat())
    }

    /// Rewrites the attributes of a cookie, read as in RFC 6265 §5.2.
    fn cookie(&self, line: &[u8]) -> Vec<u8> {
        let mut parts = line.split(|byte| *byte == b';');
        let mut cookie = parts.next().unwrap_or_default().to_vec();
        // Browsers refuse such a cookie unless its path is `/`.
        if cookie.first_chunk::<7>().is_some_and(|it| it.eq_ignore_ascii_case(b"__Host-")) {
            return line.to_vec();
        }
        for part in parts {
            let attribute = str::from_utf8(part).ok().and_then(|it| it.split_once('='));
            let (name, value) = attribute.unwrap_or_default();
            let is = |expected| name.trim().eq_ignore_ascii_case(expected);
            if is("path")
                && let Some(path) = self.cookie_path(value.trim())
            {
                // A `;` in the client's path must not start an attribute.
                cookie.extend(format!(";{name}={}", path.replace(';', "%3B")).bytes());
            } else if !(is("domain") && self.is_upstream_domain(value.trim())) {
                cookie.push(b';');
                cookie.extend(part);
            }
        }
        cookie
    }

    fn cookie_path(&self, path: &str) -> Option<String> {
        let base = &*self.upstream_base;
        match path {
            _ if !path.starts_with('/') => None,
            // `/app/` would not match a request for `/app` (RFC 6265 §5.1.4).
            "/" => self.path(""),
            _ if below(base, path.trim_end_matches('/')).is_some() => self.path(base),
            _ => self.path(path),
        }
    }

    /// Whether a cookie's domain covers the upstream, but not the client's host. Browsers would
    /// ignore the cookie (RFC 6265 §5.3).
    fn is_upstream_domain(&self, domain: &str) -> bool {
        let domain = domain.strip_prefix('.').unwrap_or(domain).to_ascii_lowercase();
        let covers = |host: &Host<'_>| {
            host.0.strip_suffix(&domain).is_some_and(|it| it.is_empty() || it.ends_with('.'))
        };
        !covers(&self.public_host) && self.upstream_hosts.iter().any(covers)
    }
}

/// The rest of a path that starts with the whole segments of `base`.
fn below<'p>(path: &'p str, base: &str) -> Option<&'p str> {
    path.strip_prefix(base).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn strip_ignoring_case<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}
