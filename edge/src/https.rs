//! Addresses in the clear that send clients to `https`.

use bytes::Bytes;
use http::{Response, StatusCode};
use tollgate_core::path::Canonical;
use tollgate_core::route::Match;

use crate::client::{Client, HTTPS_PORT, ToHttps};
use crate::redirect;

/// Where certificate authorities look, in the clear, whether a host is somebody's (ACME, RFC 8555 §8.3).
const CHALLENGES: &str = "/.well-known/acme-challenge/";

const HTTP_PORT: u16 = 80;

impl ToHttps {
    /// The redirect for a request, unless a trusted proxy says that it came over `https`. `route` is the one that
    /// fits it.
    pub(crate) fn answer(
        &self,
        client: &Client,
        authority: &str,
        path: &Canonical<'_>,
        came_by_https: bool,
        route: Option<&Match>,
    ) -> Option<Response<Bytes>> {
        // A route for everything is not meant for challenges.
        let is_challenge =
            path.path.starts_with(CHALLENGES) && route.is_some_and(|route| !route.path.fits("/"));
        if came_by_https || is_challenge {
            return None;
        }
        let (host, named) = redirect::host_and_port(authority);
        let is_direct = named.unwrap_or(HTTP_PORT) == client.port;
        let port = self.port.unwrap_or(if is_direct { self.here } else { HTTPS_PORT });
        let query = path.query.map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{}{query}", path.path);
        // A client of HTTP/1.0 that names no host, as a health check, only reads the status.
        let location =
            (!host.is_empty()).then(|| redirect::location("https", &host, Some(port), &target));
        Some(redirect::answer(StatusCode::PERMANENT_REDIRECT, location.as_deref()))
    }
}
