//! Maps claims to an identity.

use std::sync::Arc;

use serde_json::Value;

use crate::{Claims, Identity};

/// The source of each [`Identity`] field: claim names or dotted paths (`realm_access.roles`). The
/// first usable value wins.
///
/// A usable value is a non-empty string or, for multi-valued fields, a list of them. Nothing is
/// coerced: a user `null` or `[object]` would be shared by everybody.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimMapping {
    /// By default `sub`.
    pub user: Vec<Box<str>>,
    /// By default `email`.
    pub email: Vec<Box<str>>,
    /// By default `azp`, `client_id`.
    pub client: Vec<Box<str>>,
    /// By default `tier`.
    pub tier: Vec<Box<str>>,
    /// By default `roles`.
    pub roles: Vec<Box<str>>,
    /// By default `scope`, `scp`: a list, or a text with spaces between them (RFC 8693 §4.2).
    pub scopes: Vec<Box<str>>,
}

impl Default for ClaimMapping {
    fn default() -> Self {
        let paths = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
        Self {
            user: paths(&["sub"]),
            email: paths(&["email"]),
            client: paths(&["azp", "client_id"]),
            tier: paths(&["tier"]),
            roles: paths(&["roles"]),
            scopes: paths(&["scope", "scp"]),
        }
    }
}

impl ClaimMapping {
    /// Builds the identity from `claims`.
    pub(super) fn identity(&self, provider: &Arc<str>, claims: Arc<Claims>) -> Identity {
        let text = |paths| first(&claims, paths, |value| Some(usable(value)?.into()));
        Identity {
            provider: Arc::clone(provider),
            user: text(&self.user),
            email: text(&self.email).filter(|_| is_email_trusted(&claims)),
            client: text(&self.client),
            tier: text(&self.tier),
            roles: first(&claims, &self.roles, texts).unwrap_or_default(),
            scopes: first(&claims, &self.scopes, scopes).unwrap_or_default(),
            overrides: Vec::new(),
            is_anonymous: false,
            claims: Some(claims),
        }
    }
}

/// An unverified email address is arbitrary user input (OpenID Connect Core §5.7).
fn is_email_trusted(claims: &Claims) -> bool {
    let verified = claims.get("email_verified");
    !verified.is_some_and(|value| *value == Value::Bool(false) || value.as_str() == Some("false"))
}

fn first<T>(claims: &Claims, paths: &[Box<str>], read: impl Fn(&Value) -> Option<T>) -> Option<T> {
    paths.iter().find_map(|path| read(find(claims, path)?))
}

/// The value at a path. Names may have dots themselves (`https://example.com/roles`), so the
/// longest name that is there counts.
fn find<'c>(claims: &'c Claims, path: &str) -> Option<&'c Value> {
    claims.get(path).or_else(|| {
        path.rmatch_indices('.').find_map(|(at, _)| {
            let inner = claims.get(&path[..at])?.as_object()?;
            find(inner, &path[at + 1..])
        })
    })
}

fn usable(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// One text, or a list of nothing else.
fn texts(value: &Value) -> Option<Vec<Box<str>>> {
    match value {
        Value::Array(list) => list.iter().map(|text| Some(usable(text)?.into())).collect(),
        one => Some(vec![usable(one)?.into()]),
    }
}

fn scopes(value: &Value) -> Option<Vec<Box<str>>> {
    match value {
        Value::String(text) => Some(text.split_ascii_whitespace().map(Into::into).collect()),
        list => texts(list),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn identity(mapping: &ClaimMapping, claims: Value) -> Identity {
        let Value::Object(claims) = claims else { panic!("an object") };
        mapping.identity(&"idp".into(), Arc::new(claims))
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
    fn non_string_claims_are_absent() {
        for value in [json!(null), json!(7), json!(true), json!({"a": "b"}), json!(""), json!([1])]
        {
            let claims = json!({"sub": value, "roles": value, "scope": value, "tier": [value]});
            let found = identity(&ClaimMapping::default(), claims);
            assert_eq!((found.user, found.tier), (None, None), "{value}");
            assert!(found.roles.is_empty() && found.scopes.is_empty(), "{value}");
        }
        let mixed = identity(&ClaimMapping::default(), json!({"roles": ["admin", 1]}));
        assert!(mixed.roles.is_empty());
    }

    #[test]
    fn unverified_email_is_absent() {
        for verified in [json!(false), json!("false")] {
            let claims = json!({"email": "ceo@example.com", "email_verified": verified});
            assert_eq!(identity(&ClaimMapping::default(), claims).email, None);
        }
        let claims = json!({"email": "u@example.com", "email_verified": true});
        assert!(identity(&ClaimMapping::default(), claims).email.is_some());
    }
}
