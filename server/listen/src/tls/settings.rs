//! What a listener needs to speak TLS, as configured, and the files turned into rustls's own form.

use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::choice::Choice;
use super::door::Protocol;
use super::material::{self, MaterialError, PairFiles};
use super::san::{self, San};

/// TLS of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// What it shows to clients that ask for no name of the others.
    pub pair: PairFiles,
    /// What it shows to those that ask for a name in it.
    pub others: Vec<PairFiles>,
    /// Which clients it wants to know; `None` asks for no certificate.
    pub clients: Option<Clients>,
}

/// Clients that show certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clients {
    /// Who vouches for them.
    pub ca: PathBuf,
    /// Whether those are let in that show none.
    pub auth: ClientAuth,
    /// The names that are let in; an empty list lets in every one.
    pub names: Vec<San>,
}

/// What becomes of clients that show no certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are let in and counted.
    Request,
    /// They are refused.
    Require,
}

/// What the files hold, ready to serve.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) config: Arc<ServerConfig>,
    /// Of a node of a cluster: how it connects to the others.
    pub(super) dialing: Option<Arc<ClientConfig>>,
    /// Who judges certificates of clients, where they are asked for.
    pub(super) verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// Which certificate a client is shown.
    pub(super) choice: Arc<Choice>,
    /// When the first of the certificates ends, in seconds since the UNIX epoch.
    pub(super) not_after: i64,
}

impl Tls {
    /// Says what is wrong with the files, for a listener that is to speak `protocol`.
    ///
    /// # Errors
    /// [`MaterialError`], for the file that is wrong.
    pub fn check(&self, protocol: Protocol) -> Result<(), MaterialError> {
        self.load(protocol).map(drop)
    }

    /// Reads the files and makes of them what serves `protocol`.
    pub(super) fn load(&self, protocol: Protocol) -> Result<Served, MaterialError> {
        let identity = self.pair.load()?;
        let mut ends = not_after(&self.pair.cert, identity.cert.first())?;
        let mut shown = Choice::new(Arc::clone(&identity));
        for pair in &self.others {
            let other = pair.load()?;
            ends = ends.min(not_after(&pair.cert, other.cert.first())?);
            shown.add(other);
        }
        let wrong = |path: &Path, error: &dyn std::fmt::Display| MaterialError {
            path: path.to_owned(),
            what: error.to_string(),
        };
        let builder = ServerConfig::builder_with_provider(material::provider())
            .with_protocol_versions(protocol.versions())
            .map_err(|error| wrong(&self.pair.cert, &error))?;
        let dialing = match &self.clients {
            Some(clients) if protocol == Protocol::Cluster => {
                Some(clients.dialing(&self.pair.cert, &identity, ends)?)
            }
            _ => None,
        };
        let verifier = self.clients.as_ref().map(Clients::verifier).transpose()?;
        let builder = match &verifier {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(Arc::clone(verifier)),
        };
        let choice = Arc::new(shown);
        let mut config = builder.with_cert_resolver(Arc::clone(&choice) as _);
        config.alpn_protocols = protocol.names().iter().map(|name| name.to_vec()).collect();
        // Every connection shows its certificates anew: connections live long, so that nothing is
        // gained by sessions, and what was let in once would come back after a change.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Served { config: Arc::new(config), dialing, verifier, choice, not_after: ends })
    }

    /// What stands in the files, in short.
    pub(super) fn fingerprint(&self) -> u64 {
        let pairs = iter::once(&self.pair).chain(&self.others);
        let files = pairs.flat_map(|pair| [&pair.cert, &pair.key]);
        material::fingerprint(files.chain(self.clients.as_ref().map(|clients| &clients.ca)))
    }
}

impl Clients {
    pub(super) fn verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, MaterialError> {
        let roots = Arc::new(material::roots(&self.ca)?);
        let builder = WebPkiClientVerifier::builder_with_provider(roots, material::provider());
        let builder = match self.auth {
            ClientAuth::Request => builder.allow_unauthenticated(),
            ClientAuth::Require => builder,
        };
        let built = builder.build();
        let inner = built
            .map_err(|error| MaterialError { path: self.ca.clone(), what: error.to_string() })?;
        if self.names.is_empty() {
            return Ok(inner);
        }
        Ok(Arc::new(Named { inner, names: self.names.clone() }))
    }
}

fn not_after(path: &Path, cert: Option<&CertificateDer<'_>>) -> Result<i64, MaterialError> {
    let parsed = cert.and_then(|cert| X509Certificate::from_der(cert).ok());
    let wrong = || MaterialError {
        path: path.to_owned(),
        what: "holds a certificate that cannot be read".to_owned(),
    };
    parsed.map(|(_, cert)| cert.validity().not_after.timestamp()).ok_or_else(wrong)
}

/// Lets in only certificates that have one of the names.
#[derive(Debug)]
struct Named {
    inner: Arc<dyn ClientCertVerifier>,
    names: Vec<San>,
}

impl ClientCertVerifier for Named {
    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.inner.verify_client_cert(end_entity, intermediates, now)?;
        if san::admits(&self.names, end_entity) {
            return Ok(verified);
        }
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
