//! Builds a token's proof, and matches revocations against it.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::Wall;

use super::{RegisteredClaims, RevocationKey, Revocations, Settings};
use crate::{Identity, Proof, TokenProof};

impl Identity {
    /// Notes that the token with these claims has proved the identity.
    pub(crate) fn set_token_proof(&mut self, registered: &RegisteredClaims, leeway: Duration) {
        let key = registered.revocation_key();
        let claimed = self.claims.as_ref().and_then(|claims| claims.get("iss")?.as_str());
        let issuers = [key.issuer].into_iter().chain(claimed.filter(|it| *it != key.issuer));
        self.proof = Proof::Token(Arc::new(TokenProof {
            issuers: issuers.map(Into::into).collect(),
            id: key.id.map(Into::into),
            subject: key.user.map(Into::into),
            issued_at: key.at.map(Wall::as_nanos),
            expires_at: registered.validity.expiry(leeway).map(Wall::as_nanos),
            signer: None,
        }));
    }

    /// Notes which key has signed the token of a new proof.
    pub(super) fn set_signer(&mut self, thumbprint: &[u8]) {
        if let Proof::Token(token) = &mut self.proof {
            Arc::make_mut(token).signer = signer_tag(thumbprint);
        }
    }

    /// Whether one of its tokens is revoked, by its ID, its `sub` or the user that it maps to.
    pub fn has_revoked_token(&self, revocations: &dyn Revocations) -> bool {
        self.parts().any(|part| {
            let Some(token) = part.token() else { return false };
            token.issuers.iter().any(|issuer| {
                let key = RevocationKey {
                    issuer,
                    id: token.id.as_deref(),
                    user: token.subject.as_deref(),
                    at: token.issued_at.map(Wall::from_nanos),
                    provider: Some(&part.provider),
                };
                let mapped = RevocationKey { user: part.user.as_deref(), id: None, ..key };
                revocations.is_revoked(key)
                    || mapped.user != key.user && revocations.is_revoked(mapped)
            })
        })
    }
}

impl Settings {
    /// Whether the claims of an identity are meant for this provider, whenever they expire.
    pub(crate) fn accepts_claims_of(&self, identity: &Identity) -> bool {
        let claims = identity.claims.as_deref();
        claims.is_some_and(|claims| RegisteredClaims::parse(claims, self).is_ok())
    }
}

/// The part of a key's thumbprint that a proof keeps.
pub(super) fn signer_tag(thumbprint: &[u8]) -> Option<u64> {
    thumbprint.first_chunk().copied().map(u64::from_be_bytes)
}
