//! Recognizes the requests that a web page makes a browser send.
//!
//! A browser connects from its user's machine, so loopback and `allow_from` admit every site that
//! the user opens. A page can send a simple request to any address. If it points its own name at
//! that address (DNS rebinding), it can also add headers and read the response.
//!
//! Proxies pass on their clients' `Origin`, `Sec-Fetch-Site` and `Host`, and Node's `fetch` sends
//! `Sec-Fetch-Mode`, so none of these proves a browser. A browser also sends `Connection:
//! keep-alive`, which a page cannot change and a proxy does not pass on (RFC 9110 §7.6.1).

use std::net::IpAddr;

use http::HeaderName;
use http::header::{CONNECTION, HOST, ORIGIN, USER_AGENT};
use http::request::Parts;
use http::uri::Authority;
use tollgate_runtime::stream::Peer;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Every proxy sends one of these. A page of another origin would need a preflight, which fails.
const PROXY_HEADERS: [&str; 4] =
    ["x-forwarded-for", "x-forwarded-uri", "x-forwarded-method", "x-envoy-internal"];

/// Whether a browser has made the request, maybe through a proxy. Every POST of a page has
/// `Origin`, also after rebinding.
pub(super) fn has_browser_headers(head: &Parts) -> bool {
    head.headers.contains_key(ORIGIN) || head.headers.contains_key(SEC_FETCH_SITE)
}

/// Whether a request from a proxy's address is the proxy's own.
pub(super) fn is_passed_on(head: &Parts) -> bool {
    let has_proxy_header = PROXY_HEADERS.iter().any(|name| head.headers.contains_key(*name));
    let is_rebound =
        is_keep_alive(head) && foreign_name(head, head.extensions.get().copied()).is_some();
    has_proxy_header && !is_rebound
}

/// Whether a page, and not a proxy, has made a forward-auth request. That can be a GET, which has
/// no other sign of a browser than its `Connection`.
pub(super) fn is_posing_as_proxy(head: &Parts) -> bool {
    (is_keep_alive(head) || has_browser_headers(head)) && !is_passed_on(head)
}

/// Whether a browser on this machine asks under a name that another site may have pointed here,
/// and that is not among `hosts`. Scrapers and probes may use any name.
pub fn is_rebound(head: &Parts, peer: Option<Peer>, hosts: &[String]) -> bool {
    let Some(name) = foreign_name(head, peer) else { return false };
    if hosts.iter().any(|known| known.eq_ignore_ascii_case(name.host())) {
        return false;
    }
    let agent = head.headers.get(USER_AGENT);
    let is_browser = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    is_browser || is_keep_alive(head) || has_browser_headers(head)
}

fn is_keep_alive(head: &Parts) -> bool {
    let connection = head.headers.get(CONNECTION);
    connection.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"keep-alive"))
}

/// The `Host` of a request from this machine, if it is a public DNS name with a port. A page needs
/// the port to get here, while a proxy that passes on its client's host rarely has one.
fn foreign_name(head: &Parts, peer: Option<Peer>) -> Option<Authority> {
    let Some(Peer::Address(peer)) = peer else { return None };
    if !peer.ip().to_canonical().is_loopback() {
        return None;
    }
    let authority = Authority::try_from(head.headers.get(HOST)?.as_bytes()).ok()?;
    let host = authority.host();
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let is_public = host.contains('.') && !is_address && !host.ends_with(".localhost");
    (is_public && authority.port().is_some()).then_some(authority)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: Peer =
        Peer::Address(std::net::SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 50_000));

    /// A request from this machine, with headers as `name=value`, separated by spaces.
    fn head(headers: &str) -> Parts {
        let mut request = http::Request::get("/").extension(LOCAL);
        for (name, value) in headers.split(' ').filter_map(|header| header.split_once('=')) {
            request = request.header(name, value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn pages_cannot_pose_as_proxies() {
        for headers in [
            "host=127.0.0.1:8080 sec-fetch-site=cross-site",
            "host=0.0.0.0:8080 connection=keep-alive",
            "host=127.0.0.1:8080 connection=Upgrade origin=https://site.example",
            "host=site.example:8080 connection=keep-alive x-forwarded-uri=/",
        ] {
            assert!(is_posing_as_proxy(&head(headers)), "{headers}");
        }
    }

    #[test]
    fn proxies_may_pass_browser_headers() {
        let browser = "origin=https://shop.example sec-fetch-site=cross-site";
        for headers in [
            "host=tollgate.example:8080 connection=close x-forwarded-uri=/",
            "host=api.example:8443 x-forwarded-uri=/",
            "host=api.example x-envoy-internal=true",
            "host=api.example connection=keep-alive x-forwarded-uri=/",
            "host=tollgate:8080 connection=keep-alive x-forwarded-uri=/",
            "host=127.0.0.1:8080 connection=keep-alive x-forwarded-uri=/",
        ] {
            assert!(!is_posing_as_proxy(&head(&format!("{headers} {browser}"))), "{headers}");
        }
        assert!(!has_browser_headers(&head("connection=keep-alive sec-fetch-mode=cors")));
    }

    #[test]
    fn only_browsers_need_known_names() {
        let hosts = ["ops.example".to_owned()];
        for (headers, expected) in [
            ("host=site.example:6070 connection=keep-alive", true),
            ("host=site.example:6070 user-agent=Mozilla/5.0", true),
            ("host=site.example:6070 user-agent=Prometheus/3", false),
            ("host=ops.example:6070 connection=keep-alive", false),
            ("host=localhost:6070 connection=keep-alive", false),
            ("host=[::ffff:127.0.0.1]:6070 connection=keep-alive", false),
        ] {
            assert_eq!(is_rebound(&head(headers), Some(LOCAL), &hosts), expected, "{headers}");
        }
    }
}
