//! Attacks through a token's claims. Each test names its line in the list of attacks (J8 …).

use std::sync::LazyLock;
use std::time::Duration;

use serde_json::{Value, json};

use super::test_issuer::{
    ISSUER, Idp, NOW, SigningKey, base64url, claims, test_settings, with, without,
};
use super::{JwtError, Settings, Verification};
use crate::Algorithm;

static SECRET: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("secret", Algorithm::Hs256));

fn verify(settings: Settings, claims: &Value) -> Result<(), JwtError> {
    Idp::with(&[&SECRET], settings, &Default::default()).verify(&SECRET.token(claims)).map(drop)
}

/// J8.
#[test]
fn each_registered_claim_has_one_type() {
    const TEXT: &str = "text";
    const LIST: &str = "list of texts";
    const MISSING: &str = "missing";
    const NUMBERS: [&str; 2] = ["integer", "fraction"];
    let cases: [(&str, Value, u64, &[&str]); 7] = [
        ("iss", json!(ISSUER), 7, &[TEXT]),
        ("sub", json!("u1"), 7, &[TEXT, NUMBERS[0]]),
        ("aud", json!("api"), 7, &[TEXT, LIST]),
        ("jti", json!("t1"), 7, &[TEXT, NUMBERS[0], MISSING]),
        ("exp", json!("1800000060"), NOW + 60, &NUMBERS),
        ("nbf", json!("1799999940"), NOW - 60, &[NUMBERS[0], NUMBERS[1], MISSING]),
        ("iat", json!("1799999940"), NOW - 60, &[NUMBERS[0], NUMBERS[1], MISSING]),
    ];
    for (name, text, number, valid) in cases {
        let values = [
            (TEXT, Some(text.clone())),
            (NUMBERS[0], Some(json!(number))),
            (NUMBERS[1], Some(json!(number as f64 + 0.5))),
            ("bool", Some(json!(true))),
            (MISSING, Some(json!(null))),
            (LIST, Some(json!([text]))),
            ("list of others", Some(json!([text, number]))),
            ("nested list", Some(json!([[text]]))),
            ("object", Some(json!({ name: text }))),
            ("empty text", Some(json!(""))),
            ("empty list", Some(json!([]))),
            (MISSING, None),
        ];
        for (kind, value) in values {
            // An empty ID is valid.
            let is_valid = valid.contains(&kind) || (name, kind) == ("jti", "empty text");
            let claims = match value {
                Some(value) => with(&claims(), name, value),
                None => without(&claims(), name),
            };
            let outcome = verify(test_settings(), &claims);
            assert_eq!(outcome.is_ok(), is_valid, "{name}, {kind}: {outcome:?}");
        }
    }
}

#[test]
fn issuer_and_audience_match_exactly() {
    let idp = Idp::new(&[&SECRET]);
    for other in ["https://idp.example/", "https://IDP.example", "http://idp.example", "idp"] {
        let token = SECRET.token(&with(&claims(), "iss", json!(other)));
        let outcome = idp.verify_at(&token, super::test_issuer::at(NOW));
        assert!(matches!(outcome, super::Verification::Foreign), "{other}: {outcome:?}");
    }
    for other in [json!("API"), json!("api "), json!(["other", "api/"])] {
        assert_eq!(
            verify(test_settings(), &with(&claims(), "aud", other)),
            Err(JwtError::Audience)
        );
    }
    assert_eq!(verify(test_settings(), &with(&claims(), "aud", json!(["other", "api"]))), Ok(()));
}

