//! Mutual TLS between nodes: each is server and client with one certificate.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, ClientConfig, Error};
use tollgate_trust::HandshakeError;

use super::acceptor::Protocol;
use super::client;
use super::pem::{self, Identity, PemError};
use super::settings::ClientCertPolicy;

impl ClientCertPolicy {
    /// The client configuration, with the identity from `cert`, for peers with these same settings.
    ///
    /// A certificate they would refuse fails here; otherwise only their logs would show it.
    pub(super) fn client_config(
        &self,
        cert: &Path,
        identity: &Identity,
        not_after: i64,
    ) -> Result<Arc<ClientConfig>, PemError> {
        let trust = pem::trust(&self.ca)?;
        let invalid = |what| PemError { path: cert.to_owned(), message: what };
        if let Err(error) = self.verify_own(identity, not_after) {
            let ca = self.ca.display();
            let error = HandshakeError(error).problem();
            return Err(invalid(format!(
                "members that trust the CA {ca} would reject this certificate: {error}"
            )));
        }
        let versions = Protocol::Cluster.versions();
        let config = client::config(trust, Some(Arc::clone(identity)), versions);
        config.map_err(|error| invalid(error.to_string()))
    }

    /// Verifies `identity` as a client's, ignoring validity dates: a clock may be wrong.
    fn verify_own(&self, identity: &Identity, not_after: i64) -> Result<(), Error> {
        use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
        let (leaf, intermediates) =
            identity.cert.split_first().ok_or(Error::NoCertificatesPresented)?;
        // Its last valid second; its issuers may have expired by then.
        let at = Duration::from_secs(u64::try_from(not_after).unwrap_or_default());
        let verifier = self.verifier(None).map_err(|error| Error::General(error.to_string()))?;
        let at = UnixTime::since_unix_epoch(at);
        match verifier.verify(leaf, intermediates, at, at) {
            Err(Error::InvalidCertificate(
                Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
            ))
            | Ok(()) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
