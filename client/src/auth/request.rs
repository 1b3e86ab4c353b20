//! Describes a request to Tollgate.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use http::Uri;
use http::request::Parts;
use tollgate_proto::v1;
use tonic::transport::server::TcpConnectInfo;

/// A request to authorize. Its `Debug` output omits everything that can hold a credential.
#[derive(Clone, PartialEq)]
#[must_use]
pub struct Request {
    pub(crate) message: v1::AuthorizeRequest,
    pub(crate) timeout: Option<Duration>,
}

impl Request {
    /// Applies the route with this ID.
    pub fn route(id: impl Into<String>) -> Self {
        let message = v1::AuthorizeRequest {
            route: id.into(),
            can_hold: true,
            can_wait: true,
            ..v1::AuthorizeRequest::default()
        };
        Self { message, timeout: None }
    }

    /// Applies the route that matches the method, host and path of [`Request::http`]. Prefer
    /// [`Request::route`], because your router may match paths differently.
    pub fn by_request_line() -> Self {
        Self::route("")
    }

    /// Copies the method, scheme, host, path, headers and peer address of an HTTP request.
    ///
    /// In axum, enable the feature `axum`. Without it, the address is missing, and the path lacks
    /// the prefix of a nested router.
    pub fn http(mut self, parts: &Parts) -> Self {
        let uri = original_uri(parts);
        let host_header = || parts.headers.get(http::header::HOST)?.to_str().ok();
        let host = uri.authority().map(http::uri::Authority::as_str).or_else(host_header);
        self.message.method = parts.method.as_str().to_owned();
        self.message.scheme = uri.scheme_str().unwrap_or("http").to_owned();
        self.message.host = host.unwrap_or_default().to_owned();
        // A handler may read either name. Tollgate denies a list of two with 400.
        if let Some(other) = host_header().filter(|it| !it.eq_ignore_ascii_case(&self.message.host))
        {
            self.message.host.extend([", ", other]);
        }
        self.message.path = uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        self.message.headers.reserve(parts.headers.len());
        for (name, value) in &parts.headers {
            self = self.header(name.as_str(), value);
        }
        match peer_ip(parts) {
            Some(ip) => self.ip(ip),
            None => self,
        }
    }

    /// Adds a header line, such as the one with the credential.
    pub fn header(mut self, name: impl Into<String>, value: impl AsRef<[u8]>) -> Self {
        self.message.headers.push(v1::Header { name: name.into(), value: value.as_ref().to_vec() });
        self
    }

    /// Sets the client's address. Take it from a header only if your own proxy sets that header.
    pub fn ip(mut self, ip: IpAddr) -> Self {
        self.message.ip = ip.to_canonical().to_string();
        self
    }

    /// Sets the scheme, which an HTTP/1 request does not reveal.
    pub fn scheme(mut self, scheme: &http::uri::Scheme) -> Self {
        self.message.scheme = scheme.as_str().to_owned();
        self
    }

    /// Sets a value that only this service knows: `body`, `body:/POINTER` for a limit's `by`, or
    /// `context:NAME` for expressions.
    pub fn value(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.message.values.insert(name.into(), value.into());
        self
    }

    /// Sets the client's certificate as PEM. You must have verified it.
    pub fn certificate(mut self, pem: impl Into<String>) -> Self {
        self.message.certificate = pem.into();
        self
    }

    /// Requests [`Identity::claims_json`](super::Identity::claims_json).
    pub fn include_claims(mut self) -> Self {
        self.message.include_claims = true;
        self
    }

    /// Sets the timeout, including retries. Default: the client's timeout; at most 1 h.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Request")
            .field("route", &self.message.route)
            .field("method", &self.message.method)
            .field("path", &self.message.path.split('?').next().unwrap_or_default())
            .field("ip", &self.message.ip)
            .finish_non_exhaustive()
    }
}

fn original_uri(parts: &Parts) -> &Uri {
    #[cfg(feature = "axum")]
    if let Some(axum::extract::OriginalUri(uri)) = parts.extensions.get() {
        return uri;
    }
    &parts.uri
}

fn peer_ip(parts: &Parts) -> Option<IpAddr> {
    #[cfg(feature = "axum")]
    if let Some(peer) = parts.extensions.get::<axum::extract::ConnectInfo<std::net::SocketAddr>>() {
        return Some(peer.ip());
    }
    Some(parts.extensions.get::<TcpConnectInfo>()?.remote_addr()?.ip())
}

#[cfg(test)]
mod tests {
    #[test]
    fn conflicting_hosts_are_both_sent() {
        for (header, sent) in [("A", "a"), ("b", "a, b")] {
            let request = http::Request::get("http://a/").header("host", header).body(()).unwrap();
            assert_eq!(super::Request::route("r").http(&request.into_parts().0).message.host, sent);
        }
    }
}
