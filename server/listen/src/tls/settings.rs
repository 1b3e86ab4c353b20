//! A listener's TLS settings, and their conversion to a rustls configuration.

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
use tollgate_trust::{PeerRole, Trust};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::acceptor::Protocol;
use super::crl::RevokedCerts;
use super::managed::ManagedCert;
use super::pem::{self, KeyPairFiles, PemError};
use super::san::{self, San};
use super::sni::SniResolver;

/// TLS of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The default certificate; absent only beside a managed one.
    pub pair: Option<KeyPairFiles>,
    /// The certificate from an ACME CA.
    pub managed: Option<ManagedCert>,
    /// Further certificates, selected by SNI.
    pub others: Vec<KeyPairFiles>,
    /// Client authentication; `None` requests no certificate.
    pub clients: Option<ClientCertPolicy>,
}

/// How client certificates are verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertPolicy {
    /// The CA file.
    pub ca: PathBuf,
    /// The file with the CRLs of those CAs.
    pub crl: Option<PathBuf>,
    /// Whether a certificate is required.
    pub auth: ClientAuth,
    /// Allowed SANs; an empty list allows all.
    pub names: Vec<San>,
}

/// How clients without a certificate are treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// Such clients may connect, and are counted.
    Request,
    /// Such clients are refused.
    Require,
}

/// The loaded TLS configuration.
#[derive(Clone, Debug)]
pub(super) struct LoadedTls {
    pub(super) config: Arc<ServerConfig>,
    /// For a cluster node: how it connects to its peers.
    pub(super) client_config: Option<Arc<ClientConfig>>,
    /// Verifies client certificates, if they are requested.
    pub(super) verifier: Option<Arc<PolicyVerifier>>,
    /// The revoked client certificates, if there is a CRL.
    pub(super) revoked: Option<Arc<RevokedCerts>>,
    /// Selects the server certificate.
    pub(super) resolver: Arc<SniResolver>,
    /// The earliest expiry of the certificates in files, in seconds since the UNIX epoch.
    pub(super) not_after: Option<i64>,
    /// The expiry of each of the clients' CAs, likewise.
    pub(super) ca_expiries: Vec<i64>,
}

impl Tls {
    /// TLS with one certificate from files.
    pub const fn new(pair: KeyPairFiles, clients: Option<ClientCertPolicy>) -> Self {
        Self { pair: Some(pair), managed: None, others: Vec::new(), clients }
    }

    /// Validates the files for a listener that speaks `protocol`.
    ///
    /// # Errors
    /// [`PemError`], for the file that is wrong.
    pub fn check(&self, protocol: Protocol) -> Result<(), PemError> {
        self.load(protocol).map(drop)
    }

    /// Loads the files into a configuration for `protocol`.
    pub(super) fn load(&self, protocol: Protocol) -> Result<LoadedTls, PemError> {
        let (mut identities, mut expiry) = (Vec::new(), None);
        for pair in self.pair.iter().chain(&self.others) {
            let identity = pair.load()?;
            let own = not_after(&pair.cert, identity.cert.first())?;
            expiry = Some(own.min(expiry.unwrap_or(own)));
            identities.push(identity);
        }
        let path = self.pair.as_ref().map(|pair| pair.cert.clone()).unwrap_or_default();
        let builder = ServerConfig::builder_with_provider(pem::provider())
            .with_protocol_versions(protocol.versions())
            .map_err(|error| PemError { path: path.clone(), message: error.to_string() })?;
        let client_config = match (&self.clients, identities.first(), expiry) {
            (Some(clients), Some(identity), Some(expiry)) if protocol == Protocol::Cluster => {
                Some(clients.client_config(&path, identity, expiry)?)
            }
            _ => None,
        };
        let revoked = match &self.clients {
            Some(ClientCertPolicy { ca, crl: Some(crl), .. }) => {
                Some(Arc::new(RevokedCerts::load(crl, ca)?))
            }
            _ => None,
        };
        let verifier = self.clients.as_ref().map(|it| it.verifier(revoked.clone())).transpose()?;
        let builder = match &verifier {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(Arc::clone(verifier) as _),
        };
        let resolver = Arc::new(SniResolver::new(identities, self.managed.clone()));
        let mut config = builder.with_cert_resolver(Arc::clone(&resolver) as _);
        config.alpn_protocols = protocol.alpn_names().iter().map(|name| name.to_vec()).collect();
        // No session resumption: connections are long-lived, so it gains nothing, and it would
        // readmit clients after a trust change.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(LoadedTls {
            config: Arc::new(config),
            client_config,
            verifier,
            revoked,
            resolver,
            not_after: expiry,
            ca_expiries: self.clients.as_ref().map(|it| expiries(&it.ca)).unwrap_or_default(),
        })
    }

    /// A hash of the files' content.
    pub(super) fn fingerprint(&self) -> u64 {
        let pairs = self.pair.iter().chain(&self.others);
        let files = pairs.flat_map(|pair| [&pair.cert, &pair.key]);
        let of_clients = self.clients.iter().flat_map(|it| std::iter::once(&it.ca).chain(&it.crl));
        pem::fingerprint(files.chain(of_clients))
    }
}

