//! JWS header and signature verification (RFC 7515 §5.2), independent of the payload.

use super::header::Header;
use super::{JwtError, Settings, Token};
use crate::Algorithm;
use crate::jwks::{Key, KeySet, Thumbprint};

/// Slash-separated URL parts before the path: scheme, empty, host.
const BEFORE_PATH: usize = 3;

/// A decoded token with an accepted header and an unverified signature.
pub(super) struct Jws<'a> {
    header: Header,
    pub(super) payload: Vec<u8>,
    message: &'a [u8],
    signature: Vec<u8>,
    /// The configured issuer.
    issuer: &'a str,
}

/// The key that signed a token.
#[derive(Debug)]
pub(super) struct Signer {
    pub(super) algorithm: Algorithm,
    /// The token's `kid`.
    pub(super) kid: Option<Box<str>>,
    /// The key's thumbprint.
    pub(super) key: Thumbprint,
    /// The issuer or tenant for which the key signed.
    owner: Owner<Box<str>>,
}

/// A token's tenant or issuer, for matching keys that are restricted to one.
#[derive(Clone, Copy, Debug)]
enum Owner<T> {
    /// One tenant of the issuer.
    Tenant(T),
    /// An issuer without tenants, or the issuer of a single tenant.
    Issuer(T),
}

impl<T: AsRef<str>> Owner<T> {
    /// Whether a key signs for it.
    fn owns(&self, key: &Key) -> bool {
        match self {
            Self::Tenant(tenant) => key.signs_for_tenant(tenant.as_ref()),
            // Its tenant may stand anywhere in its path, and the key's issuer may be written in
            // another way.
            Self::Issuer(issuer) => {
                let parts = issuer.as_ref().split('/').skip(BEFORE_PATH);
                let mut names = parts.filter(|part| !part.is_empty() && !is_version(part));
                names.all(|name| key.signs_for_tenant(name))
            }
        }
    }
}

impl Owner<&str> {
    fn boxed(self) -> Owner<Box<str>> {
        match self {
            Self::Tenant(tenant) => Owner::Tenant(tenant.into()),
            Self::Issuer(issuer) => Owner::Issuer(issuer.into()),
        }
    }
}

/// Whether a part of a path is `v2.0` or the like.
fn is_version(part: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_digit() || byte == b'.';
    part.strip_prefix('v')
        .is_some_and(|number| !number.is_empty() && number.bytes().all(is_allowed))
}

impl<'a> Jws<'a> {
    /// Decodes all three segments, even unused ones, so only the canonical encoding passes.
    pub(super) fn parse(token: &Token<'a>, settings: &'a Settings) -> Result<Self, JwtError> {
        Ok(Self {
            header: Header::parse(&token.header()?, settings)?,
            payload: token.payload()?,
            message: token.message(),
            signature: token.signature()?,
            issuer: settings.issuer.as_str(),
        })
    }

    /// The token's `kid`.
    pub(super) fn kid(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    /// The key among `keys` that has signed it, for a tenant if there are any.
    /// [`JwtError::Signature`] is final; with another error, other keys may still verify
    /// it.
    pub(super) fn signer(&self, keys: &KeySet, tenant: Option<&str>) -> Result<Signer, JwtError> {
        let Header { algorithm, kid, .. } = &self.header;
        let mut candidates = keys.find(kid.as_deref(), *algorithm);
        let is_known = !candidates.is_empty() && kid.as_deref().is_none_or(|kid| keys.has_kid(kid));
        let owner = tenant.map_or(Owner::Issuer(self.issuer), Owner::Tenant);
        let has_signed =
            |key: &&Key| owner.owns(key) && key.verify(*algorithm, self.message, &self.signature);
        match candidates.find(has_signed) {
            Some(key) => Ok(Signer {
                algorithm: *algorithm,
                kid: kid.clone(),
                key: *key.thumbprint(),
                owner: owner.boxed(),
            }),
            None if is_known => Err(JwtError::Signature),
            None => Err(self.explain_missing_key(keys)),
        }
    }

    #[cold]
    fn explain_missing_key(&self, keys: &KeySet) -> JwtError {
        let algorithm = self.header.algorithm;
        let has_key = |algorithm| !keys.find(self.kid(), algorithm).is_empty();
        if let Some(reason) = keys.skip_reason(self.kid()) {
            JwtError::UnusableKey(reason)
        } else if !has_key(algorithm) && Algorithm::ALL.into_iter().any(has_key) {
            JwtError::KeyAlgorithm(algorithm)
        } else {
            JwtError::UnknownKey
        }
    }
}

impl Signer {
    /// Whether the key is still there, under the same name, and for the same issuer or tenant.
    pub(super) fn is_in(&self, keys: &KeySet) -> bool {
        keys.find(self.kid.as_deref(), self.algorithm)
            .any(|key| *key.thumbprint() == self.key && self.owner.owns(key))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::TokenCache;
    use super::super::test_issuer::{Idp, SigningKey, claims, key_set, test_settings, with};
    use super::*;

    /// The issuer of one tenant may share its keys' address with others.
    #[test]
    fn other_issuers_key_is_refused() {
        let pair = SigningKey::new("k", Algorithm::Es256);
        for (issuer, published, is_valid) in [
            ("https://idp.example/a/v2.0", "", true),
            ("https://idp.example/a/v2.0", "https://idp.example/a/v2.0", true),
            ("https://idp.example/a/v2.0", "https://idp.example/{tenantid}/v2.0", true),
            ("https://idp.example/a/v2.0", "https://idp.example/b/v2.0", false),
            ("https://sts.example/a/", "https://idp.example/a/v2.0", true),
            ("https://sts.example/a/", "https://idp.example/b/v2.0", false),
            ("https://idp.example/realms/a", "https://idp.example/realms/b", false),
            ("https://idp.example", "https://idp.example", true),
        ] {
            let settings = Settings { issuer: issuer.into(), ..test_settings() };
            let idp = Idp::with(&[&pair], settings, &TokenCache::new(1 << 20).into());
            let token = pair.token(&with(&claims(), "iss", json!(issuer)));
            assert!(idp.verify(&token).is_ok(), "a key for everybody");
            let keys = key_set(&[with(&pair.jwk(), "issuer", json!(published))]);
            *idp.keys.current.lock() = Ok(keys);
            // The first iteration hits the cache.
            for _ in 0..2 {
                let error = idp.verify(&token).err();
                let expected = (!is_valid).then_some(JwtError::Signature);
                assert_eq!(error, expected, "{issuer} and a key of {published}");
            }
        }
    }
}
