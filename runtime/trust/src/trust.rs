//! Verifies a peer's certificate against a set of trusted ones.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::time::ASN1Time;

/// Trusted certificates. Until it expires, each vouches for itself, and a CA also for those that it
/// has signed.
#[derive(Debug)]
pub struct Trust {
    roots: RootCertStore,
    /// The certificates that may sign others.
    issuers: Arc<RootCertStore>,
    /// The last valid second of each issuer, in their order.
    expiries: Vec<UnixTime>,
    listed: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub enum PeerRole {
    /// The side that accepts the connection.
    Server,
    /// The side that opens it.
    Client,
}

impl Trust {
    /// Trusts these certificates, except for malformed ones.
    #[must_use]
    pub fn new(mut listed: Vec<CertificateDer<'static>>) -> Self {
        listed.sort_unstable_by(|a, b| a.as_ref().cmp(b.as_ref()));
        listed.dedup();
        let mut roots = RootCertStore::empty();
        listed.retain(|certificate| roots.add(certificate.clone()).is_ok());
        let mut issuers = RootCertStore::empty();
        let mut expiries = Vec::new();
        for certificate in listed.iter().filter(|it| !is_end_entity(it)) {
            if issuers.add(certificate.clone()).is_ok() {
                expiries.push(expiry(certificate));
            }
        }
        // A program that uses the client crate may have installed another provider.
        let algorithms = match CryptoProvider::get_default() {
            Some(provider) => provider.signature_verification_algorithms,
            None => aws_lc_rs::default_provider().signature_verification_algorithms,
        };
        Self { roots, issuers: Arc::new(issuers), expiries, listed, algorithms }
    }

    /// Trusts the certificates in `text`.
    ///
    /// # Errors
    /// If the text is not valid PEM.
    pub fn from_pem(text: &[u8]) -> Result<Self, pem::Error> {
        CertificateDer::pem_slice_iter(text).collect::<Result<_, _>>().map(Self::new)
    }

    /// Runs `verify` with the CAs that have not expired at `now`. rustls gives a trust anchor no
    /// dates (RFC 5280 §6.1.1), but people rely on them to end a CA, and OpenSSL and Go check them.
    ///
    /// # Errors
    /// That of `verify`, or the expiry of the CA that would have vouched.
    pub fn verify_by_issuers(
        &self,
        now: UnixTime,
        verify: impl Fn(Arc<RootCertStore>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let verify = |issuers: Arc<RootCertStore>| {
            if issuers.is_empty() {
                return Err(CertificateError::UnknownIssuer.into());
            }
            verify(issuers)
        };
        if self.expiries.iter().all(|not_after| now <= *not_after) {
            return verify(Arc::clone(&self.issuers));
        }
        let all = self.issuers.roots.iter().zip(self.expiries.iter().copied());
        let (current, expired): (Vec<_>, Vec<_>) =
            all.partition(|(_, not_after)| now <= *not_after);
        let current = current.into_iter().map(|(issuer, _)| issuer.clone()).collect();
        let Err(error) = verify(Arc::new(current)) else { return Ok(()) };
        for (issuer, not_after) in expired {
            if verify(Arc::new(RootCertStore { roots: vec![issuer.clone()] })).is_ok() {
                return Err(CertificateError::ExpiredContext { time: now, not_after }.into());
            }
        }
        Err(error)
    }

    /// All trusted certificates.
    #[must_use]
    pub const fn roots(&self) -> &RootCertStore {
        &self.roots
    }

    /// Whether `certificate` is itself trusted, and so needs no issuer. It may be marked as a CA, as
    /// those of `openssl req -x509` are. That admits nobody new: its key can sign any certificate.
    ///
    /// # Errors
    /// If it is trusted, but not valid at `now` or for `role`. The caller checks its names.
    pub fn accepts_directly(
        &self,
        certificate: &CertificateDer<'_>,
        role: PeerRole,
        now: UnixTime,
    ) -> Result<bool, Error> {
        if !self.listed.iter().any(|listed| listed == certificate) {
            return Ok(false);
        }
        let parsed = x509_parser::parse_x509_certificate(certificate);
        let (_, parsed) = parsed.map_err(|_| CertificateError::BadEncoding)?;
        let not_before = unix_time(parsed.validity.not_before);
        let not_after = unix_time(parsed.validity.not_after);
        if now < not_before {
            return Err(CertificateError::NotValidYetContext { time: now, not_before }.into());
        }
        if now > not_after {
            return Err(CertificateError::ExpiredContext { time: now, not_after }.into());
        }
        let usage = parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
        let has_purpose = usage.is_none_or(|usage| match role {
            PeerRole::Server => usage.value.server_auth,
            PeerRole::Client => usage.value.client_auth,
        });
        if has_purpose { Ok(true) } else { Err(CertificateError::InvalidPurpose.into()) }
    }
}

fn unix_time(time: ASN1Time) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or(0)))
}

/// A CA's last valid second. One whose dates cannot be read counts as expired.
fn expiry(certificate: &CertificateDer<'_>) -> UnixTime {
    match x509_parser::parse_x509_certificate(certificate) {
        Ok((_, parsed)) => unix_time(parsed.validity.not_after),
        Err(_) => UnixTime::since_unix_epoch(Duration::ZERO),
    }
}

/// Whether a certificate is not a CA's. Old and hand-made CAs have no extensions at all.
fn is_end_entity(certificate: &CertificateDer<'_>) -> bool {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return false };
    match (parsed.basic_constraints(), parsed.key_usage()) {
        (Ok(Some(constraints)), _) => !constraints.value.ca,
        (_, Ok(Some(usage))) => !usage.value.key_cert_sign(),
        _ => matches!(parsed.subject_alternative_name(), Ok(Some(_))),
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if !self.accepts_directly(end_entity, PeerRole::Server, now)? {
            self.verify_by_issuers(now, |issuers| {
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &issuers,
                    intermediates,
                    now,
                    self.algorithms.all,
                )
            })?;
        }
        verify_server_name(&parsed, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
