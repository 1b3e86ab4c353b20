//! The downstream peer of a connection: its address, TLS identity and listener settings.

use std::net::IpAddr;
use std::sync::Arc;

use tollgate_core::route::HostPattern;
use tollgate_runtime::connections;

use crate::acme_challenge::AcmeChallenges;
use crate::codes;
use crate::failure::EdgeError;
use crate::proxies::TrustedProxies;

/// The downstream peer and its connection properties.
#[derive(Clone, Debug, Default)]
pub struct Downstream {
    /// The peer's address; `None` for a Unix socket.
    pub peer: Option<IpAddr>,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The port that the client connected to.
    pub port: u16,
    /// The principal of its verified client certificate, if any.
    pub principal: Option<Arc<str>>,
    /// The SHA-256 fingerprint of that certificate, with its names if it has several.
    pub certificate: Option<Arc<str>>,
    /// That certificate in base64, for the routes that need all of it.
    pub whole_certificate: Option<Arc<str>>,
    /// The hosts that the client may request; `None` means all.
    pub names: Option<CertificateHosts>,
    /// Proxies whose requests say whom they come from, on the address that it connected to;
    /// nothing: those of the [`RouteTable`](crate::RouteTable).
    pub trusted_proxies: Option<Arc<TrustedProxies>>,
    /// The HTTPS redirect, if TLS is required.
    pub to_https: Option<HttpsRedirect>,
    /// The open ACME challenges, if the edge obtains a certificate.
    pub challenges: Option<Arc<dyn AcmeChallenges>>,
    /// The handle that marks its connection as in use.
    pub handle: connections::Connection,
}

/// The hosts covered by a listener with several certificates.
#[derive(Clone, Debug)]
pub struct CertificateHosts {
    /// The hosts of the certificate presented to this client.
    pub presented: Arc<[HostPattern]>,
    /// The hosts of all of the listener's certificates.
    pub all: Arc<[HostPattern]>,
}

impl Downstream {
    pub(crate) const fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Refuses a host that another certificate is for: the client has taken this connection for
    /// that one's (RFC 9110 §7.4).
    pub(crate) fn check_host(&self, host: &str) -> Result<(), EdgeError> {
        let fits = |names: &[HostPattern]| names.iter().any(|name| name.matches(host));
        match &self.names {
            Some(CertificateHosts { presented, all }) if !fits(presented) && fits(all) => {
                Err(EdgeError::new(
                    codes::MISDIRECTED,
                    "this connection's TLS certificate does not cover the requested host; open a \
                     new connection",
                ))
            }
            _ => Ok(()),
        }
    }
}

pub(crate) const HTTPS_PORT: u16 = 443;

/// A listener's redirect from HTTP to HTTPS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpsRedirect {
    /// A fixed port for all clients, if configured.
    pub port: Option<u16>,
    /// The local TLS port, for clients that name the port they connected to. Other clients are
    /// behind a port mapping and get the default port.
    pub local_port: u16,
}

impl Default for HttpsRedirect {
    fn default() -> Self {
        Self { port: None, local_port: HTTPS_PORT }
    }
}
