//! Keeps other sites from using an operator's browser against the admin listener.
//!
//! `Origin` stops a page of another site, which a browser would give the operator's client
//! certificate. `Host` stops DNS rebinding, in which that site's own name points here. Programs with
//! a token are subject to neither.

use std::net::IpAddr;

use http::header::{HOST, ORIGIN};
use http::request::Parts;
use http::uri::Authority;

/// Why a browser's request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BrowserError {
    #[error(
        "host name not allowed for browsers; use an IP address or `localhost`, or add the \
         name to `listeners.admin.hosts`"
    )]
    Host,
    #[error("cross-origin requests to the admin listener are not allowed")]
    Origin,
}

/// The host and port that a request names.
pub(super) fn authority(head: &Parts) -> Option<Authority> {
    let header = || Authority::try_from(head.headers.get(HOST)?.as_bytes()).ok();
    head.uri.authority().cloned().or_else(header)
}

/// Requires a name that no foreign name server controls: an IP address, `localhost`, or one of
/// `hosts`.
pub(super) fn check_host(head: &Parts, hosts: &[String]) -> Result<(), BrowserError> {
    let authority = authority(head).ok_or(BrowserError::Host)?;
    let host = authority.host();
    let is_known = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case("localhost")
        || hosts.iter().any(|known| known.eq_ignore_ascii_case(host));
    if is_known { Ok(()) } else { Err(BrowserError::Host) }
}

/// Requires that `Origin`, if there is one, is the request's own. A proxy may have ended TLS, so
/// either scheme counts.
pub(super) fn check_origin(head: &Parts) -> Result<(), BrowserError> {
    let is_own = |origin: &http::HeaderValue| {
        let origin = origin.to_str().unwrap_or_default();
        let named = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"));
        named.zip(authority(head)).is_some_and(|(named, own)| own == named)
    };
    if head.headers.get_all(ORIGIN).iter().all(is_own) { Ok(()) } else { Err(BrowserError::Origin) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(host: &str, origin: &str) -> Parts {
        let request = http::Request::get("/").header(HOST, host).header(ORIGIN, origin);
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_addresses_and_listed_names_pass() {
        let hosts = ["ops.example.com".to_owned()];
        for host in ["127.0.0.1:6070", "[::1]:1", "LOCALHOST", "10.0.0.7", "Ops.Example.com:443"] {
            assert_eq!(check_host(&head(host, ""), &hosts), Ok(()), "{host}");
        }
        for host in ["", "example.com", "127.0.0.1.example.com", "localhost.example.com", "a b"] {
            assert_eq!(check_host(&head(host, ""), &hosts), Err(BrowserError::Host), "{host}");
        }
    }

    #[test]
    fn origin_must_be_the_host() {
        for (origin, is_own) in [
            ("http://localhost:6070", true),
            ("https://LOCALHOST:6070", true),
            ("http://localhost:8000", false),
            ("http://localhost", false),
            ("http://localhost:6070.example.com", false),
            ("localhost:6070", false),
            ("null", false),
        ] {
            assert_eq!(check_origin(&head("localhost:6070", origin)).is_ok(), is_own, "{origin}");
        }
    }
}
