//! Test token issuers; another library signs their input verbatim.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{DecodingKey, EncodingKey};
use parking_lot::Mutex;
use rcgen::{KeyPair, RsaKeySize};
use serde_json::{Value, json};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::*;
use crate::jwks::{KeyOrigin, KeySet, KeyStore};
use crate::{Algorithm, Unavailable};

/// The time of all tests, in seconds.
pub(crate) const NOW: u64 = 1_800_000_000;

pub(crate) const ISSUER: &str = "https://idp.example";

pub(crate) fn at(seconds: u64) -> Wall {
    Wall::from_nanos(seconds * NANOS_PER_SECOND)
}

/// The claims of a valid token.
pub(crate) fn claims() -> Value {
    json!({
        "iss": ISSUER, "aud": "api", "sub": "u1", "jti": "t1",
        "iat": NOW - 10, "exp": NOW + 600, "scope": "read",
    })
}

/// The object with a member added or replaced.
pub(crate) fn with(object: &Value, name: &str, value: Value) -> Value {
    let mut object = object.clone();
    object[name] = value;
    object
}

/// An object with one member less.
pub(crate) fn without(object: &Value, name: &str) -> Value {
    let mut object = object.clone();
    object.as_object_mut().unwrap().remove(name);
    object
}

pub(crate) fn base64url(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// A key that signs, and its name.
pub(crate) struct SigningKey {
    pub(crate) kid: &'static str,
    /// Empty if it is a secret.
    pub(crate) public_pem: String,
    algorithm: Algorithm,
    private: EncodingKey,
    public: Value,
}

impl SigningKey {
    pub(crate) fn new(kid: &'static str, algorithm: Algorithm) -> Self {
        let pair = match algorithm {
            Algorithm::Es256 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
            Algorithm::Es384 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384),
            Algorithm::EdDsa => KeyPair::generate_for(&rcgen::PKCS_ED25519),
            _ if algorithm.is_symmetric() => {
                let secret = kid.repeat(64);
                let public = json!({"kty": "oct", "k": base64url(&secret)});
                let private = EncodingKey::from_secret(secret.as_bytes()).unwrap();
                return Self { kid, public_pem: String::new(), algorithm, private, public };
            }
            _ => KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_2048),
        };
        let pair = pair.unwrap();
        let (private, public_pem) = (pair.serialize_pem(), pair.public_key_pem());
        let (private, public) = (private.as_bytes(), public_pem.as_bytes());
        let (private, public) = match algorithm {
            Algorithm::Es256 | Algorithm::Es384 => {
                (EncodingKey::from_ec_pem(private), DecodingKey::from_ec_pem(public))
            }
            Algorithm::EdDsa => {
                (EncodingKey::from_ed_pem(private), DecodingKey::from_ed_pem(public))
            }
            _ => (EncodingKey::from_rsa_pem(private), DecodingKey::from_rsa_pem(public)),
        };
        let public = Jwk::from_decoding_key(&public.unwrap(), None).unwrap();
        let public = serde_json::to_value(public).unwrap();
        Self { kid, public_pem, algorithm, private: private.unwrap(), public }
    }

    /// The public JWK; for a symmetric key, the secret.
    pub(crate) fn jwk(&self) -> Value {
        let named = with(&self.public, "kid", json!(self.kid));
        with(&named, "alg", json!(self.algorithm.name()))
    }

    pub(crate) fn header(&self) -> Value {
        json!({"alg": self.algorithm.name(), "kid": self.kid, "typ": "JWT"})
    }

    /// Signs a header and a payload verbatim.
    pub(crate) fn sign(&self, header: &str, payload: &str) -> String {
        let message = format!("{}.{}", base64url(header), base64url(payload));
        let signature =
            jsonwebtoken::crypto::sign(message.as_bytes(), &self.private, self.library_algorithm());
        format!("{message}.{}", signature.unwrap())
    }

    /// A token as the other library makes it.
    pub(crate) fn token(&self, claims: &Value) -> String {
        let mut header = jsonwebtoken::Header::new(self.library_algorithm());
        header.kid = Some(self.kid.to_owned());
        jsonwebtoken::encode(&header, claims, &self.private).unwrap()
    }

    fn library_algorithm(&self) -> jsonwebtoken::Algorithm {
        self.algorithm.name().parse().unwrap()
    }
}

