//! A provider of tokens: asks whether a token is one of its own, and counts.

use std::sync::Arc;

use tollgate_core::time::Wall;

use super::cache::{Name, ProviderNumber};
use super::claims::Registered;
use super::signed::{Signed, Signer};
use super::{Refused, Revocations, Settings, Token, TokenCache, Verified, json};
use crate::Unavailable;
use crate::keys::Keys;

/// Verifies the tokens of one issuer.
///
/// Nothing that a request asks for has a part in it, so what it says holds for every route.
pub struct Provider {
    settings: Settings,
    keys: Arc<dyn Keys>,
    revocations: Arc<dyn Revocations>,
    cache: Arc<TokenCache>,
    number: ProviderNumber,
}

/// What a provider says of a token.
#[derive(Clone, Debug)]
pub enum Judged {
    /// It counts.
    Verified(Arc<Verified>),
    /// Somebody else has made it, or says so. If no provider knows it, it does not count: it was
    /// shown, and is not to be taken for nothing.
    Foreign,
    /// It is this provider's, or nobody's, and does not count.
    Refused(Refused),
    /// Its key is not known, and cannot be asked for now.
    Unavailable(Unavailable),
}

impl From<Refused> for Judged {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl From<Unavailable> for Judged {
    fn from(unavailable: Unavailable) -> Self {
        Self::Unavailable(unavailable)
    }
}

impl Provider {
    /// A provider of this configuration. The cache is that of all; what it knows of an earlier
    /// provider does not count for this one.
    pub fn new(
        settings: Settings,
        keys: Arc<dyn Keys>,
        revocations: Arc<dyn Revocations>,
        cache: Arc<TokenCache>,
    ) -> Self {
        let number = cache.provider();
        Self { settings, keys, revocations, cache, number }
    }

    /// What it was made of.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether a token counts now.
    ///
    /// Ready at once, unless no key that is known has signed the token: then the source is asked again, as
    /// [`Keys::lacking`] and [`Keys::newer`] say.
    pub async fn verify(&self, token: &Token<'_>, now: Wall) -> Judged {
        let is_strict = self.settings.is_revocation_strict;
        if self.revocations.is_cut_off() || is_strict && self.revocations.is_stale() {
            return Unavailable("stale_revocations").into();
        }
        let name = token.digest().map(|digest| Name { provider: self.number, digest });
        if let Some(name) = &name
            && let Some(known) = self.known(name, now)
        {
            return known;
        }
        match self.judge(token, name, now).await {
            Ok(verified) => Judged::Verified(verified),
            Err(other) => other,
        }
    }

    /// What is remembered of a token, if it would be found again: whatever has changed since, the
    /// token is judged as if it had never been seen.
    fn known(&self, name: &Name, now: Wall) -> Option<Judged> {
        let keys = self.keys.now().ok()?;
        let Some(token) = self.cache.right(name, now) else {
            let is_wrong = self.cache.is_wrong(name, now, &keys);
            return is_wrong.then_some(Judged::Refused(Refused::Signature));
        };
        let is_good = token.times().judge(now, &self.settings).is_ok()
            && !self.revocations.is_revoked(token.issued())
            && token.signer().is_among(&keys);
        if !is_good {
            self.cache.forget(name);
            return None;
        }
        Some(Judged::Verified(token))
    }

    /// Judges a token that is not remembered. What is cheap comes first: whoever makes one up pays
    /// more for it than is spent here.
    async fn judge(
        &self,
        token: &Token<'_>,
        name: Option<Name>,
        now: Wall,
    ) -> Result<Arc<Verified>, Judged> {
        if !self.settings.issuer.is(token.issuer()?) {
            return Err(Judged::Foreign);
        }
        let signed = Signed::read(token, &self.settings)?;
        let (claims, bytes) = json::object(&signed.payload)?;
        let registered = Registered::read(&claims, &self.settings)?;
        registered.times.judge(now, &self.settings)?;
        if self.revocations.is_revoked(registered.issued()) {
            return Err(Refused::Revoked.into());
        }
        let signer = self.signer(&signed, registered.tenant.as_deref(), name, now).await?;
        let verified = Arc::new(Verified::new(&self.settings, claims, bytes, registered, signer));
        if let Some(name) = name {
            let end = verified.times().end(self.settings.leeway);
            self.cache.keep(name, Arc::clone(&verified), now, end);
        }
        Ok(verified)
    }

    /// Who has signed a token, by the keys of now, or by newer ones if it names one that is not there.
    /// That a key is unknown is not remembered: it may come any time.
    async fn signer(
        &self,
        signed: &Signed<'_>,
        tenant: Option<&str>,
        name: Option<Name>,
        now: Wall,
    ) -> Result<Signer, Judged> {
        let mut keys = self.keys.now()?;
        let mut signer = signed.signer(&keys, tenant);
        let newer = match (&signer, signed.kid()) {
            (Ok(_), _) => None,
            (Err(_), Some(kid)) if !keys.knows(kid) => Some(self.keys.lacking(kid).await?),
            (Err(_), _) => self.keys.newer(&keys).await,
        };
        if let Some(newer) = newer {
            keys = newer;
            signer = signed.signer(&keys, tenant);
        }
        if let (Err(Refused::Signature), Some(name)) = (&signer, name) {
            self.cache.keep_wrong(name, now, &keys);
        }
        Ok(signer?)
    }
}
