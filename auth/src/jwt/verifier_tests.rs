//! Tests valid tokens, key source failures and tampering.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use futures_util::FutureExt as _;
use proptest::prelude::*;
use serde_json::json;

use super::test_issuer::{ISSUER, Idp, NOW, SigningKey, at, claims, key_set, test_settings, with};
use super::{
    JwtError, Revocation, RevocationKey, Revocations, Settings, Token, TokenCache, Verification,
    Verifier,
};
use crate::{Algorithm, CredentialError, Unavailable};

static EC: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("ec", Algorithm::Es256));
static ED: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("ed", Algorithm::EdDsa));

#[test]
fn every_algorithm_verifies_library_tokens() {
    for algorithm in Algorithm::ALL {
        let pair = SigningKey::new("k", algorithm);
        let token = Idp::new(&[&pair]).verify(&pair.token(&claims())).unwrap();
        let identity = token.identity();
        assert_eq!(&*identity.provider, "idp", "{algorithm:?}");
        assert_eq!(identity.user.as_deref(), Some("u1"));
        assert_eq!(identity.claims.as_ref().unwrap()["scope"], "read");
        assert_eq!((token.issuer(), token.subject()), (ISSUER, Some("u1")));
        assert_eq!((token.id(), token.kid()), (Some("t1"), Some("k")));
        assert_eq!(
            (token.issued_at(), token.expires_at()),
            (Some(at(NOW - 10)), Some(at(NOW + 600)))
        );
    }
}

/// P5.
#[test]
fn debug_redacts_token_and_subject() {
    let text = EC.token(&claims());
    let token = Token::new(text.as_bytes()).unwrap();
    assert_eq!(token.issuer(), Ok(ISSUER));
    let verified = Idp::new(&[&EC]).verify(&text).unwrap();
    let debug = format!("{token:?} {verified:?}");
    assert!(text.split('.').all(|segment| !debug.contains(segment)), "{debug}");
    assert!(debug.contains("t1") && !debug.contains("u1"), "{debug}");
    assert_eq!(CredentialError::from(JwtError::Expired).to_string(), "expired");
}

#[test]
fn ignored_key_is_named_as_the_cause() {
    let idp = Idp::new(&[&EC]);
    let mut for_encryption = ED.jwk();
    for_encryption["use"] = "enc".into();
    *idp.keys.newer.lock() = Some(Ok(key_set(&[EC.jwk(), for_encryption])));
    let error = idp.verify(&ED.token(&claims())).unwrap_err();
    assert!(error.detail().contains("`use` or `key_ops`"), "{}", error.detail());
}

#[test]
fn unknown_key_triggers_refresh() {
    let idp = Idp::new(&[&EC]);
    let token = ED.token(&claims());
    assert_eq!(idp.verify(&token).unwrap_err(), JwtError::UnknownKey);
    *idp.keys.newer.lock() = Some(Ok(key_set(&[ED.jwk()])));
    assert!(idp.verify(&token).is_ok(), "that a key was unknown is not remembered");
    assert_eq!(idp.keys.refreshes(), 2);
    assert!(idp.verify(&token).is_ok());
    assert_eq!(idp.keys.refreshes(), 2);
}

/// Revocations that can be cut off.
#[derive(Default)]
struct CutOff(AtomicBool);

impl Revocations for CutOff {
    fn is_revoked(&self, _: RevocationKey<'_>) -> bool {
        false
    }