impl ClientCertPolicy {
    pub(super) fn verifier(
        &self,
        revoked: Option<Arc<RevokedCerts>>,
    ) -> Result<Arc<PolicyVerifier>, PemError> {
        let trust = pem::trust(&self.ca)?;
        let roots = Arc::new(trust.roots().clone());
        let builder = WebPkiClientVerifier::builder_with_provider(roots, pem::provider());
        let builder = match self.auth {
            ClientAuth::Request => builder.allow_unauthenticated(),
            ClientAuth::Require => builder,
        };
        let built = builder.build();
        let inner = built
            .map_err(|error| PemError { path: self.ca.clone(), message: error.to_string() })?;
        let revocations = match revoked {
            Some(revoked) => {
                let trust = Trust::new(revoked.still_trusted(&pem::certificates(&self.ca)?));
                Some(Revocations { revoked, trust })
            }
            None => None,
        };
        Ok(Arc::new(PolicyVerifier { inner, trust, names: self.names.clone(), revocations }))
    }
}

fn expiries(path: &Path) -> Vec<i64> {
    let certificates = pem::certificates(path).unwrap_or_default();
    certificates.iter().filter_map(|cert| not_after(path, Some(cert)).ok()).collect()
}

fn not_after(path: &Path, cert: Option<&CertificateDer<'_>>) -> Result<i64, PemError> {
    let parsed = cert.and_then(|cert| X509Certificate::from_der(cert).ok());
    let invalid = || PemError {
        path: path.to_owned(),
        message: "cannot parse the X.509 certificate".to_owned(),
    };
    parsed.map(|(_, cert)| cert.validity().not_after.timestamp()).ok_or_else(invalid)
}

/// Accepts only certificates that are not revoked and, if SANs are listed, have one of them.
#[derive(Debug)]
pub(super) struct PolicyVerifier {
    /// Requests certificates and verifies the handshake's signature, but no chain.
    inner: Arc<dyn ClientCertVerifier>,
    trust: Arc<Trust>,
    names: Vec<San>,
    revocations: Option<Revocations>,
}

/// The CRLs, and what they leave of the CA file. A client needs one chain that avoids them.
#[derive(Debug)]
struct Revocations {
    revoked: Arc<RevokedCerts>,
    trust: Trust,
}

impl PolicyVerifier {
    /// Verifies a chain as of `presented_at`, by the CAs that are valid `now`.
    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        presented_at: UnixTime,
        now: UnixTime,
    ) -> Result<(), Error> {
        let verify_by = |trust: &Trust, intermediates: &[CertificateDer<'_>]| {
            // The members of a cluster may share one self-signed certificate.
            if trust.accepts_directly(leaf, PeerRole::Client, presented_at)? {
                return Ok(());
            }
            trust.verify_by_issuers(now, |issuers| {
                let builder = WebPkiClientVerifier::builder_with_provider(issuers, pem::provider());
                let verifier =
                    builder.build().map_err(|error| Error::General(error.to_string()))?;
                verifier.verify_client_cert(leaf, intermediates, presented_at).map(drop)
            })
        };
        match &self.revocations {
            None => verify_by(&self.trust, intermediates)?,
            Some(Revocations { revoked, trust }) => {
                let mut valid = intermediates.to_vec();
                valid.retain(|it| !revoked.is_revoked(it));
                if revoked.is_revoked(leaf) || verify_by(trust, &valid).is_err() {
                    // Only a chain that would otherwise pass is reported as revoked.
                    verify_by(&self.trust, intermediates)?;
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        if self.names.is_empty() || san::is_allowed(&self.names, leaf) {
            return Ok(());
        }
        Err(CertificateError::ApplicationVerificationFailure.into())
    }
}

impl ClientCertVerifier for PolicyVerifier {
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
        self.verify(end_entity, intermediates, now, now)?;
        Ok(ClientCertVerified::assertion())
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
