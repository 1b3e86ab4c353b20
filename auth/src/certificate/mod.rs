//! Client certificate (mTLS) authentication.
//!
//! The proxy that terminates TLS has verified the certificate; this module maps it to an identity.
//! Nothing here is secret and any peer can claim it, so the caller must first check that the
//! reporting peer is trusted.

#[cfg(test)]
mod certificate_tests;
mod field;
mod fingerprint;
mod names;
#[cfg(test)]
mod names_tests;
mod subject;
mod trusted_name;
mod xfcc;

use std::str;
use std::sync::Arc;

pub use self::field::{CertificateField, certificate_expiry, encode_certificate};
pub use self::fingerprint::Fingerprint;
pub use self::names::{CertificateNames, NameKind};
use self::trusted_name::TrustedName;
pub use self::trusted_name::TrustedNameError;
pub use self::xfcc::{XfccElement, XfccKey};
use crate::reasons;
use crate::{
    AuthRequest, AuthnOutcome, AuthnResult, CertificateProof, CredentialError, Headers, Identity,
    NamePrefix, Proof,
};

/// Bytes of the name that a certificate is for: no SPIFFE ID is longer.
const NAME_BYTES_MAX: usize = 2_048;

/// Bytes of a header that brings a certificate, maybe with its whole chain.
const HEADER_BYTES_MAX: usize = 64 << 10;

const XFCC: &str = "x-forwarded-client-cert";
const CLIENT_CERT: &str = "client-cert";

/// Which certificates are trusted, and how they map to identities.
#[derive(Clone, Debug)]
pub struct CertificateSettings {
    /// The provider's name.
    pub provider: Arc<str>,
    /// Where the proxy reports the certificate.
    pub source: CertificateSource,
    /// Trusted names, maybe with `*`: a URI, a DNS name, or a subject as Envoy writes it. A URI
    /// that ends in `/` stands for all below it: `spiffe://prod/` is a trust domain. At least one.
    pub trusted: Vec<String>,
    /// The part of the name that becomes the user; by default the whole name.
    pub user: NamePart,
    /// The part of the name that becomes the client; by default none.
    pub client: NamePart,
    /// Precedes the user, to tell it from another provider's.
    pub user_prefix: NamePrefix,
    /// The same for the client.
    pub client_prefix: NamePrefix,
    /// The tier of all clients of this provider.
    pub tier: Option<Box<str>>,
    /// Whether the certificate header is forwarded upstream.
    pub is_forwarded: bool,
}

impl CertificateSettings {
    /// Default settings that trust these names.
    pub fn new(provider: Arc<str>, trusted: Vec<String>) -> Self {
        Self {
            provider,
            source: CertificateSource::Principal,
            trusted,
            user: NamePart::Whole,
            client: NamePart::Nothing,
            user_prefix: NamePrefix::default(),
            client_prefix: NamePrefix::default(),
            tier: None,
            is_forwarded: false,
        }
    }
}

/// Where a proxy reports the client's certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateSource {
    /// In the check request: the certificate of the client's own connection.
    #[default]
    Principal,
    /// As `Principal`, or else in the header of a forward-auth proxy. That is no default, because a
    /// proxy need not verify the certificates that it reports for bound tokens (RFC 8705 §6.2).
    ForwardAuth,
    /// In `x-forwarded-client-cert`, as Envoy writes it.
    ///
    /// Each proxy on the way adds an element at the end. The last one counts: it was added by the
    /// nearest proxy, the only one that the caller can trust, and describes the connection to it.
    /// That proxy must append or replace (`APPEND_FORWARD`, `SANITIZE_SET`); one that only forwards
    /// lets clients write the last element themselves.
    Xfcc,
    /// In `client-cert` (RFC 9440), which is about the client's own connection.
    ClientCert,
}

/// A part of the name that a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamePart {
    /// No part of the name.
    Nothing,
    /// The whole name.
    Whole,
    /// The part after the trusted prefix: `ns/a/sa/b` of `spiffe://prod/ns/a/sa/b`. All of it if
    /// the name itself is trusted.
    Rest,
}

/// Authenticates clients by certificate.
#[derive(Clone, Debug)]
pub struct Certificates {
    settings: CertificateSettings,
    trusted: Box<[TrustedName]>,
}

impl Certificates {
    /// Creates an authenticator from its settings.
    ///
    /// # Errors
    /// [`TrustedNameError`] if no name is trusted, or one is invalid.
    pub fn new(settings: CertificateSettings) -> Result<Self, TrustedNameError> {
        let trusted = settings.trusted.iter().map(|name| TrustedName::parse(name));
        let trusted = trusted.collect::<Result<Box<[_]>, _>>()?;
        if trusted.is_empty() {
            return Err(TrustedNameError::None);
        }
        Ok(Self { settings, trusted })
    }