    fn is_cut_off(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[test]
fn cut_off_revocations_fail_closed() {
    let (keys, revocations) = (Idp::new(&[&EC]).keys, Arc::new(CutOff::default()));
    let provider =
        Verifier::new(test_settings(), keys, Arc::clone(&revocations) as _, Arc::default());
    let text = EC.token(&claims());
    let token = Token::new(text.as_bytes()).unwrap();
    let verify = || provider.verify(&token, at(NOW)).now_or_never().unwrap();
    assert!(matches!(verify(), Verification::Verified(_)));
    revocations.0.store(true, Ordering::Relaxed);
    assert!(matches!(verify(), Verification::Unavailable(_)), "not even one that is remembered");
}

#[test]
fn reused_kid_triggers_refresh() {
    let (old, new) =
        (SigningKey::new("1", Algorithm::Es256), SigningKey::new("1", Algorithm::Es256));
    let idp = Idp::new(&[&old]);
    let token = new.token(&claims());
    assert_eq!(idp.verify(&token).unwrap_err(), JwtError::Signature);
    // The first token is in the negative cache, so trigger the refresh with another.
    let token = new.token(&with(&claims(), "jti", json!("t2")));
    *idp.keys.newer.lock() = Some(Ok(key_set(&[old.jwk(), new.jwk()])));
    assert!(idp.verify(&token).is_ok() && idp.verify(&old.token(&claims())).is_ok());
}

#[test]
fn missing_keys_report_unavailable() {
    let idp = Idp::new(&[&EC]);
    let good = EC.token(&claims());
    assert!(idp.verify(&good).is_ok());
    let keys = std::mem::replace(
        &mut *idp.keys.current.lock(),
        Err(Unavailable(crate::reasons::KEYS_TOO_OLD)),
    );
    for token in [&good, &ED.token(&claims())] {
        let outcome = idp.verify_at(token, at(NOW));
        assert!(
            matches!(outcome, Verification::Unavailable(Unavailable(crate::reasons::KEYS_TOO_OLD))),
            "{outcome:?}"
        );
    }
    let expired = EC.token(&with(&claims(), "exp", json!(1)));
    assert_eq!(idp.verify(&expired).unwrap_err(), JwtError::Expired, "no key changes that");
    *idp.keys.current.lock() = keys;
    assert!(idp.verify(&good).is_ok());
}

/// A key set shared by all tenants may hold tenant-specific keys.
#[test]
fn tenant_key_rejects_other_tenants() {
    let settings = Settings { issuer: "https://idp.example/{tenantid}".into(), ..test_settings() };
    let idp = Idp::with(&[&EC], settings, &TokenCache::new(1 << 20).into());
    let token = |tenant: &str| {
        let issuer = format!("https://idp.example/{tenant}");
        EC.token(&with(&with(&claims(), "iss", json!(issuer)), "tid", json!(tenant)))
    };
    let (a, b) = (token("a"), token("b"));
    let publish = |issuer: &str| {
        *idp.keys.current.lock() = Ok(key_set(&[with(&EC.jwk(), "issuer", json!(issuer))]));
    };
    publish("https://idp.example/{tenantid}");
    assert!(idp.verify(&a).is_ok() && idp.verify(&b).is_ok());
    publish("https://idp.example/a");
    assert!(idp.verify(&a).is_ok());
    assert_eq!(idp.verify(&b).unwrap_err(), JwtError::Signature, "though it was remembered");

    // Revocations match the issuer that the token names.
    let issuer = "https://idp.example/a".into();
    idp.revocations.replace(vec![Revocation::Token { issuer, id: "t1".into() }]).unwrap();
    assert_eq!(idp.verify(&a).unwrap_err(), JwtError::Revoked);
    publish("https://idp.example/b");
    assert!(idp.verify(&b).is_ok());
}

/// J12: an ECDSA signature has a twin that anybody can make, and no other form.
/// J21: neither outlives the revocation of what they sign.
#[test]
fn revocation_covers_malleated_signature() {
    let idp = Idp::new(&[&EC]);
    let token = EC.token(&claims());
    let twin = twin(&token);
    assert_ne!(token, twin);
    assert!(idp.verify(&token).is_ok() && idp.verify(&twin).is_ok());

    let by_id = Revocation::Token { issuer: ISSUER.into(), id: "t1".into() };
    let issued_before = at(NOW - 9);
    let by_age = Revocation::User { issuer: ISSUER.into(), user: "u1".into(), issued_before };
    for revocation in [by_id, by_age] {
        idp.revocations.replace(vec![revocation]).unwrap();
        for token in [&token, &twin] {
            assert_eq!(idp.verify(token).unwrap_err(), JwtError::Revoked);
        }
        idp.revocations.replace(vec![]).unwrap();
        assert!(idp.verify(&twin).is_ok());
    }
}

/// J12, CVE-2022-21449.
#[test]
fn zero_and_der_signatures_are_refused() {
    let idp = Idp::new(&[&EC]);
    let token = EC.token(&claims());
    let (message, signature) = token.rsplit_once('.').unwrap();
    let signature = decode(signature);
    let (r, s) = signature.split_at(32);
    let zero = [0; 32];
    // An odd first byte would be a sign; so there is always one zero more.
    let der = [&[0x30, 70, 2, 33, 0], r, &[2, 33, 0], s].concat();
    let long = [&[0], r, &[0], s].concat();
    for other in
        [vec![], [zero, zero].concat(), [r, &zero].concat(), [&zero, s].concat(), der, long]
    {
        let token = format!("{message}.{}", super::test_issuer::base64url(other));
        assert_eq!(idp.verify(&token).unwrap_err(), JwtError::Signature);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn any_bit_flip_invalidates_token(
        is_ec: bool,
        index: prop::sample::Index,
        bit in 0..8,
    ) {
        static TOKENS: LazyLock<[String; 2]> =
            LazyLock::new(|| [&EC, &ED].map(|pair| pair.token(&claims())));
        static IDP: LazyLock<Idp> = LazyLock::new(|| {
            Idp::with(&[&EC, &ED], test_settings(), &TokenCache::new(0).into())
        });
        let mut text = TOKENS[usize::from(is_ec)].clone().into_bytes();
        let index = index.index(text.len());
        text[index] ^= 1_u8 << bit;
        let outcome = Token::new(&text).map(|token| IDP.verify_token(&token, at(NOW)));
        prop_assert!(!matches!(outcome, Ok(Verification::Verified(_))), "{:?}", text);
    }
}

fn decode(segment: &str) -> Vec<u8> {
    use base64::Engine as _;
    base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(segment).unwrap()
}

/// The same token with `n - s` in the place of `s`, where `n` is the order of P-256.
fn twin(token: &str) -> String {
    const ORDER: [u8; 32] = *b"\xff\xff\xff\xff\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\
        \xbc\xe6\xfa\xad\xa7\x17\x9e\x84\xf3\xb9\xca\xc2\xfc\x63\x25\x51";
    let (message, signature) = token.rsplit_once('.').unwrap();
    let mut signature = decode(signature);
    let mut borrow = false;
    for (byte, order) in signature[32..].iter_mut().zip(ORDER).rev() {
        let (rest, first) = order.overflowing_sub(*byte);
        let (rest, second) = rest.overflowing_sub(borrow.into());
        (*byte, borrow) = (rest, first || second);
    }
    format!("{message}.{}", super::test_issuer::base64url(signature))
}
