//! Client TLS settings for `https://` endpoints.

use tonic::transport::{Certificate, ClientTlsConfig, Identity};

/// Trust roots and client identity.
#[derive(Clone, Debug)]
#[must_use]
pub struct Tls(ClientTlsConfig);

impl Tls {
    /// Trusts certificates issued by one of these CAs (PEM).
    pub fn trusting(authorities_pem: impl AsRef<[u8]>) -> Self {
        Self(ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authorities_pem)))
    }

    /// Presents a client certificate: the chain and its key (PEM).
    pub fn identity(self, chain_pem: impl AsRef<[u8]>, key_pem: impl AsRef<[u8]>) -> Self {
        Self(self.0.identity(Identity::from_pem(chain_pem, key_pem)))
    }

    /// Sets the name that the node's certificate must match. Default: the endpoint's host.
    pub fn server_name(self, name: impl Into<String>) -> Self {
        Self(self.0.domain_name(name))
    }

    pub(super) fn config(&self) -> ClientTlsConfig {
        self.0.clone()
    }
}
