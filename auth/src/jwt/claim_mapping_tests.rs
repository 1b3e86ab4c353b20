//! Tests the mapping of claims to an identity.

use serde_json::json;

use super::*;

fn identity(mapping: &ClaimMapping, claims: Value) -> Identity {
    let Value::Object(claims) = claims else { panic!("an object") };
    mapping.identity(&"idp".into(), Arc::new(claims), None)
}

fn list(texts: &[&str]) -> Vec<Box<str>> {
    texts.iter().map(|text| (*text).into()).collect()
}

#[test]
fn default_mapping_reads_standard_claims() {
    let claims = json!({
        "sub": "u1", "email": "u@example.com", "client_id": "app", "tier": "gold",
        "roles": ["admin", "writer"], "scope": "read  write",
    });
    let found = identity(&ClaimMapping::default(), claims);
    assert_eq!(found.user.as_deref(), Some("u1"));
    assert_eq!(found.email.as_deref(), Some("u@example.com"));
    assert_eq!(found.client.as_deref(), Some("app"));
    assert_eq!(found.tier.as_deref(), Some("gold"));
    assert_eq!(found.roles, list(&["admin", "writer"]));
    assert_eq!(found.scopes, list(&["read", "write"]));
    assert!(!found.is_anonymous);
}

#[test]
fn paths_resolve_nested_and_dotted_names() {
    let mapping = ClaimMapping {
        roles: list(&["realm_access.roles"]),
        tier: list(&["https://example.com/plan.name"]),
        client: list(&["absent", "a.b.c"]),
        ..ClaimMapping::default()
    };
    let claims = json!({
        "realm_access": {"roles": ["x"]},
        "https://example.com/plan": {"name": "free"},
        "a": {"b": {"c": "short"}}, "a.b": {"c": "long"},
    });
    let found = identity(&mapping, claims);
    assert_eq!(found.roles, list(&["x"]));
    assert_eq!(found.tier.as_deref(), Some("free"));
    assert_eq!(found.client.as_deref(), Some("long"));
}

#[test]
fn client_is_exact_or_unusable() {
    let mapping = ClaimMapping { client: list(&["org", "azp"]), ..ClaimMapping::default() };
    for (value, expected) in [
        ("42", Ok("42")),
        ("42.0", Ok("42")),
        ("4.2e1", Ok("42")),
        ("1e3", Ok("1000")),
        ("-0", Ok("0")),
        ("-0.25", Ok("-0.25")),
        ("9007199254740993", Ok("9007199254740993")),
        ("108234567890123456789", Ok("108234567890123456789")),
        (r#"["acme"]"#, Ok("acme")),
        (r#""a\u0000\n""#, Ok("a\0\n")),
        ("null", Ok("next")),
        (r#""""#, Ok("next")),
        ("[]", Ok("next")),
        ("9007199254740993.0", Err(ValueError::Inexact)),
        ("true", Err(ValueError::Boolean)),
        ("[1, 2]", Err(ValueError::Several)),
        (r#"{"id": 1}"#, Err(ValueError::Object)),
    ] {
        let text = format!(r#"{{"org": {value}, "azp": "next"}}"#);
        let (claims, _) = crate::jwt::strict_json::parse_object(text.as_bytes()).unwrap();
        let found = identity(&mapping, claims.into());
        assert_eq!(found.client.as_deref(), expected.ok(), "{value}");
        assert_eq!(found.unusable.first().map(|it| it.error), expected.err(), "{value}");
    }
}

#[test]
fn lists_and_tiers_take_scalars() {
    let claims = json!({"roles": ["admin", 1, true, "", null], "scope": 7, "tier": true});
    let found = identity(&ClaimMapping::default(), claims);
    assert_eq!((found.roles, found.scopes), (list(&["admin", "1", "true"]), list(&["7"])));
    assert_eq!(found.tier.as_deref(), Some("true"));
    let found = identity(&ClaimMapping::default(), json!({"roles": ["admin", {}]}));
    assert!(found.roles.is_empty());
    let unusable = &found.unusable[0];
    assert_eq!((&*unusable.path, unusable.error), ("roles", crate::claim::ValueError::Nested));
    assert!(unusable.to_string().contains("`identity.roles`"), "{unusable}");
}

#[test]
fn unverified_email_is_absent() {
    for verified in [json!(false), json!("false"), json!("False"), json!(0), json!([false])] {
        let claims = json!({"email": "ceo@example.com", "email_verified": verified});
        assert_eq!(identity(&ClaimMapping::default(), claims).email, None);
    }
    let claims = json!({"email": "u@example.com", "email_verified": true});
    assert!(identity(&ClaimMapping::default(), claims).email.is_some());
}

#[test]
fn claimed_quota_is_a_whole_number() {
    let limits = [("plan".into(), list(&["quota", "fallback"]))].into();
    let mapping = ClaimMapping { limits, ..ClaimMapping::default() };
    let read = |claims| {
        let found = identity(&mapping, claims).claimed.pop();
        found.map(|quota| quota.hits.map_err(|unusable| unusable.error))
    };
    for value in [json!(50), json!(50.0), json!("50"), json!([50])] {
        assert_eq!(read(json!({"quota": value, "fallback": 1})), Some(Ok(50)), "{value}");
    }
    for value in [json!(-1), json!(0.5), json!("50/m"), json!((1_u64 << 53) + 1)] {
        let claims = json!({"quota": value, "fallback": 1});
        assert_eq!(read(claims), Some(Err(ValueError::NotHits)), "{value}");
    }
    assert_eq!(read(json!({"quota": true})), Some(Err(ValueError::Boolean)));
    assert_eq!(read(json!({"quota": null, "fallback": 1})), Some(Ok(1)));
    assert_eq!(read(json!({"quota": ""})), None);
}
