//! Collects the request headers that a file sets, strips or reads.
//!
//! They hold for all routes, because another spelling can change which route a request takes. A
//! route's own edits remove the other spellings of their names themselves.

use tollgate_edge::ProtectedHeaders;

use super::expressions::Expressions;
use super::routes::credential_headers;
use crate::authorization::Provider;
use crate::raw::RawConfig;

pub(super) fn collect(
    raw: &RawConfig,
    providers: &[Provider],
    expressions: &Expressions,
) -> ProtectedHeaders {
    let mut protected = ProtectedHeaders::default();
    let all = &raw.authorization;
    let of_routes = raw.routes.iter().flat_map(|route| route.identity_headers.keys());
    for name in all.reserved_headers.iter().chain(all.headers.keys()).chain(of_routes) {
        protected.add_reserved(name);
    }
    let forwards = raw.routes.iter().filter_map(|route| route.upstream.as_ref());
    let sources = forwards.map(|forward| &forward.sticky);
    let sources = sources.chain(raw.limits.values().flat_map(|limit| &limit.by));
    let uses = raw.routes.iter().flat_map(|route| &route.limits);
    let sources = sources.chain(uses.flat_map(|used| used.values.values()));
    let named = sources.filter_map(|source| source.strip_prefix("header:"));
    let hashed = raw.upstreams.values().map(|it| it.hash_by.trim_start_matches("header:"));
    // Responses to requests with this common credential are kept out of shared caches.
    let others = ["x-api-key", &raw.listeners.edge.client_address_header];
    for name in named.chain(hashed).chain(others).chain(credential_headers(providers)) {
        protected.add_read(name);
    }
    for name in raw.routes.iter().flat_map(|route| route.matches.headers.keys()) {
        protected.add_judged(name);
    }
    let services = raw.providers.values().filter_map(|provider| provider.http.as_ref());
    for part in services.flat_map(|service| service.send.iter().flatten()) {
        if let Some(name) = part.strip_prefix("header:") {
            protected.add_judged(name);
        }
    }
    expressions.protect_headers(&mut protected);
    protected
}
