//! Tests that caching never changes a verification result.

use std::sync::{Arc, LazyLock};

use futures_util::FutureExt as _;
use proptest::prelude::*;
use serde_json::json;

use super::test_issuer::{ISSUER, Idp, NOW, SigningKey, at, claims, key_set, test_settings, with};
use super::{JwtError, Revocation, Settings, Token, TokenCache, Verification};
use crate::Algorithm;

static OLD: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("k", Algorithm::Es256));
static NEW: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("k", Algorithm::Es256));

#[test]
fn cache_hit_does_not_allocate() {
    let idp = Idp::new(&[&OLD]);
    let text = OLD.token(&claims());
    let verify = || {
        let token = Token::new(text.as_bytes()).unwrap();
        let outcome = idp.provider.verify(&token, at(NOW)).now_or_never();
        assert!(matches!(outcome, Some(Verification::Verified(_))));
    };
    verify();
    assert_eq!(allocation_counter::measure(verify).count_total, 0);
}

/// J20: providers that share a cache do not share results.
#[test]
fn cache_entries_are_per_provider() {
    let cache = Arc::new(TokenCache::default());
    let text = OLD.token(&claims());
    let first = Idp::with(&[&OLD], test_settings(), &cache);
    assert!(first.verify(&text).is_ok());
    let others = [
        (Settings { audiences: vec!["billing".into()], ..test_settings() }, JwtError::Audience),
        (
            Settings { required: vec!["tenant".into()], ..test_settings() },
            JwtError::Missing("tenant".into()),
        ),
        (Settings { algorithms: vec![Algorithm::Rs256], ..test_settings() }, JwtError::Algorithm),
    ];
    for (settings, error) in others {
        // A reload makes such a provider too.
        let other = Idp::with(&[&OLD], settings, &cache);
        assert_eq!(other.verify(&text).unwrap_err(), error);
    }
    let other = Idp::with(&[&NEW], test_settings(), &cache);
    assert_eq!(other.verify(&text).unwrap_err(), JwtError::Signature, "J19: one name, another key");
    assert!(first.verify(&text).is_ok(), "nor does it forget for another");
}

#[test]
fn key_removal_invalidates_cached_token() {
    let idp = Idp::new(&[&OLD]);
    let text = OLD.token(&claims());
    assert!(idp.verify(&text).is_ok());
    let set = |keys: &[_]| *idp.keys.current.lock() = Ok(key_set(keys));
    set(&[NEW.jwk()]);
    assert_eq!(idp.verify(&text).unwrap_err(), JwtError::Signature, "the same name is not enough");
    set(&[OLD.jwk()]);
    assert!(idp.verify(&text).is_ok(), "what was wrong by other keys is not remembered");
    set(&[with(&OLD.jwk(), "kid", json!("other"))]);
    assert_eq!(idp.verify(&text).unwrap_err(), JwtError::UnknownKey);
}

/// J22.
#[test]
fn clock_jump_revives_no_expired_token() {
    const HOUR: u64 = 3_600;
    let idp = Idp::new(&[&OLD]);
    let text = OLD.token(&claims());
    let verify = |now| match idp.verify_at(&text, now) {
        Verification::Verified(_) => Ok(()),
        Verification::Refused(error) => Err(error),
        other => panic!("{other:?}"),
    };
    assert_eq!(verify(at(NOW)), Ok(()));
    assert_eq!(verify(at(NOW + HOUR)), Err(JwtError::Expired));
    assert_eq!(verify(at(NOW - HOUR)), Err(JwtError::NotYetValid));
    assert_eq!(verify(at(0)), Err(JwtError::NotYetValid));
    assert_eq!(verify(tollgate_core::time::Wall::from_nanos(u64::MAX)), Err(JwtError::Expired));
    assert_eq!(verify(at(NOW + 629)), Ok(()), "within the leeway");
    assert_eq!(verify(at(NOW + 630)), Err(JwtError::Expired));
}

