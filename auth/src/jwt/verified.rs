//! A verified token.

use std::fmt;
use std::sync::Arc;

use tollgate_core::time::Wall;

use super::binding::CertificateDigest;
use super::claims::{RegisteredClaims, Validity};
use super::jws::Signer;
use super::{RevocationKey, Revocations, Settings};
use crate::{ClaimedQuota, Claims, Identity};

/// Approximate overhead of a string in a list.
const TEXT_BYTES: usize = 32;

/// A token verified by one provider: its identity, and the data needed to recheck it.
pub struct VerifiedToken {
    identity: Arc<Identity>,
    registered: RegisteredClaims,
    signer: Signer,
    bytes: usize,
}

impl VerifiedToken {
    /// `bytes` is what the claims take in memory.
    pub(super) fn new(
        settings: &Settings,
        claims: Claims,
        bytes: usize,
        registered: RegisteredClaims,
        signer: Signer,
    ) -> Self {
        let tenant = registered.tenant.as_deref();
        let mut identity = settings.mapping.identity(&settings.name, Arc::new(claims), tenant);
        identity.set_token_proof(&registered, settings.leeway);
        identity.set_signer(&signer.key);
        let lists = identity.roles.iter().chain(&identity.scopes);
        // The other texts are few, and as long as in the claims at most.
        let copied: usize = lists.map(|text| text.len() + TEXT_BYTES).sum();
        let copied = copied + identity.claimed.len() * (size_of::<ClaimedQuota>() + TEXT_BYTES);
        Self {
            identity: Arc::new(identity),
            registered,
            signer,
            bytes: bytes + copied + size_of::<Self>() + size_of::<Identity>(),
        }
    }

    /// The identity that the token proves.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// The token's `iss`.
    pub fn issuer(&self) -> &str {
        &self.registered.issuer
    }

    /// The token's `sub`.
    pub fn subject(&self) -> Option<&str> {
        self.registered.subject.as_deref()
    }

    /// The token's `jti`, which identifies it in logs and revocations.
    pub fn id(&self) -> Option<&str> {
        self.registered.id.as_deref()
    }

    /// The token's `iat`.
    pub fn issued_at(&self) -> Option<Wall> {
        self.registered.validity.issued_at
    }

    /// The token's `exp`, without leeway.
    pub fn expires_at(&self) -> Option<Wall> {
        self.registered.validity.expires_at
    }

    /// The token's `kid`.
    pub fn kid(&self) -> Option<&str> {
        self.signer.kid.as_deref()
    }

    /// The claims that revocations match.
    pub fn revocation_key(&self) -> RevocationKey<'_> {
        self.registered.revocation_key()
    }

    pub(super) fn is_revoked(&self, revocations: &dyn Revocations) -> bool {
        self.identity.has_revoked_token(revocations)
    }

    /// The client certificate that each request with this token must present.
    pub(crate) fn bound_to(&self) -> Option<&CertificateDigest> {
        self.registered.bound_to.as_ref()
    }

    pub(super) fn validity(&self) -> &Validity {
        &self.registered.validity
    }

    pub(super) fn signer(&self) -> &Signer {
        &self.signer
    }

    /// Approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Prints identifiers only; claims must not be logged.
impl fmt::Debug for VerifiedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let provider = &self.identity.provider;
        f.debug_struct("VerifiedToken")
            .field("provider", provider)
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}
