//! Builds a token's proof, and matches revocations against it.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::Wall;

use super::{RegisteredClaims, RevocationKey, Revocations};
use crate::{Identity, Proof, TokenProof};

impl Proof {
    pub(crate) fn of_token(claims: &RegisteredClaims, leeway: Duration) -> Self {
        let key = claims.revocation_key();
        Self::Token(Arc::new(TokenProof {
            issuer: key.issuer.into(),
            id: key.id.map(Into::into),
            subject: key.user.map(Into::into),
            issued_at: key.at.map(Wall::as_nanos),
            expires_at: claims.validity.expiry(leeway).map(Wall::as_nanos),
        }))
    }
}

impl Identity {
    /// Whether one of its tokens is revoked, by its ID, its `sub` or the user that it maps to.
    pub fn has_revoked_token(&self, revocations: &dyn Revocations) -> bool {
        self.parts().any(|part| {
            let Some(token) = part.token() else { return false };
            let key = RevocationKey {
                issuer: &token.issuer,
                id: token.id.as_deref(),
                user: token.subject.as_deref(),
                at: token.issued_at.map(Wall::from_nanos),
            };
            let mapped = RevocationKey { user: part.user.as_deref(), id: None, ..key };
            revocations.is_revoked(key) || mapped.user != key.user && revocations.is_revoked(mapped)
        })
    }
}