/// J20, CVE-2025-2559.
#[test]
fn cache_stays_within_memory_budget() {
    const CAPACITY: u64 = 256 * 1024;
    let secret = SigningKey::new("s", Algorithm::Hs256);
    let idp = Idp::with(&[&secret], test_settings(), &TokenCache::new(CAPACITY).into());
    let roles: Vec<_> = (0..40).map(|role| format!("role {role}")).collect();
    let claims = with(&claims(), "roles", json!(roles));
    let text = |n: u32| secret.token(&with(&claims, "jti", json!(n.to_string())));
    let tokens: Vec<_> = (0..2_000).map(text).collect();
    let allocated = allocation_counter::measure(|| {
        for text in &tokens {
            idp.verify(text).unwrap();
        }
    });
    let allocated = u64::try_from(allocated.bytes_current).unwrap();
    assert!(allocated < CAPACITY * 5 / 4 && allocated > CAPACITY / 4, "{allocated} bytes");
}

/// J17, J20: a flood of forged tokens evicts no valid one.
#[test]
fn forged_tokens_evict_no_valid_token() {
    let secret = SigningKey::new("s", Algorithm::Hs256);
    let idp = Idp::with(&[&secret], test_settings(), &TokenCache::new(16 * 1024).into());
    let good = secret.token(&claims());
    idp.verify(&good).unwrap();
    let (message, _) = good.rsplit_once('.').unwrap();
    for n in 0..10_000_u32 {
        let forged = format!("{message}.{}", super::test_issuer::base64url(n.to_be_bytes()));
        assert_eq!(idp.verify(&forged).unwrap_err(), JwtError::Signature);
    }
    let verified = allocation_counter::measure(|| drop(idp.verify(&good).unwrap()));
    assert_eq!(verified.count_total, 0, "it is still remembered");
}

#[derive(Clone, Debug)]
enum Step {
    Verify { token: usize, now: u64 },
    Rotate { keys: usize },
    Revoke { is_revoked: bool },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..4_usize, NOW - 100..NOW + 200).prop_map(|(token, now)| Step::Verify { token, now }),
        1 => (0..3_usize).prop_map(|keys| Step::Rotate { keys }),
        1 => any::<bool>().prop_map(|is_revoked| Step::Revoke { is_revoked }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// J20, J22.
    #[test]
    fn cached_and_uncached_results_agree(
        steps in prop::collection::vec(step(), 1..60),
    ) {
        static TOKENS: LazyLock<[String; 4]> = LazyLock::new(|| [
            OLD.token(&with(&claims(), "exp", json!(NOW + 50))),
            OLD.token(&with(&claims(), "nbf", json!(NOW + 50))),
            NEW.token(&claims()),
            NEW.token(&with(&claims(), "jti", json!("t2"))),
        ]);
        let sets = [
            key_set(&[OLD.jwk()]),
            key_set(&[NEW.jwk()]),
            key_set(&[with(&OLD.jwk(), "kid", json!("renamed")), NEW.jwk()]),
        ];
        let both = [TokenCache::default(), TokenCache::new(0)]
            .map(|cache| Idp::with(&[&OLD], test_settings(), &cache.into()));
        for step in steps {
            match step {
                Step::Verify { token, now } => {
                    let [with, without] =
                        both.each_ref().map(|idp| idp.verify_at(&TOKENS[token], at(now)));
                    let is_same = std::mem::discriminant(&with) == std::mem::discriminant(&without);
                    prop_assert!(is_same, "{with:?}, {without:?}");
                }
                Step::Rotate { keys } => {
                    for idp in &both {
                        *idp.keys.current.lock() = Ok(Arc::clone(&sets[keys]));
                    }
                }
                Step::Revoke { is_revoked } => {
                    let revocation = Revocation::Token { issuer: ISSUER.into(), id: "t1".into() };
                    let list = if is_revoked { vec![revocation] } else { vec![] };
                    for idp in &both {
                        idp.revocations.replace(list.clone()).unwrap();
                    }
                }
            }
        }
    }
}

#[test]
fn new_token_frees_expired_ones() {
    let idp = Idp::new(&[&OLD]);
    let cached = [0_u64, 30, 61].map(|seconds| {
        let text = OLD.token(&with(&claims(), "sub", json!(seconds.to_string())));
        let Verification::Verified(token) = idp.verify_at(&text, at(NOW + seconds)) else {
            panic!("the token is valid");
        };
        Arc::downgrade(&token)
    });
    assert_eq!(cached.map(|token| token.strong_count()), [0, 1, 1]);
}
