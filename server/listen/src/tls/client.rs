//! TLS towards a server that this node connects to.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DEFAULT_VERSIONS, SupportedProtocolVersion};
use tollgate_trust::{DefaultCas, Trust};

use super::pem::{Identity, KeyPairFiles, PemError, fingerprint, provider, trust};

/// The place that an error about missing system CAs names.
const SYSTEM_DIR: &str = "/etc/ssl/certs";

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
        self.load_with(&mut None)
    }

    /// As [`Self::load`], with `default` in place of the system's CAs. If it is needed and empty, it
    /// receives them, so that many connections share one copy.
    ///
    /// # Errors
    /// [`PemError`], for the file that is wrong.
    pub fn load_with(
        &self,
        default: &mut Option<Arc<Trust>>,
    ) -> Result<Arc<ClientConfig>, PemError> {
        let trust = match (&self.roots, &default) {
            (Some(path), _) => trust(path)?,
            (None, Some(default)) => Arc::clone(default),
            (None, None) => {
                let system = DefaultCas::load().into_trust();
                let system =
                    system.map_err(|message| PemError { path: SYSTEM_DIR.into(), message })?;
                Arc::clone(default.insert(Arc::new(system)))
            }
        };
        let invalid = |error: rustls::Error| PemError {
            path: self.roots.clone().unwrap_or_default(),
            message: error.to_string(),
        };
        let identity = self.identity.as_ref().map(KeyPairFiles::load).transpose()?;
        config(trust, identity, DEFAULT_VERSIONS).map_err(invalid)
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

/// A client configuration that verifies by `trust` and presents `identity`.
pub(super) fn config(
    trust: Arc<Trust>,
    identity: Option<Identity>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)?
        .dangerous()
        .with_custom_certificate_verifier(trust);
    let mut config = match identity {
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![ALPN_H2.to_vec()];
    Ok(Arc::new(config))
}
