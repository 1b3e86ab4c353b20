//! Merges the cache headers of leg responses (RFC 9111 §5.2.2).
//!
//! A restriction holds for the page if any leg has it, and a permission if every leg has it. The
//! page is fresh for as long as all of its parts are.

use std::time::{Duration, SystemTime};

use http::header::{AGE, CACHE_CONTROL, CONTENT_ENCODING, DATE, EXPIRES, HeaderMap, VARY};
use http::{HeaderName, HeaderValue};
use tollgate_core::time::Wall;

use crate::buffer::Encoding;
use crate::caching::is_cdn_directive;
use crate::header_value::value;
use crate::headers::add_vary;
use crate::headers::cache_control::split_directives;
use crate::transform::mark_gzip;

/// The greatest number of seconds that a cache must understand (RFC 9111 §1.2.2).
const SECONDS_MAX: u64 = 1 << 31;

/// Cache headers collected from all legs.
#[derive(Debug, Default)]
pub(super) struct CacheHeaders {
    legs: Vec<LegCaching>,
    /// The request headers that the legs depend on.
    vary: Vec<String>,
    /// Whether shared caches need an explicit permission to store the page (RFC 9111 §3.5).
    is_authenticated: bool,
    /// Whether a leg was gzipped, meaning that the client accepts gzip and a service found it
    /// worthwhile.
    pub(super) is_gzip: bool,
}

/// The cache headers of one leg.
#[derive(Debug)]
struct LegCaching {
    directives: Directives,
    /// The seconds that the response has spent in caches.
    age: u64,
    /// The freshness lifetime in a private cache, if the leg states one.
    lifetime: Option<u64>,
    /// The lifetime in shared caches, if the leg states a separate one.
    shared_lifetime: Option<u64>,
}

/// Directives as names in lower case and arguments.
#[derive(Debug)]
struct Directives(Vec<(String, String)>);

impl CacheHeaders {
    pub(super) fn new(is_authenticated: bool) -> Self {
        Self { is_authenticated, ..Self::default() }
    }

    /// Merges in the headers of a response that has arrived at `now`.
    pub(super) fn merge(&mut self, headers: &HeaderMap, now: Wall) {
        self.legs.push(LegCaching::new(headers, now));
        for line in headers.get_all(VARY) {
            let names = line.to_str().unwrap_or("*").split(',').map(str::trim);
            self.vary.extend(names.filter(|name| !name.is_empty()).map(str::to_owned));
        }
        self.is_gzip |= headers.contains_key(CONTENT_ENCODING)
            && Encoding::from_headers(headers) == Ok(Encoding::Gzip);
    }

    /// Writes the merged headers.
    pub(super) fn write(&self, headers: &mut HeaderMap) {
        let directives = self.directives();
        if !directives.is_empty() {
            headers.insert(CACHE_CONTROL, value(directives.join(", ")));
        }
        if self.vary.iter().any(|name| name == "*") {
            add_vary(headers, "*");
        }
        self.vary.iter().for_each(|name| add_vary(headers, name));
        if self.is_gzip {
            mark_gzip(headers);
        }
    }

    fn directives(&self) -> Vec<String> {
        let any = |name: &str| self.legs.iter().any(|leg| leg.directives.has(name));
        let mut all = Vec::new();
        if any("no-store") {
            all.push("no-store".to_owned());
        } else {
            // `private` says who may store and `no-cache` when to revalidate: neither implies the
            // other.
            all = if any("no-cache") { vec!["no-cache".to_owned()] } else { self.freshness() };
            // In the page, one leg's `s-maxage` or `must-revalidate` would share the others' data.
            let may_share =
                |it: &LegCaching| it.directives.has("public") || it.directives.has("s-maxage");
            let lacks_permission = self.is_authenticated && !self.legs.iter().all(may_share);
            if any("private") || lacks_permission && !all.is_empty() {
                all.retain(|directive| !directive.starts_with("s-maxage"));
                all.insert(0, "private".to_owned());
            } else if self.every_leg_has("public") {
                all.insert(0, "public".to_owned());
            }
        }
        all.extend(any("no-transform").then(|| "no-transform".to_owned()));
        all
    }