/// J10, with a leeway of 30 s and 5 minutes by which a token may be dated back.
#[test]
fn time_boundaries_are_exact() {
    const LONGEST: u64 = 36 * 60 * 60 + 5 * 60 + 30;
    let member = || Err(JwtError::Member("exp".into()));
    let cases: [(&str, Value, Result<(), JwtError>); 20] = [
        ("exp", json!(0), Err(JwtError::Expired)),
        ("exp", json!(-1), member()),
        ("exp", json!(-0.5), member()),
        ("exp", json!(1e300), member()),
        ("exp", json!(u64::MAX), member()),
        ("exp", json!(u64::MAX / 1_000_000_000), Err(JwtError::Lifetime)),
        ("exp", json!(NOW - 31), Err(JwtError::Expired)),
        ("exp", json!(NOW - 30), Err(JwtError::Expired)),
        ("exp", json!(NOW as f64 - 29.5), Ok(())),
        ("exp", json!(NOW - 29), Ok(())),
        ("exp", json!(NOW - 10 + LONGEST), Ok(())),
        ("exp", json!(NOW - 9 + LONGEST), Err(JwtError::Lifetime)),
        ("nbf", json!(NOW + 30), Ok(())),
        ("nbf", json!(NOW + 31), Err(JwtError::NotYetValid)),
        ("nbf", json!(0), Ok(())),
        ("iat", json!(NOW + 30), Ok(())),
        ("iat", json!(NOW + 31), Err(JwtError::NotYetValid)),
        ("iat", json!(NOW + 600 - LONGEST), Ok(())),
        ("iat", json!(NOW + 599 - LONGEST), Err(JwtError::Lifetime)),
        ("iat", json!(0), Err(JwtError::Lifetime)),
    ];
    for (name, value, expected) in cases {
        assert_eq!(
            verify(test_settings(), &with(&claims(), name, value.clone())),
            expected,
            "{name} {value}"
        );
    }
    let undated = without(&claims(), "iat");
    assert_eq!(verify(test_settings(), &with(&undated, "exp", json!(NOW + LONGEST))), Ok(()));
    assert_eq!(
        verify(test_settings(), &with(&undated, "exp", json!(NOW + LONGEST + 1))),
        Err(JwtError::Lifetime)
    );
}

/// Lifetimes in hours and backdating in minutes, as used by Microsoft's managed identities, its
/// continuous access evaluation, and issuers set to round numbers.
#[test]
fn backdating_is_tolerated_within_bounds() {
    const MINUTE: u64 = 60;
    let lives = |max: Option<u64>, hours: u64, back: u64| {
        let max_lifetime = max.map(|hours| Duration::from_secs(hours * 60 * MINUTE));
        let settings = Settings { max_lifetime, ..test_settings() };
        let settings = if max.is_some() { settings } else { test_settings() };
        let dated = NOW - back * MINUTE;
        let token = with(&with(&claims(), "iat", json!(dated)), "nbf", json!(dated));
        verify(settings, &with(&token, "exp", json!(NOW + hours * 60 * MINUTE)))
    };
    for (max, hours) in [(None, 24), (None, 28), (Some(24), 24), (Some(12), 12), (Some(1), 1)] {
        for back in [0, 1, 5] {
            assert_eq!(lives(max, hours, back), Ok(()), "{hours} h, {back} min, {max:?}");
        }
    }
    for (max, hours, back) in
        [(None, 48, 0), (Some(24), 25, 0), (Some(24), 24, 60), (Some(1), 2, 0)]
    {
        assert_eq!(lives(max, hours, back), Err(JwtError::Lifetime), "{hours} h, {max:?}");
    }
}

/// Amazon Cognito's access tokens have no `aud`; others name the client in claims of their own.
#[test]
fn provider_accepts_only_listed_clients() {
    let clients = || vec!["shop".into(), "app".into()];
    let clients_only = || Settings {
        audiences: vec![],
        clients: clients(),
        required: vec!["exp".into(), "sub".into()],
        ..test_settings()
    };
    let both = || Settings { clients: clients(), ..test_settings() };
    let unnamed = without(&claims(), "aud");
    assert_eq!(verify(clients_only(), &unnamed), Err(JwtError::NoClient));
    for name in ["client_id", "azp", "cid", "appid"] {
        let case = |client: Value| with(&unnamed, name, client);
        assert_eq!(verify(clients_only(), &case(json!("shop"))), Ok(()), "{name}");
        assert_eq!(verify(both(), &case(json!("shop"))), Err(JwtError::Missing("aud".into())));
        for other in ["other", "SHOP", "shop ", ""] {
            assert_eq!(
                verify(clients_only(), &case(json!(other))),
                Err(JwtError::Client(name)),
                "{other}"
            );
        }
        for odd in [json!(["shop"]), json!(7.5), json!({"shop": "shop"})] {
            assert_eq!(
                verify(clients_only(), &case(odd)),
                Err(JwtError::Member(name.into())),
                "{name}"
            );
        }
        let second = if name == "azp" { "cid" } else { "azp" };
        let two = with(&case(json!("shop")), second, json!("app"));
        assert_eq!(verify(clients_only(), &two), Ok(()), "both are listed");
        let differ = with(&two, second, json!("other"));
        assert_eq!(verify(clients_only(), &differ), Err(JwtError::Client(second)), "{name}");

        let named = with(&claims(), name, json!("app"));
        assert_eq!(verify(both(), &named), Ok(()));
        assert_eq!(verify(clients_only(), &named), Err(JwtError::Audience), "for another API");
        assert_eq!(verify(both(), &with(&named, "aud", json!("b"))), Err(JwtError::Audience));
        for audience in [json!("app"), json!(["app"]), json!(["api", "shop"])] {
            let id_token = with(&named, "aud", audience);
            assert_eq!(verify(clients_only(), &id_token), Err(JwtError::IdToken), "an ID token");
        }
    }
}

