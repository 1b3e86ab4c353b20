//! Verifies that a JWT belongs to a provider and is valid.

use std::sync::Arc;

use tollgate_core::time::Wall;

use super::cache::{CacheKey, ProviderId};
use super::claims::RegisteredClaims;
use super::jws::{Jws, Signer};
use super::proof::signer_tag;
use super::{JwtError, Revocations, Settings, Token, TokenCache, VerifiedToken, strict_json};
use crate::jwks::KeyStore;
use crate::reasons;
use crate::{Identity, Unavailable};

/// Verifies the tokens of one issuer.
///
/// The result does not depend on the request, so it holds for every route. The caller checks a
/// token's binding against each request's certificate.
pub struct Verifier {
    settings: Settings,
    keys: Arc<dyn KeyStore>,
    revocations: Arc<dyn Revocations>,
    cache: Arc<TokenCache>,
    id: ProviderId,
}

/// The result of verifying a token.
#[derive(Clone, Debug)]
pub enum Verification {
    /// The token is valid.
    Verified(Arc<VerifiedToken>),
    /// The token names another issuer. If no provider accepts it, it is invalid rather than
    /// missing.
    Foreign,
    /// The token is invalid, and names this issuer or none.
    Refused(JwtError),
    /// The token's key is unknown and cannot be fetched now.
    Unavailable(Unavailable),
}

impl From<JwtError> for Verification {
    fn from(error: JwtError) -> Self {
        Self::Refused(error)
    }
}

impl From<Unavailable> for Verification {
    fn from(unavailable: Unavailable) -> Self {
        Self::Unavailable(unavailable)
    }
}

impl Verifier {
    /// Creates a verifier. The cache is shared, but entries of earlier verifiers do not apply.
    pub fn new(
        settings: Settings,
        keys: Arc<dyn KeyStore>,
        revocations: Arc<dyn Revocations>,
        cache: Arc<TokenCache>,
    ) -> Self {
        let id = cache.next_provider_id();
        Self { settings, keys, revocations, cache, id }
    }

    /// The provider's settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Verifies a token at `now`.
    ///
    /// Completes immediately unless no known key signed the token; then the keys are refreshed, see
    /// [`KeyStore::refresh_for_kid`] and [`KeyStore::newer_than`].
    pub async fn verify(&self, token: &Token<'_>, now: Wall) -> Verification {
        if self.revocations.is_cut_off() {
            return Unavailable(reasons::STALE_REVOCATIONS).into();
        }
        let cache_key = token.digest().map(|digest| CacheKey { provider: self.id, digest });
        if let Some(cache_key) = &cache_key
            && let Some(cached) = self.cached(cache_key, now)
        {
            return cached;
        }
        match self.verify_uncached(token, cache_key, now).await {
            Ok(verified) => Verification::Verified(verified),
            Err(other) => other,
        }
    }

    /// The identity that the JWT which has proved `part` has here, whether or not it has expired.
    /// `is_own` says whether this provider has verified it.
    pub(crate) fn reconfirm(&self, part: &Identity, is_own: bool, now: Wall) -> Option<Identity> {
        let signer = part.token()?.signer?;
        if !self.settings.accepts_claims_of(part) {
            return None;
        }
        // Another node may have fetched a new key first, and keys are retired after their tokens.
        let may_lack_key = is_own && (!self.keys.is_static() || part.has_expired_token(now));
        if !may_lack_key
            && let Ok(set) = self.keys.current()
            && !set.keys().iter().any(|key| signer_tag(key.thumbprint()) == Some(signer))
        {
            return None;
        }
        let tenant = part.issuers().find_map(|issuer| self.settings.issuer.tenant_of(issuer));
        let identity =
            self.settings.mapping.identity(&self.settings.name, part.claims.clone()?, tenant);
        Some(Identity { proof: part.proof.clone(), ..identity })
    }

    /// The identity of a token that a test only describes.
    pub(crate) fn assume(&self, described: &Identity, now: Wall) -> Result<Identity, JwtError> {
        super::assume(&self.settings, &*self.revocations, described, now)
    }

    /// The cached result, if it still holds. After any relevant change the token is verified
    /// afresh.
    fn cached(&self, cache_key: &CacheKey, now: Wall) -> Option<Verification> {
        let keys = self.keys.current().ok()?;
        let Some(token) = self.cache.get(cache_key, now) else {
            let is_invalid = self.cache.is_invalid(cache_key, now, &keys);
            return is_invalid.then_some(Verification::Refused(JwtError::Signature));
        };
        let is_valid = token.validity().validate(now, &self.settings).is_ok()
            && !token.is_revoked(&*self.revocations)
            && token.signer().is_in(&keys);
        if !is_valid {
            self.cache.remove(cache_key);
            return None;
        }
        Some(Verification::Verified(token))
    }

    /// Verifies an uncached token. Cheap checks come first, so forging costs more than refusing.
    async fn verify_uncached(
        &self,
        token: &Token<'_>,
        cache_key: Option<CacheKey>,
        now: Wall,
    ) -> Result<Arc<VerifiedToken>, Verification> {
        if self.settings.issuer.is_named() && !self.settings.issuer.matches(token.issuer()?) {
            return Err(Verification::Foreign);
        }
        let signed = Jws::parse(token, &self.settings)?;
        let (claims, bytes) = strict_json::parse_object(&signed.payload)?;
        let registered = RegisteredClaims::parse(&claims, &self.settings)?;
        registered.validity.validate(now, &self.settings)?;
        if self.revocations.is_revoked(registered.revocation_key()) {
            return Err(JwtError::Revoked.into());
        }
        let signer =
            self.find_signer(&signed, registered.tenant.as_deref(), cache_key, now).await?;
        let verified =
            Arc::new(VerifiedToken::new(&self.settings, claims, bytes, registered, signer));
        if verified.is_revoked(&*self.revocations) {
            return Err(JwtError::Revoked.into());
        }
        if let Some(cache_key) = cache_key {
            let expiry = verified.validity().expiry(self.settings.leeway);
            self.cache.insert(cache_key, Arc::clone(&verified), now, expiry);
        }
        Ok(verified)
    }

    /// Finds the signing key, refreshing the set if the key is missing. Unknown keys are not
    /// cached, since they may appear at any time.
    async fn find_signer(
        &self,
        signed: &Jws<'_>,
        tenant: Option<&str>,
        cache_key: Option<CacheKey>,
        now: Wall,
    ) -> Result<Signer, Verification> {
        let mut keys = self.keys.current()?;
        let mut signer = signed.signer(&keys, tenant);
        let newer = match (&signer, signed.kid()) {
            (Ok(_), _) => None,
            (Err(_), Some(kid)) if !keys.has_kid(kid) => {
                Some(self.keys.refresh_for_kid(kid).await?)
            }
            (Err(_), _) => self.keys.newer_than(&keys).await,
        };
        if let Some(newer) = newer {
            keys = newer;
            signer = signed.signer(&keys, tenant);
        }
        if let (Err(JwtError::Signature), Some(cache_key)) = (&signer, cache_key) {
            self.cache.insert_invalid(cache_key, now, &keys);
        }
        Ok(signer?)
    }
}
