//! Fuzzes JWT verification, with raw tokens and with validly signed arbitrary headers and payloads.

use std::sync::{Arc, LazyLock};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use tollgate_auth::Algorithm;
use tollgate_auth::jwks::{KeySet, StaticKeys};
use tollgate_auth::jwt::{RevocationList, Settings, Token, TokenCache, Verification, Verifier};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use crate::native_fixture::poll_once;

const ISSUER: &str = "https://idp.example";
const AUDIENCE: &str = "api";
const SECRET: &[u8] = b"a secret that only tests may know";

/// In seconds.
const NOW: u64 = 1_700_000_003;
const LEEWAY: f64 = 30.0;

/// One provider with a cache, and one without.
static PROVIDERS: LazyLock<[Verifier; 2]> =
    LazyLock::new(|| [TokenCache::DEFAULT_BYTES, 0].map(|bytes| provider(TokenCache::new(bytes))));

fn provider(cache: TokenCache) -> Verifier {
    let settings = Settings {
        name: "corp".into(),
        issuer: ISSUER.into(),
        audiences: vec![AUDIENCE.into()],
        algorithms: vec![Algorithm::Hs256],
        ..Settings::default()
    };
    Verifier::new(settings, Arc::new(keys()), Arc::new(RevocationList::default()), Arc::new(cache))
}

#[expect(clippy::expect_used, reason = "constant bytes, long enough for HS256")]
fn keys() -> StaticKeys {
    StaticKeys::new(KeySet::from_secret(SECRET).expect("a secret"))
}

/// Panics if an accepted token has the wrong issuer, audience or time according to another JSON
/// parser, or if caching changes the result. The input is tried as a token, and as a header and
/// payload separated by a line feed.
pub fn jwt(data: &[u8]) {
    verify(data);
    let Some(end) = data.iter().position(|byte| *byte == b'\n') else {
        return;
    };
    let (header, payload) = (&data[..end], &data[end + 1..]);
    let message = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(payload));
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET);
    let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, message.as_bytes()));
    if let Some(claims) = verify(format!("{message}.{signature}").as_bytes()) {
        assert_valid(header, payload, &claims);
    }
}

/// The token's claims, if it is valid.
fn verify(text: &[u8]) -> Option<Value> {
    let token = Token::new(text).ok()?;
    let now = Wall::from_nanos(NOW * NANOS_PER_SECOND);
    let verify = |provider: &Verifier| poll_once(provider.verify(&token, now));
    let [cached, uncached] = PROVIDERS.each_ref().map(verify);
    let again = verify(&PROVIDERS[0]);
    let rendered = format!("{uncached:?}");
    assert_eq!((format!("{cached:?}"), format!("{again:?}")), (rendered.clone(), rendered));
    let Some(Verification::Verified(verified)) = cached else {
        return None;
    };
    verified.identity().claims.as_deref().cloned().map(Value::Object)
}

fn assert_valid(header: &[u8], payload: &[u8], claims: &Value) {
    let [header, payload] = [header, payload].map(|part| {
        let read = serde_json::from_slice::<Value>(part);
        assert!(read.is_ok(), "{read:?}");
        read.unwrap_or_default()
    });
    assert!(is_same(&payload, claims), "{payload} was read as {claims}");
    assert_eq!((&header["alg"], &payload["iss"]), (&"HS256".into(), &ISSUER.into()));
    assert!(["crit", "b64", "zip"].iter().all(|name| header.get(name).is_none()), "{header}");
    let audience = &payload["aud"];
    let is_ours = |one: &Value| one == AUDIENCE;
    assert!(is_ours(audience) || audience.as_array().is_some_and(|all| all.iter().any(is_ours)));
    let expires_at = payload["exp"].as_f64().unwrap_or_default();
    assert!(expires_at + LEEWAY > NOW as f64, "{payload}");
    assert!(payload["sub"].as_str().is_some_and(|user| !user.is_empty()), "{payload}");
}

/// Whether both parsers agree. The plain one rounds the huge integers that ours keeps as text.
fn is_same(plain: &Value, ours: &Value) -> bool {
    match (plain, ours) {
        (Value::Number(_), Value::String(digits)) => {
            plain.is_f64() && serde_json::from_str(digits).is_ok_and(|it: Value| it == *plain)
        }
        (Value::Array(plain), Value::Array(ours)) => {
            plain.len() == ours.len() && plain.iter().zip(ours).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(plain), Value::Object(ours)) => {
            plain.keys().eq(ours.keys())
                && plain.values().zip(ours.values()).all(|(a, b)| is_same(a, b))
        }
        _ => plain == ours,
    }
}