    /// The provider's settings.
    pub const fn settings(&self) -> &CertificateSettings {
        &self.settings
    }

    /// Whether the certificate comes in a header, which clients could forge.
    pub fn is_in_header(&self) -> bool {
        self.header().is_some()
    }

    /// The header that carries the certificate, if the source is a header.
    pub fn header(&self) -> Option<&'static str> {
        match self.settings.source {
            CertificateSource::Principal | CertificateSource::ForwardAuth => None,
            CertificateSource::Xfcc => Some(XFCC),
            CertificateSource::ClientCert => Some(CLIENT_CERT),
        }
    }

    /// The tier of all its clients.
    pub(crate) fn tier(&self) -> Option<&str> {
        self.settings.tier.as_deref()
    }

    /// Whether the upstream gets it, too.
    pub fn is_forwarded(&self) -> bool {
        self.settings.is_forwarded
    }

    /// Authenticates a request. Call only if the reporting peer is trusted.
    ///
    /// An untrusted certificate is `Invalid`, not `Missing`, so it never becomes anonymous.
    pub fn identify(&self, request: &AuthRequest<'_>) -> AuthnResult {
        self.authenticate(request).result
    }

    pub(crate) fn authenticate(&self, request: &AuthRequest<'_>) -> AuthnOutcome {
        match self.find_identity(request) {
            Ok(Some(outcome)) => outcome,
            Ok(None) => AuthnOutcome::new(AuthnResult::Missing),
            Err(invalid) => AuthnOutcome::new(AuthnResult::Invalid(invalid)),
        }
    }

    /// Whether it trusts a name that it, or another provider, has accepted before.
    pub(crate) fn trusts(&self, name: &str) -> bool {
        self.trusted.iter().any(|it| it.literal_rest(name).is_some() || it.rest(name).is_some())
    }

    /// The positions of the trusted names that can match nothing, each with advice.
    pub fn unmatchable(&self) -> impl Iterator<Item = (usize, &'static str)> {
        // Other proxies than Envoy write this header too, with subjects in forms of their own.
        let has_proxy_subjects = self.settings.source == CertificateSource::Xfcc;
        let entries = self.trusted.iter().enumerate();
        entries.filter_map(move |(index, name)| Some((index, name.advice(has_proxy_subjects)?)))
    }

    /// The fingerprint of the certificate in its header, whatever its name is. Call only if the
    /// reporting peer is trusted.
    pub(crate) fn forwarded_fingerprint(&self, headers: &Headers<'_>) -> Option<Fingerprint> {
        match self.settings.source {
            CertificateSource::Principal | CertificateSource::ForwardAuth => None,
            CertificateSource::Xfcc => {
                Fingerprint::from_xfcc(header_text(headers.all(XFCC).last()?).ok()?)
            }
            CertificateSource::ClientCert => {
                Some(Fingerprint::from_der(&client_cert(headers).ok()??))
            }
        }
    }

    fn find_identity(
        &self,
        request: &AuthRequest<'_>,
    ) -> Result<Option<AuthnOutcome>, CredentialError> {
        let reported = || request.certificate.map(CertificateNames::parse).unwrap_or_default();
        let names = match (self.settings.source, request.principal.filter(|it| !it.is_empty())) {
            (CertificateSource::Principal | CertificateSource::ForwardAuth, Some(principal)) => {
                // Envoy does not say what kind of name its principal is, but its PEM does.
                let is_pem = request.certificate.is_some_and(|text| text.starts_with("-----"));
                if is_pem && reported().poses_as(principal) {
                    return Err(CredentialError::Refused(reasons::CERTIFICATE_NOT_TRUSTED));
                }
                return self.select(request, principal, &reported).map(Some);
            }
            (CertificateSource::Principal, None) => return Ok(None),
            (CertificateSource::ForwardAuth, None) => reported(),
            (CertificateSource::Xfcc, _) => {
                // Lines of one name are one list (RFC 9110 §5.3): the last element is in the last line.
                let Some(line) = request.headers.all(XFCC).last() else { return Ok(None) };
                let element = XfccElement::parse_last(header_text(line)?)?.unwrap_or_default();
                let names = || CertificateNames::from_xfcc(&element);
                if let Some(principal) = element.principal() {
                    return self.select(request, principal, &names).map(Some);
                }
                // An element without a name is what Envoy writes of a client without a certificate.
                names()
            }
            (CertificateSource::ClientCert, _) => {
                let Some(der) = client_cert(&request.headers)? else { return Ok(None) };
                let names = CertificateNames::from_der(&der)
                    .ok_or(CredentialError::Malformed(reasons::CERTIFICATE_NOT_X509))?;
                if names.principal().is_none() {
                    return Err(CredentialError::Refused(reasons::CERTIFICATE_WITHOUT_NAME));
                }
                names
            }
        };
        let Some(principal) = names.principal() else { return Ok(None) };
        self.select(request, principal, &|| names.clone()).map(Some)
    }

    /// The identity of the principal if that is listed literally, else of the first trusted name.
    fn select(
        &self,
        request: &AuthRequest<'_>,
        principal: &str,
        names: &dyn Fn() -> CertificateNames,
    ) -> Result<AuthnOutcome, CredentialError> {
        if principal.len() > NAME_BYTES_MAX {
            return Err(CredentialError::Malformed(reasons::CERTIFICATE_NAME_TOO_LONG));
        }
        // Some libraries end a name at its NUL, others do not: `admin\0.example.com`.
        if principal.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(CredentialError::Malformed(reasons::CERTIFICATE_NAME_CONTROL));
        }
        if let Some(rest) = self.trusted.iter().find_map(|it| it.literal_rest(principal)) {
            return Ok(self.accept(request, principal, rest));
        }
        let names = names();
        for name in names.by_preference().chain((!names.poses_as(principal)).then_some(principal)) {
            let name = NameKind::of(name).normalize(name);
            if let Some(rest) = self.trusted.iter().find_map(|it| it.rest(&name)) {
                return Ok(AuthnOutcome { is_indirect: true, ..self.accept(request, &name, rest) });
            }
        }
        Err(CredentialError::Refused(reasons::CERTIFICATE_NOT_TRUSTED))
    }

    fn proof(&self, request: &AuthRequest<'_>, name: &str) -> CertificateProof {
        let report = match self.header() {
            Some(header) => request.headers.all(header).last().and_then(|it| header_text(it).ok()),
            None => request.certificate.filter(|it| it.len() <= HEADER_BYTES_MAX),
        };
        let report = report.unwrap_or_default().trim();
        let is_xfcc = self.header().map_or_else(|| fingerprint::is_xfcc(report), |it| it == XFCC);
        let mut proof = CertificateProof::new(name, report, is_xfcc);
        proof.is_in_header = self.is_in_header();
        proof
    }

    fn accept(&self, request: &AuthRequest<'_>, name: &str, rest: &str) -> AuthnOutcome {
        let part = |part, prefix: &NamePrefix| match part {
            NamePart::Nothing => None,
            NamePart::Whole => prefix.apply(name, None).ok(),
            NamePart::Rest => prefix.apply(rest, None).ok(),
        };
        let identity = Identity {
            provider: Arc::clone(&self.settings.provider),
            user: part(self.settings.user, &self.settings.user_prefix),
            client: part(self.settings.client, &self.settings.client_prefix),
            tier: self.settings.tier.clone(),
            proof: Proof::Certificate(self.proof(request, name)),
            ..Identity::default()
        };
        AuthnOutcome::new(AuthnResult::Verified(Arc::new(identity)))
    }
}

/// The DER in `Client-Cert`. Proxies leave the header empty for a client without a certificate.
fn client_cert(headers: &Headers<'_>) -> Result<Option<Vec<u8>>, CredentialError> {
    // A comma may join a client's own line with the proxy's.
    let values = headers.all(CLIENT_CERT).flat_map(|line| line.split(|byte| *byte == b','));
    let mut values = values.map(<[u8]>::trim_ascii);
    let Some(value) = values.next() else { return Ok(None) };
    if values.any(|other| other != value) {
        return Err(CredentialError::Malformed(reasons::CERTIFICATE_REPEATED));
    }
    match header_text(value)? {
        "" | "::" => Ok(None),
        text => fingerprint::decode(text)
            .map(Some)
            .ok_or(CredentialError::Malformed(reasons::CERTIFICATE_NOT_BASE64)),
    }
}

fn header_text(line: &[u8]) -> Result<&str, CredentialError> {
    if line.len() > HEADER_BYTES_MAX {
        return Err(CredentialError::Malformed(reasons::CERTIFICATE_TOO_LONG));
    }
    str::from_utf8(line).map_err(|_| CredentialError::Malformed(reasons::CERTIFICATE_NOT_UTF8))
}
