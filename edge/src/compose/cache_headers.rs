//! Merges the cache headers of leg responses; the strictest wins.

use http::header::{CACHE_CONTROL, CONTENT_ENCODING, HeaderMap, VARY};
use http::{HeaderName, HeaderValue};

use crate::buffer::Encoding;
use crate::headers::join_vary;

/// Cache headers collected from all legs.
#[derive(Clone, Debug, Default)]
pub(super) struct CacheHeaders {
    is_private: bool,
    no_store: bool,
    no_cache: bool,
    /// Headers of the request that it depends on.
    vary: Vec<HeaderValue>,
    /// Whether a leg was gzipped, meaning that the client accepts gzip and a service found it
    /// worthwhile.
    pub(super) is_gzip: bool,
}

impl CacheHeaders {
    /// Merges in one response's headers.
    pub(super) fn merge(&mut self, headers: &HeaderMap) {
        let listed = |name: HeaderName| {
            let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
            values.flat_map(|value| value.split(',')).map(|one| one.trim().to_ascii_lowercase())
        };
        for directive in listed(CACHE_CONTROL) {
            match directive.split('=').next().unwrap_or_default() {
                "no-store" => self.no_store = true,
                "private" => self.is_private = true,
                "no-cache" => self.no_cache = true,
                _ => {}
            }
        }
        for name in headers.get_all(VARY) {
            if !self.vary.contains(name) {
                self.vary.push(name.clone());
            }
        }
        self.is_gzip |= headers.contains_key(CONTENT_ENCODING)
            && Encoding::from_headers(headers) == Ok(Encoding::Gzip);
    }

    /// Writes the merged headers.
    pub(super) fn write(self, headers: &mut HeaderMap) {
        // `private` says who may store and `no-cache` when to revalidate: neither implies the other.
        let strictest = match (self.no_store, self.is_private, self.no_cache) {
            (true, _, _) => Some("no-store"),
            (false, true, true) => Some("private, no-cache"),
            (false, true, false) => Some("private"),
            (false, false, true) => Some("no-cache"),
            (false, false, false) => None,
        };
        headers.extend(strictest.map(|value| (CACHE_CONTROL, HeaderValue::from_static(value))));
        headers.extend(self.vary.into_iter().map(|value| (VARY, value)));
        join_vary(headers);
        if self.is_gzip {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strictest_cache_directive_wins() {
        let mut caching = CacheHeaders::default();
        let mut merged = HeaderMap::new();
        for (control, vary) in [
            ("max-age=60", "Accept"),
            ("Private, max-age=5", "Cookie"),
            ("no-cache=\"x\"", "Accept"),
        ] {
            let headers = [(CACHE_CONTROL, control), (VARY, vary)];
            let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
            caching.merge(&headers.into_iter().collect());
        }
        caching.write(&mut merged);
        assert_eq!(merged[CACHE_CONTROL], "private, no-cache");
        assert_eq!(merged.get_all(VARY).iter().collect::<Vec<_>>(), ["Accept, Cookie"]);
        assert!(!merged.contains_key(CONTENT_ENCODING));
    }
}