    /// The directives that say for how long caches may use the page.
    fn freshness(&self) -> Vec<String> {
        let any = |name: &str| self.legs.iter().any(|leg| leg.directives.has(name));
        let has_shared = self.legs.iter().any(|leg| leg.shared_lifetime.is_some());
        let max_age = self.shortest(|leg| Some(leg.lifetime?.saturating_sub(leg.age)));
        let shared = self
            .shortest(|leg| Some(leg.shared_lifetime.or(leg.lifetime)?.saturating_sub(leg.age)));
        let seconds = |name: &str, count: Option<u64>| count.map(|count| format!("{name}={count}"));
        let mut all = Vec::new();
        all.extend(seconds("max-age", max_age));
        all.extend(seconds("s-maxage", shared.filter(|_| has_shared)));
        let revalidation = ["must-revalidate", "proxy-revalidate"].into_iter();
        all.extend(revalidation.filter(|name| any(name)).map(str::to_owned));
        all.extend(self.every_leg_has("immutable").then(|| "immutable".to_owned()));
        for name in ["stale-while-revalidate", "stale-if-error"] {
            // RFC 5861. A leg that is stale already has used a part of this time.
            let left = self.shortest(|leg| {
                let used = leg.lifetime.map_or(0, |lifetime| leg.age.saturating_sub(lifetime));
                Some(leg.directives.seconds(name)?.saturating_sub(used))
            });
            all.extend(seconds(name, left.filter(|left| *left > 0 && !any("must-revalidate"))));
        }
        all
    }

    fn every_leg_has(&self, name: &str) -> bool {
        !self.legs.is_empty() && self.legs.iter().all(|leg| leg.directives.has(name))
    }

    /// The least of the legs' times. A leg that states none allows none but zero.
    fn shortest(&self, seconds: impl Fn(&LegCaching) -> Option<u64>) -> Option<u64> {
        let least = self.legs.iter().filter_map(&seconds).min();
        least.filter(|least| *least == 0 || self.legs.iter().all(|leg| seconds(leg).is_some()))
    }
}

impl LegCaching {
    fn new(headers: &HeaderMap, now: Wall) -> Self {
        let directives = Directives::parse(headers, &CACHE_CONTROL);
        let lifetime = directives.seconds("max-age").or_else(|| expires(headers, now));
        let shared = directives.seconds("s-maxage");
        // The page has no headers for CDNs (RFC 9213), so theirs limit all shared caches.
        let for_cdns = headers.keys().filter(|name| is_cdn_directive(name.as_str())).map(|name| {
            let own = Directives::parse(headers, name);
            let forbids = ["no-store", "no-cache", "private"].iter().any(|name| own.has(name));
            own.seconds("max-age").filter(|_| !forbids).unwrap_or(0)
        });
        let stricter = for_cdns.min().filter(|limit| Some(*limit) < shared.or(lifetime));
        // Caches ignore an invalid `Age` (RFC 9111 §5.1).
        let age = headers.get(AGE).and_then(|age| age.to_str().ok()?.split(',').next());
        let age = age.and_then(delta_seconds).unwrap_or(0);
        Self { directives, age, lifetime, shared_lifetime: stricter.or(shared) }
    }
}

impl Directives {
    fn parse(headers: &HeaderMap, name: &HeaderName) -> Self {
        // A line that cannot be read may have forbidden anything.
        let lines = headers.get_all(name).iter().map(|line| line.to_str().unwrap_or("no-store"));
        let all = lines.flat_map(split_directives).map(|directive| {
            let (name, argument) = directive.split_once('=').unwrap_or((directive, ""));
            (name.trim().to_ascii_lowercase(), argument.trim().trim_matches('"').to_owned())
        });
        Self(all.collect())
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(own, _)| own == name)
    }

    /// The least argument of a directive. An invalid one means stale (RFC 9111 §4.2.1).
    fn seconds(&self, name: &str) -> Option<u64> {
        let named = self.0.iter().filter(|(own, _)| own == name);
        named.map(|(_, argument)| delta_seconds(argument).unwrap_or(0)).min()
    }
}

fn delta_seconds(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(SECONDS_MAX).min(SECONDS_MAX))
}

/// The lifetime that `Expires` gives. An invalid date is in the past (RFC 9111 §5.3).
fn expires(headers: &HeaderMap, now: Wall) -> Option<u64> {
    let parse = |date: &HeaderValue| httpdate::parse_http_date(date.to_str().ok()?).ok();
    let now = SystemTime::UNIX_EPOCH + Duration::from_nanos(now.as_nanos());
    let date = headers.get(DATE).and_then(parse).unwrap_or(now);
    let left = |expires| parse(expires)?.duration_since(date).ok();
    let all = headers.get_all(EXPIRES).iter().map(|expires| left(expires).unwrap_or_default());
    all.min().map(|left| left.as_secs().min(SECONDS_MAX))
}

#[cfg(test)]
#[path = "cache_headers_tests.rs"]
mod tests;
