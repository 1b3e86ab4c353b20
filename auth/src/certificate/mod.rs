//! Client certificate (mTLS) authentication.
//!
//! The proxy that terminates TLS has verified the certificate; this module maps it to an identity.
//! Nothing here is secret and any peer can claim it, so the caller must first check that the
//! reporting peer is trusted.

#[cfg(test)]
mod certificate_tests;
mod client_cert;
mod fingerprint;
mod trusted_name;
mod xfcc;

use std::str;
use std::sync::Arc;

pub use self::fingerprint::Fingerprint;
use self::trusted_name::TrustedName;
pub use self::trusted_name::TrustedNameError;
pub use self::xfcc::{XfccElement, XfccKey};
use crate::reasons;
use crate::{AuthRequest, AuthnResult, CredentialError, Headers, Identity};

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
    /// Trusted names, matched exactly: a URI, a DNS name, or a subject as Envoy writes it. A URI
    /// that ends in `/` stands for all below it: `spiffe://prod/` is a trust domain. At least one.
    pub trusted: Vec<String>,
    /// The part of the name that becomes the user; by default the whole name.
    pub user: NamePart,
    /// The part of the name that becomes the client; by default none.
    pub client: NamePart,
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

    /// Whether the certificate comes in a header, which clients could forge.
    pub fn is_in_header(&self) -> bool {
        self.header().is_some()
    }

    /// The header that carries the certificate, if the source is a header.
    pub fn header(&self) -> Option<&'static str> {
        match self.settings.source {
            CertificateSource::Principal => None,
            CertificateSource::Xfcc => Some(XFCC),
            CertificateSource::ClientCert => Some(CLIENT_CERT),
        }
    }

    /// Whether the upstream gets it, too.
    pub fn is_forwarded(&self) -> bool {
        self.settings.is_forwarded
    }

    /// Authenticates a request. Call only if the reporting peer is trusted.
    ///
    /// An untrusted certificate is `Invalid`, not `Missing`, so it never becomes anonymous.
    pub fn identify(&self, request: &AuthRequest<'_>) -> AuthnResult {
        let found = match self.settings.source {
            CertificateSource::Principal => {
                let principal = request.principal.filter(|principal| !principal.is_empty());
                principal.map(|principal| self.identity_for(principal)).transpose()
            }
            CertificateSource::Xfcc => self.identify_xfcc(&request.headers),
            CertificateSource::ClientCert => self.identify_client_cert(&request.headers),
        };
        match found {
            Ok(Some(identity)) => AuthnResult::Verified(Arc::new(identity)),
            Ok(None) => AuthnResult::Missing,
            Err(invalid) => AuthnResult::Invalid(invalid),
        }
    }

    /// The fingerprint of the certificate in its header, whatever its name is. Call only if the
    /// reporting peer is trusted.
    pub(crate) fn forwarded_fingerprint(&self, headers: &Headers<'_>) -> Option<Fingerprint> {
        match self.settings.source {
            CertificateSource::Principal => None,
            CertificateSource::Xfcc => {
                Fingerprint::from_xfcc(header_text(headers.all(XFCC).last()?).ok()?)
            }
            CertificateSource::ClientCert => {
                // A comma would join a client's own line with the proxy's.
                let text = client_cert_header(headers).ok()?.filter(|text| !text.contains(','));
                Fingerprint::from_certificate(text?)
            }
        }
    }

    fn identify_xfcc(&self, headers: &Headers<'_>) -> Result<Option<Identity>, CredentialError> {
        // Lines of one name are one list (RFC 9110 §5.3): the last element is in the last line.
        let Some(line) = headers.all(XFCC).last() else { return Ok(None) };
        let element = XfccElement::parse_last(header_text(line)?)?;
        // An element without a name is what Envoy writes of a client without a certificate.
        let principal = element.as_ref().and_then(XfccElement::principal);
        principal.map(|principal| self.identity_for(principal)).transpose()
    }

    fn identify_client_cert(
        &self,
        headers: &Headers<'_>,
    ) -> Result<Option<Identity>, CredentialError> {
        let Some(text) = client_cert_header(headers)? else { return Ok(None) };
        self.identity_for(&client_cert::principal(text)?).map(Some)
    }

    fn identity_for(&self, name: &str) -> Result<Identity, CredentialError> {
        if name.len() > NAME_BYTES_MAX {
            return Err(CredentialError::Malformed(reasons::CERTIFICATE_NAME_TOO_LONG));
        }
        // Some libraries end a name at its NUL, others do not: `admin\0.example.com`.
        if name.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(CredentialError::Malformed(reasons::CERTIFICATE_NAME_CONTROL));
        }
        let rest = self.trusted.iter().find_map(|trusted| trusted.rest(name));
        let rest = rest.ok_or(CredentialError::Refused(reasons::CERTIFICATE_NOT_TRUSTED))?;
        let part = |part| match part {
            NamePart::Nothing => None,
            NamePart::Whole => Some(name.into()),
            NamePart::Rest => Some(rest.into()),
        };
        Ok(Identity {
            provider: Arc::clone(&self.settings.provider),
            user: part(self.settings.user),
            client: part(self.settings.client),
            tier: self.settings.tier.clone(),
            ..Identity::default()
        })
    }
}

/// The value of `Client-Cert`. Proxies leave it empty for a client without a certificate.
fn client_cert_header<'a>(headers: &Headers<'a>) -> Result<Option<&'a str>, CredentialError> {
    let mut lines = headers.all(CLIENT_CERT);
    let Some(line) = lines.next() else { return Ok(None) };
    if lines.next().is_some() {
        return Err(CredentialError::Malformed(reasons::CERTIFICATE_REPEATED));
    }
    Ok(Some(header_text(line)?).filter(|text| !matches!(text.trim(), "" | "::")))
}

fn header_text(line: &[u8]) -> Result<&str, CredentialError> {
    if line.len() > HEADER_BYTES_MAX {
        return Err(CredentialError::Malformed(reasons::CERTIFICATE_TOO_LONG));
    }
    str::from_utf8(line).map_err(|_| CredentialError::Malformed(reasons::CERTIFICATE_NOT_UTF8))
}
