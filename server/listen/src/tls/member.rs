//! A node of a cluster: it is a server to the others and their client, with one certificate.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, ClientConfig, Error};

use super::client;
use super::door::Protocol;
use super::material::{self, Identity, MaterialError};
use super::settings::Clients;

impl Clients {
    /// How to connect, with the identity in the file `cert`, to others who let in the same clients.
    ///
    /// One that they would refuse is an error here: otherwise only their logs would say so.
    pub(super) fn dialing(
        &self,
        cert: &Path,
        identity: &Identity,
        not_after: i64,
    ) -> Result<Arc<ClientConfig>, MaterialError> {
        let roots = material::roots(&self.ca)?;
        let wrong = |what| MaterialError { path: cert.to_owned(), what };
        if let Err(error) = self.vouch(identity, not_after) {
            let ca = self.ca.display();
            return Err(wrong(format!("is refused by members that trust {ca}: {error}")));
        }
        let versions = Protocol::Cluster.versions();
        let config = client::config(roots, Some(Arc::clone(identity)), versions);
        config.map_err(|error| wrong(error.to_string()))
    }

    /// Whether these clients have such a certificate, whatever the time is: a clock may be wrong.
    fn vouch(&self, identity: &Identity, not_after: i64) -> Result<(), Error> {
        use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
        let (own, others) = identity.cert.split_first().ok_or(Error::NoCertificatesPresented)?;
        // Its last second; those that vouch for it may have ended by then.
        let at = Duration::from_secs(u64::try_from(not_after).unwrap_or_default());
        let verifier = self.verifier().map_err(|error| Error::General(error.to_string()))?;
        match verifier.verify_client_cert(own, others, UnixTime::since_unix_epoch(at)) {
            Err(Error::InvalidCertificate(
                Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
            ))
            | Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
