//! Client TLS settings for `https://` endpoints.

use std::sync::Arc;

use tollgate_trust::{DefaultCas, Trust};
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

/// Trust roots and client identity.
#[derive(Clone, Debug)]
#[must_use]
pub struct Tls {
    config: ClientTlsConfig,
    /// The CAs in PEM; `None` for the system's.
    authorities: Option<Vec<u8>>,
}

impl Tls {
    /// Trusts these certificates (PEM), and those that they have issued.
    pub fn trusting(authorities_pem: impl AsRef<[u8]>) -> Self {
        Self { authorities: Some(authorities_pem.as_ref().to_vec()), ..Self::system() }
    }

    /// Trusts the system's CAs, and those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Building the client
    /// fails if either names an unusable path.
    pub fn system() -> Self {
        Self { config: ClientTlsConfig::new(), authorities: None }
    }

    /// Presents a client certificate: the chain and its key (PEM).
    pub fn identity(self, chain_pem: impl AsRef<[u8]>, key_pem: impl AsRef<[u8]>) -> Self {
        Self { config: self.config.identity(Identity::from_pem(chain_pem, key_pem)), ..self }
    }

    /// Sets the name that the node's certificate must match. Default: the endpoint's host.
    pub fn server_name(self, name: impl Into<String>) -> Self {
        Self { config: self.config.domain_name(name), ..self }
    }

    pub(super) fn secure(&self, endpoint: Endpoint) -> Result<Endpoint, String> {
        let secured =
            endpoint.tls_config_with_verifier(self.config.clone(), Arc::new(self.trust()?));
        secured.map_err(|error| error.to_string())
    }

    fn trust(&self) -> Result<Trust, String> {
        if let Some(pem) = &self.authorities {
            return Trust::from_pem(pem)
                .map_err(|error| format!("invalid CA certificates: {error}"));
        }
        let cas = DefaultCas::load();
        // This crate has no log for a warning.
        if cas.warnings.is_empty() { cas.into_trust() } else { Err(cas.warnings.join("; ")) }
    }
}
