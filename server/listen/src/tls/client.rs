//! TLS towards a server that this node connects to.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DEFAULT_VERSIONS, RootCertStore, SupportedProtocolVersion};

use super::pem::{Identity, KeyPairFiles, PemError, fingerprint, provider, roots};

/// Locations of the system CA bundle, as Go searches them.
const SYSTEM_ROOTS: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// HTTP/2, which is all that gRPC speaks.
const ALPN_H2: &[u8] = b"h2";

/// How to speak TLS to a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// The client certificate, if any.
    pub identity: Option<KeyPairFiles>,
    /// CAs that verify the server; the system's by default.
    pub roots: Option<PathBuf>,
}

impl ClientTls {
    /// Reads the files as they stand now.
    ///
    /// # Errors
    /// [`PemError`], for the file that is wrong.
    pub fn load(&self) -> Result<Arc<ClientConfig>, PemError> {
        let roots = roots(self.roots.as_deref().unwrap_or_else(|| system_roots()))?;
        let invalid = |error: rustls::Error| PemError {
            path: self.roots.clone().unwrap_or_default(),
            message: error.to_string(),
        };
        let identity = self.identity.as_ref().map(KeyPairFiles::load).transpose()?;
        config(roots, identity, DEFAULT_VERSIONS).map_err(invalid)
    }

    /// The files that are read, but for the system's own.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let pair = self.identity.iter().flat_map(|pair| [&pair.cert, &pair.key]);
        pair.chain(&self.roots)
    }

    /// A hash of their content.
    pub fn fingerprint(&self) -> u64 {
        fingerprint(self.files())
    }
}

/// A client configuration that trusts `roots` and presents `identity`.
pub(super) fn config(
    roots: RootCertStore,
    identity: Option<Identity>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)?
        .with_root_certificates(roots);
    let mut config = match identity {
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![ALPN_H2.to_vec()];
    Ok(Arc::new(config))
}

fn system_roots() -> &'static Path {
    let mut paths = SYSTEM_ROOTS.into_iter().map(Path::new);
    // If none exists, the error names the first.
    let first = Path::new(SYSTEM_ROOTS[0]);
    paths.find(|path| path.is_file()).unwrap_or(first)
}