#[test]
fn tenant_claim_must_match_issuer() {
    let issuer = "https://login.example/{tenantid}/v2.0";
    let all = || Settings { issuer: issuer.into(), ..test_settings() };
    let some = || Settings { tenants: vec!["a".into(), "b".into()], ..all() };
    let token = |issuer: &str, tenant: Value| {
        let issuer = format!("https://login.example/{issuer}/v2.0");
        with(&with(&claims(), "iss", json!(issuer)), "tid", tenant)
    };
    let tenant = || Err(JwtError::Tenant("tid".into()));
    for (issuer_tenant, claimed, by_all, by_some) in [
        ("a", json!("a"), Ok(()), Ok(())),
        ("c", json!("c"), Ok(()), tenant()),
        ("a", json!("b"), tenant(), tenant()),
        ("a", json!("A"), tenant(), tenant()),
        ("a", json!(""), tenant(), tenant()),
        (
            "a",
            json!(["a"]),
            Err(JwtError::Member("tid".into())),
            Err(JwtError::Member("tid".into())),
        ),
    ] {
        let token = token(issuer_tenant, claimed);
        assert_eq!(verify(all(), &token), by_all, "{token}");
        assert_eq!(verify(some(), &token), by_some, "{token}");
    }
    let unnamed = without(&token("a", json!("a")), "tid");
    assert_eq!(verify(all(), &unnamed), Err(JwtError::Missing("tid".into())));
    for other in ["{tenantid}", "a/b", ""] {
        let token = SECRET.token(&token(other, json!(other)));
        let idp = Idp::with(&[&SECRET], all(), &Default::default());
        let outcome = idp.verify_at(&token, super::test_issuer::at(NOW));
        assert!(matches!(outcome, Verification::Foreign), "{other}: {outcome:?}");
    }
    // Organisations of one issuer, as Auth0 has them.
    let organisations = Settings {
        tenants: vec!["org_a".into()],
        tenant_claim: "org_id".into(),
        ..test_settings()
    };
    let case =
        |organisation| verify(organisations.clone(), &with(&claims(), "org_id", organisation));
    assert_eq!(case(json!("org_a")), Ok(()));
    assert_eq!(case(json!("org_b")), Err(JwtError::Tenant("org_id".into())));
    assert_eq!(verify(organisations.clone(), &claims()), Err(JwtError::Missing("org_id".into())));
}

#[test]
fn tenant_and_required_claims_take_paths() {
    let settings = || Settings {
        tenants: vec!["42".into()],
        tenant_claim: "claims['https://example.com/org'].id".into(),
        required: vec!["https://example.com/org.plan".into()],
        ..test_settings()
    };
    let case = |org| verify(settings(), &with(&claims(), "https://example.com/org", org));
    assert_eq!(case(json!({"id": 42, "plan": false})), Ok(()));
    assert!(matches!(case(json!({"id": 43, "plan": 0})), Err(JwtError::Tenant(_))));
    assert!(matches!(case(json!({"id": 42, "plan": ""})), Err(JwtError::Missing(_))));
}

#[test]
fn revocation_matches_the_mapped_user() {
    let mapping = super::ClaimMapping { user: vec!["uid".into()], ..Default::default() };
    let token = SECRET.token(&with(&claims(), "uid", json!(42)));
    for (user, is_revoked) in [("u1", true), ("42", true), ("43", false)] {
        let settings = Settings { mapping: mapping.clone(), ..test_settings() };
        let idp = Idp::with(&[&SECRET], settings, &Default::default());
        assert!(idp.verify(&token).is_ok());
        let (issuer, issued_before) = (ISSUER.into(), super::test_issuer::at(NOW));
        let revocation = super::Revocation::User { issuer, user: user.into(), issued_before };
        idp.revocations.replace(vec![revocation]).unwrap();
        assert_eq!(idp.verify(&token).err(), is_revoked.then_some(JwtError::Revoked), "{user}");
    }
}

