//! A parsed verification key.

use aws_lc_rs::hmac;
use aws_lc_rs::signature::ParsedPublicKey;

use super::material::{KeyError, KeyMaterial, KeyType};
use crate::{Algorithm, Issuer};

/// Slash-separated URL parts before the path: scheme, empty, host.
const BEFORE_PATH: usize = 3;

/// A JWK thumbprint: the SHA-256 of the required members (RFC 7638).
pub type Thumbprint = [u8; 32];

/// A key that checks signatures. It was parsed once; checking takes no lock.
pub struct Key {
    kid: Option<Box<str>>,
    family: KeyType,
    thumbprint: Thumbprint,
    verifiers: Vec<(Algorithm, VerifyingKey)>,
    issuer: Option<Issuer>,
}

/// A key that verifies the signatures of one algorithm.
pub(super) enum VerifyingKey {
    Mac(Box<hmac::Key>),
    Signature(ParsedPublicKey),
}

impl Key {
    /// A key for `algorithm` only, or for all that its material is fit for.
    pub(super) fn new(
        kid: Option<Box<str>>,
        algorithm: Option<Algorithm>,
        material: &KeyMaterial,
    ) -> Result<Self, KeyError> {
        let verifiers = material.verifiers(algorithm)?;
        let (family, thumbprint) = (material.family(), material.thumbprint());
        Ok(Self { kid, family, thumbprint, verifiers, issuer: None })
    }

    /// Sets the issuer for which the key is published.
    pub(super) fn with_issuer(self, issuer: Option<Issuer>) -> Self {
        Self { issuer, ..self }
    }

    /// The key ID, if any.
    pub fn kid(&self) -> Option<&str> {
        self.kid.as_deref()
    }

    /// Identifies the key material, even if a `kid` is reused.
    pub fn thumbprint(&self) -> &Thumbprint {
        &self.thumbprint
    }

    /// Whether `signature` is one of this key over `message`. False for every algorithm that the
    /// key is not for. ECDSA signatures are r and s of fixed length (RFC 7518 §3.4).
    pub fn verify(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match self.verifier(algorithm) {
            Some(VerifyingKey::Mac(key)) => hmac::verify(key, message, signature).is_ok(),
            Some(VerifyingKey::Signature(key)) => key.verify_sig(message, signature).is_ok(),
            None => false,
        }
    }

    /// Whether the key verifies signatures of this algorithm.
    pub fn supports(&self, algorithm: Algorithm) -> bool {
        self.verifier(algorithm).is_some()
    }

    /// Whether it signs for a tenant: one that is published for the issuer of another tenant does
    /// not, though all of them are in one set.
    pub fn signs_for_tenant(&self, tenant: &str) -> bool {
        self.issuer.as_ref().is_none_or(|issuer| {
            issuer.has_tenants()
                || issuer.as_str().split('/').skip(BEFORE_PATH).any(|part| part == tenant)
        })
    }

    pub(super) fn family(&self) -> KeyType {
        self.family
    }

    fn verifier(&self, algorithm: Algorithm) -> Option<&VerifyingKey> {
        self.verifiers
            .iter()
            .find(|(supported, _)| *supported == algorithm)
            .map(|(_, verifier)| verifier)
    }
}

// Shows the key's ID and family, never its bytes.
tollgate_core::partial_debug!(Key { kid, family, .. });
