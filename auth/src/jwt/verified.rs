//! A token that counts.

use std::fmt;
use std::sync::Arc;

use tollgate_core::time::Wall;

use super::claims::{Registered, Times};
use super::signed::Signer;
use super::{Issued, Settings};
use crate::{Claims, Identity};

/// What a list and a text take beside what is in them, about.
const TEXT_BYTES: usize = 32;

/// A token that one provider vouches for: who it is of, and what is needed to ask again whether it
/// still counts.
pub struct Verified {
    identity: Arc<Identity>,
    registered: Registered,
    signer: Signer,
    bytes: usize,
}

impl Verified {
    /// `bytes` is what the claims take in memory.
    pub(super) fn new(
        settings: &Settings,
        claims: Claims,
        bytes: usize,
        registered: Registered,
        signer: Signer,
    ) -> Self {
        let identity = settings.mapping.identity(&settings.name, Arc::new(claims));
        let lists = identity.roles.iter().chain(&identity.scopes);
        // The other texts are few, and as long as in the claims at most.
        let copied: usize = lists.map(|text| text.len() + TEXT_BYTES).sum();
        Self {
            identity: Arc::new(identity),
            registered,
            signer,
            bytes: bytes + copied + size_of::<Self>() + size_of::<Identity>(),
        }
    }

    /// Whose it is.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// Its `iss`.
    pub fn issuer(&self) -> &str {
        &self.registered.issuer
    }

    /// Its `sub`.
    pub fn subject(&self) -> Option<&str> {
        self.registered.subject.as_deref()
    }

    /// Its `jti`: what to log of a token, and what to revoke it by.
    pub fn id(&self) -> Option<&str> {
        self.registered.id.as_deref()
    }

    /// Its `iat`.
    pub fn issued_at(&self) -> Option<Wall> {
        self.registered.times.issued_at
    }

    /// Its `exp`, without leeway.
    pub fn expires_at(&self) -> Option<Wall> {
        self.registered.times.expires_at
    }

    /// What it calls the key that signed it.
    pub fn kid(&self) -> Option<&str> {
        self.signer.kid.as_deref()
    }

    /// What it is revoked by.
    pub fn issued(&self) -> Issued<'_> {
        self.registered.issued()
    }

    pub(super) fn times(&self) -> &Times {
        &self.registered.times
    }

    pub(super) fn signer(&self) -> &Signer {
        &self.signer
    }

    /// What it takes in memory, about.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Its name alone: what it says of somebody is not for logs.
impl fmt::Debug for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let provider = &self.identity.provider;
        f.debug_struct("Verified")
            .field("provider", provider)
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}