#[test]
fn guids_match_case_insensitively() {
    let guid = "3f2504e0-4f89-41d3-9a0c-0305e82c3301";
    let (upper, mixed) = (guid.to_ascii_uppercase(), guid.replace('f', "F"));
    for (ours, theirs) in [(guid, &*upper), (&*upper, guid), (&*mixed, &*upper)] {
        let listed = || vec![ours.into()];
        let by_client =
            Settings { audiences: vec![], clients: listed(), required: vec![], ..test_settings() };
        let token = with(&without(&claims(), "aud"), "azp", json!(theirs));
        assert_eq!(verify(by_client.clone(), &token), Ok(()));
        let id_token = with(&token, "aud", json!(theirs));
        assert_eq!(verify(by_client, &id_token), Err(JwtError::IdToken));
        let by_tenant = Settings { tenants: listed(), ..test_settings() };
        assert_eq!(verify(by_tenant, &with(&claims(), "tid", json!(theirs))), Ok(()));
    }
}

#[test]
fn missing_expiry_needs_two_settings() {
    let endless = without(&claims(), "exp");
    assert_eq!(verify(test_settings(), &endless), Err(JwtError::Missing("exp".into())));
    let lenient = Settings { required: vec!["sub".into()], ..test_settings() };
    assert_eq!(verify(lenient.clone(), &endless), Err(JwtError::Lifetime));
    assert_eq!(verify(Settings { max_lifetime: None, ..lenient }, &endless), Ok(()));
}

#[test]
fn provider_can_require_custom_claims() {
    let strict = || Settings { required: vec!["exp".into(), "tenant".into()], ..test_settings() };
    assert_eq!(verify(strict(), &claims()), Err(JwtError::Missing("tenant".into())));
    for value in [json!(null), json!("")] {
        let error = verify(strict(), &with(&claims(), "tenant", value)).unwrap_err();
        assert_eq!(error, JwtError::Missing("tenant".into()));
        assert!(error.detail().contains("`tenant`"), "{}", error.detail());
    }
    assert_eq!(verify(strict(), &with(&claims(), "tenant", json!("t"))), Ok(()));
}

#[test]
fn empty_settings_accept_no_token() {
    let anonymous = with(&claims(), "iss", json!(""));
    assert!(
        verify(
            Settings { algorithms: test_settings().algorithms, ..Settings::default() },
            &anonymous
        )
        .is_err()
    );
    assert_eq!(
        verify(Settings { audiences: vec![], ..test_settings() }, &claims()),
        Err(JwtError::Audience)
    );
}

/// J14: refusing a token has a small, bounded cost.
#[test]
fn token_bombs_use_bounded_memory() {
    let start = format!(r#"{{"iss":"{ISSUER}","aud":"api","sub":"u1","exp":{},"x":"#, NOW + 60);
    let size = 11 * 1024;
    let payload = |part: &str| format!("{start}[{}0]}}", part.repeat(size / part.len()));
    let members: String = (0..1_400).map(|n| format!(r#""{n}":1,"#)).collect();
    let payloads = [
        "[".repeat(size),
        format!("{start}{}", "[".repeat(size - 100)),
        format!("{start}{}", r#"{"a":"#.repeat(2_000)),
        format!("{start}{{{members}\"a\":1}}}}"),
        format!("{start}{}}}", "9".repeat(size - 100)),
        format!("{start}{}}}", "9".repeat(300)),
        payload("1,"),
        payload("[1],"),
        payload(r#"{"a":1},"#),
        payload(r#""\u0061","#),
        payload(&format!(r#""{}","#, "a".repeat(10_000))),
    ];
    let header = base64url(SECRET.header().to_string());
    let mut bombs: Vec<_> =
        payloads.iter().map(|payload| format!("{header}.{}.AAAA", base64url(payload))).collect();
    bombs.push("a".repeat(1024 * 1024));
    bombs.push(".".repeat(10_000));
    bombs.push(format!("{}.e30.AAAA", base64url(format!(r#"{{"alg":{}"#, "[".repeat(size)))));
    let idp = Idp::new(&[&SECRET]);
    for bomb in bombs {
        let mut outcome = None;
        let allocated = allocation_counter::measure(|| outcome = Some(idp.verify(&bomb).map(drop)));
        let prefix = &bomb[..bomb.len().min(200)];
        assert!(outcome.unwrap().is_err(), "{prefix}");
        assert!(allocated.bytes_max < 64 * 1024, "{} bytes for {prefix}", allocated.bytes_max);
    }
}
