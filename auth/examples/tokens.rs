//! Measures JWT verification: `cargo run --release -p tollgate-auth --example tokens`.
//!
//! One token is verified repeatedly: by the library that parses our keys, by this crate without its
//! cache, and with the cache as in a node.

use std::error::Error;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt as _;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{DecodingKey, EncodingKey, Validation};
use rcgen::{KeyPair, RsaKeySize};
use serde_json::{Value, json};
use tollgate_auth::Algorithm;
use tollgate_auth::jwks::{KeyOrigin, KeySet, StaticKeys};
use tollgate_auth::jwt::{RevocationList, Settings, Token, TokenCache, Verification, Verifier};
use tollgate_core::time::{Clock as _, NANOS_PER_SECOND, Wall};
use tollgate_runtime::clock::SystemClock;

/// Verifications per round, and rounds; the best round counts.
const ITERATIONS: u32 = 500;
const ROUNDS: usize = 20;

const ISSUER: &str = "https://idp.example";

fn main() -> Result<(), Box<dyn Error>> {
    let clock = SystemClock::start();
    let rsa = KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_2048)?;
    let ec = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    println!("          library   new each time   remembered   library's signature check");
    for (algorithm, key) in [
        (Algorithm::Hs256, EncodingKey::from_secret(&[7; 32])?),
        (Algorithm::Rs256, EncodingKey::from_rsa_pem(rsa.serialize_pem().as_bytes())?),
        (Algorithm::Es256, EncodingKey::from_ec_pem(ec.serialize_pem().as_bytes())?),
    ] {
        measure(clock, algorithm, &key)?;
    }
    Ok(())
}

fn measure(
    clock: SystemClock,
    algorithm: Algorithm,
    key: &EncodingKey,
) -> Result<(), Box<dyn Error>> {
    let theirs: jsonwebtoken::Algorithm = algorithm.name().parse()?;
    let jwk = Jwk::from_encoding_key(key, theirs)?;
    let now = clock.wall();
    let header = jsonwebtoken::Header::new(theirs);
    let token = jsonwebtoken::encode(&header, &claims(now), key)?;

    let (decoding, mut validation) = (DecodingKey::from_jwk(&jwk)?, Validation::new(theirs));
    validation.set_issuer(&[ISSUER]);
    validation.set_audience(&["api"]);
    let library =
        best(clock, || jsonwebtoken::decode::<Value>(&token, &decoding, &validation).is_ok())?;

    let set = json!({ "keys": [jwk] }).to_string();
    let ours = [0, TokenCache::DEFAULT_BYTES].map(|bytes| -> Result<Duration, Box<dyn Error>> {
        let settings = Settings {
            issuer: ISSUER.into(),
            audiences: vec!["api".into()],
            algorithms: vec![algorithm],
            ..Settings::default()
        };
        let keys = StaticKeys::new(KeySet::parse(set.as_bytes(), KeyOrigin::Local)?);
        let cache = TokenCache::new(bytes).into();
        let provider =
            Verifier::new(settings, Arc::new(keys), Arc::new(RevocationList::default()), cache);
        best(clock, || {
            let token = Token::new(token.as_bytes());
            let result = token.map(|token| provider.verify(&token, now).now_or_never());
            matches!(result, Ok(Some(Verification::Verified(_))))
        })
    });
    let [new, cached] = ours;
    let (new, cached) = (new?, cached?);

    // What a new token would cost if the library checked its signature behind the strict layer.
    let (message, signature) = token.rsplit_once('.').ok_or("no signature")?;
    let (message, bytes) = (message.as_bytes(), URL_SAFE_NO_PAD.decode(signature)?);
    let keys = KeySet::parse(set.as_bytes(), KeyOrigin::Local)?;
    let direct = best(clock, || keys.keys()[0].verify(algorithm, message, &bytes))?;
    let through_library = best(clock, || {
        jsonwebtoken::crypto::verify(signature, message, &decoding, theirs).unwrap_or(false)
    })?;
    let percent =
        100.0 * (through_library.as_secs_f64() - direct.as_secs_f64()) / new.as_secs_f64();

    let name = algorithm.name();
    println!("{name:<8}{library:>9.2?}{new:>16.2?}{cached:>13.2?}{percent:>+26.0} %");
    Ok(())
}

/// The claims of a typical access token.
fn claims(now: Wall) -> Value {
    let now = now.as_nanos() / NANOS_PER_SECOND;
    json!({
        "iss": ISSUER, "aud": ["api", "account"], "sub": "4b1a4e1c-98a1-4c5f-9d2e-0f5d3f0f7a11",
        "jti": "5f0c4a2e-6a53-4d5c-8a3f-1a1f7b6a9c00", "iat": now, "exp": now + 300,
        "azp": "shop", "scope": "openid email profile", "email": "user@example.com",
        "email_verified": true, "realm_access": {"roles": ["user", "writer", "offline_access"]},
        "name": "A User", "preferred_username": "user", "sid": "9f7d3c1a-55b1-4b07-8a55-6f1f1f2f3f4f",
    })
}

fn best(clock: SystemClock, verify: impl Fn() -> bool) -> Result<Duration, Box<dyn Error>> {
    let mut best = Duration::MAX;
    for _ in 0..ROUNDS {
        let before = clock.monotonic();
        for _ in 0..ITERATIONS {
            if !black_box(verify()) {
                return Err("a good token was refused".into());
            }
        }
        best = best.min(clock.monotonic().since(before) / ITERATIONS);
    }
    Ok(best)
}
