//! Redirects cleartext requests to `https`.

use bytes::Bytes;
use http::{Response, StatusCode};
use tollgate_core::path::NormalizedPath;
use tollgate_core::route::Match;

use crate::acme_challenge::ACME_PREFIX;
use crate::client::{Downstream, HTTPS_PORT, HttpsRedirect};
use crate::redirect;

const HTTP_PORT: u16 = 80;

impl HttpsRedirect {
    /// The redirect for a request, unless a trusted proxy says that it came over `https`.
    /// `route` is its matching route.
    pub(crate) fn response(
        &self,
        client: &Downstream,
        authority: &str,
        path: &NormalizedPath<'_>,
        is_https: bool,
        route: Option<&Match>,
    ) -> Option<Response<Bytes>> {
        // A route for everything is not meant for challenges.
        let is_challenge = path.path.starts_with(ACME_PREFIX)
            && route.is_some_and(|route| !route.path.matches("/"));
        if is_https || is_challenge {
            return None;
        }
        let (host, named) = redirect::host_and_port(authority);
        let is_direct = named.unwrap_or(HTTP_PORT) == client.port;
        let port = self.port.unwrap_or(if is_direct { self.local_port } else { HTTPS_PORT });
        let query = path.query.map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{}{query}", path.path);
        // A client of HTTP/1.0 that names no host, as a health check, only reads the status.
        let location =
            (!host.is_empty()).then(|| redirect::location("https", &host, Some(port), &target));
        Some(redirect::redirect_response(StatusCode::PERMANENT_REDIRECT, location.as_deref()))
    }
}