pub(crate) fn key_set(keys: &[Value]) -> Arc<KeySet> {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes(), KeyOrigin::Local).unwrap().into()
}

/// Keys that a test changes.
pub(crate) struct FakeKeys {
    pub(crate) current: Mutex<Result<Arc<KeySet>, Unavailable>>,
    /// The keys that the next refresh returns.
    pub(crate) newer: Mutex<Option<Result<Arc<KeySet>, Unavailable>>>,
    refreshes: AtomicU64,
}

impl FakeKeys {
    /// How often a refresh was requested.
    pub(crate) fn refreshes(&self) -> u64 {
        self.refreshes.load(Ordering::Relaxed)
    }
}

impl KeyStore for FakeKeys {
    fn current(&self) -> Result<Arc<KeySet>, Unavailable> {
        self.current.lock().clone()
    }

    fn refresh_for_kid<'a>(
        &'a self,
        _: &'a str,
    ) -> BoxFuture<'a, Result<Arc<KeySet>, Unavailable>> {
        self.refreshes.fetch_add(1, Ordering::Relaxed);
        if let Some(newer) = self.newer.lock().take() {
            *self.current.lock() = newer;
        }
        std::future::ready(self.current()).boxed()
    }

    fn newer_than<'a>(&'a self, _: &'a Arc<KeySet>) -> BoxFuture<'a, Option<Arc<KeySet>>> {
        let newer = self.newer.lock().take();
        newer.iter().for_each(|newer| *self.current.lock() = newer.clone());
        std::future::ready(newer.and_then(Result::ok)).boxed()
    }
}

/// A provider with all that it depends on.
pub(crate) struct Idp {
    pub(crate) provider: Verifier,
    pub(crate) keys: Arc<FakeKeys>,
    pub(crate) revocations: Arc<RevocationList>,
}

impl Idp {
    /// A provider that knows these keys, and allows their algorithms.
    pub(crate) fn new(pairs: &[&SigningKey]) -> Self {
        Self::with(pairs, test_settings(), &Arc::default())
    }

    pub(crate) fn with(pairs: &[&SigningKey], settings: Settings, cache: &Arc<TokenCache>) -> Self {
        let keys: Vec<_> = pairs.iter().map(|pair| pair.jwk()).collect();
        let keys = Arc::new(FakeKeys {
            current: Mutex::new(Ok(key_set(&keys))),
            newer: Mutex::default(),
            refreshes: AtomicU64::new(0),
        });
        let revocations = Arc::new(RevocationList::default());
        let (source, list) = (Arc::clone(&keys), Arc::clone(&revocations));
        let provider = Verifier::new(settings, source, list, Arc::clone(cache));
        Self { provider, keys, revocations }
    }

    /// Verifies a token at `now` without waiting.
    pub(crate) fn verify_at(&self, token: &str, now: Wall) -> Verification {
        match Token::new(token.as_bytes()) {
            Ok(token) => self.verify_token(&token, now),
            Err(error) => Verification::Refused(error),
        }
    }

    pub(crate) fn verify_token(&self, token: &Token<'_>, now: Wall) -> Verification {
        self.provider.verify(token, now).now_or_never().unwrap()
    }

    pub(crate) fn verify(&self, token: &str) -> Result<Arc<VerifiedToken>, JwtError> {
        match self.verify_at(token, at(NOW)) {
            Verification::Verified(token) => Ok(token),
            Verification::Refused(error) => Err(error),
            other => panic!("{other:?}"),
        }
    }
}

/// Settings that admit [`claims`], whatever signs them.
pub(crate) fn test_settings() -> Settings {
    Settings {
        name: "idp".into(),
        issuer: ISSUER.into(),
        audiences: vec!["api".into()],
        algorithms: Algorithm::ALL.into(),
        ..Settings::default()
    }
}
