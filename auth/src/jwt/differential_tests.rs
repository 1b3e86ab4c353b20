//! Differential tests: this layer is stricter than another library at its strictest.
//! docs/adr/identity.md relies on them.

use std::sync::LazyLock;

use jsonwebtoken::{DecodingKey, Validation, decode};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::test_issuer::{ISSUER, Idp, NOW, SigningKey, claims, test_settings, with};
use super::{JwtError, TokenCache};
use crate::Algorithm;

static SECRET: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("secret", Algorithm::Hs256));
static IDP: LazyLock<Idp> =
    LazyLock::new(|| Idp::with(&[&SECRET], test_settings(), &TokenCache::new(0).into()));

/// The claims as the library decodes them. It uses the system clock, so time checks are off.
fn by_library(token: &str) -> Option<Value> {
    let jwk = serde_json::from_value(SECRET.jwk()).unwrap();
    let mut validation = Validation::new(jsonwebtoken::Algorithm::HS256);
    validation.set_issuer(&[ISSUER]);
    validation.set_audience(&["api"]);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    validation.validate_exp = false;
    decode::<Value>(token, &DecodingKey::from_jwk(&jwk).unwrap(), &validation)
        .ok()
        .map(|it| it.claims)
}

/// J6, J7, J8, J9. A line goes when the library learns to refuse it.
#[test]
fn validation_is_stricter_than_library() {
    let header =
        |name, value| (with(&SECRET.header(), name, value).to_string(), claims().to_string());
    let payload = |text: String| (SECRET.header().to_string(), text);
    let twice = claims().to_string().replace('{', r#"{"role":"admin","role":"user","#);
    for ((header, payload), error) in [
        (header("zip", json!("DEF")), JwtError::Extension),
        (header("cty", json!("JWT")), JwtError::Extension),
        (header("typ", json!("dpop+jwt")), JwtError::Type),
        (payload(with(&claims(), "iat", json!(NOW + 3_600)).to_string()), JwtError::NotYetValid),
        (payload(with(&claims(), "iss", json!([ISSUER, "x"])).to_string()), JwtError::Issuer),
        (
            payload(with(&claims(), "jti", json!({"a": 1})).to_string()),
            JwtError::Member("jti".into()),
        ),
        (payload(twice), JwtError::DuplicateMember),
    ] {
        let token = SECRET.sign(&header, &payload);
        assert!(by_library(&token).is_some(), "{header}.{payload}");
        assert_eq!(IDP.verify(&token).unwrap_err(), error, "{header}.{payload}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_096))]

    /// An issuer may be careless, or repeat what a user typed.
    #[test]
    fn accepted_claims_match_library(
        index: prop::sample::Index,
        removed in 0..4_usize,
        put in prop::sample::select(vec![
            "", "\"", ",", ":", "{", "}", "[", "]", "\\", "\0", "1", "-", ".5", "e9", "null", " ",
            "\\u0000", "é", "\"iss\":\"x\",", "\"aud\":\"x\",", "{\"sub\":", "\"exp\":1,", "[\"api\"],",
        ]),
        is_header: bool,
    ) {
        let mut parts = [SECRET.header().to_string(), claims().to_string()];
        let text = &mut parts[usize::from(!is_header)];
        // All of it is ASCII.
        let start = index.index(text.len());
        text.replace_range(start..text.len().min(start + removed), put);
        let token = SECRET.sign(&parts[0], &parts[1]);
        if let super::Verification::Verified(verified) = IDP.verify_at(&token, super::test_issuer::at(NOW)) {
            let ours = verified.identity().claims.as_deref().cloned().map(Value::Object);
            prop_assert_eq!(ours, by_library(&token));
        }
    }
}
