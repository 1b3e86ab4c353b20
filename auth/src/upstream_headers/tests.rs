//! Tests header injection and the stripping of reserved headers.

use std::sync::Arc;

use http::HeaderValue;
use percent_encoding::percent_decode_str;
use proptest::prelude::*;
use serde_json::json;

use super::escape::{join, sanitize};
use super::*;

fn injection(name: &str, source: &str) -> Injection {
    Injection::new(name, HeaderSource::parse(source).unwrap(), false).unwrap()
}

fn policy(injections: &[(&str, &str)]) -> HeaderPolicy {
    let injections = injections.iter().map(|(name, source)| injection(name, source)).collect();
    HeaderPolicy::new(&ReservedHeaders::default(), injections).unwrap()
}

fn sample_identity() -> Identity {
    let claims = json!({"org": {"id": 7, "on": true}, "groups": ["a,b", "c"], "mixed": [1, {"é\n": 2}],
        "https://example.com/n": 1e3, "none": null, "blank": ""});
    Identity {
        provider: "corp".into(),
        user: Some("ann".into()),
        roles: vec!["a,b".into(), "50%".into()],
        claims: claims.as_object().cloned().map(Arc::new),
        ..Identity::default()
    }
}

fn headers(names: &[&'static str]) -> Headers<'static> {
    Headers::by_line(names.iter().map(|name| (*name, &b"forged"[..])).collect())
}

#[test]
fn default_reserved_list_parses() {
    assert_eq!(ReservedHeaders::new(ReservedHeaders::DEFAULT), Ok(ReservedHeaders::default()));
}

/// E2: also for anonymous requests, and headers that the proxy does not expose.
#[test]
fn reserved_headers_are_always_removed() {
    let policy = policy(&[("x-user-id", "identity.user")]);
    for identity in [sample_identity(), Identity::anonymous(None)] {
        let mutations = policy.mutations(&identity, &Headers::default(), &[]);
        let has_user = identity.user.is_some();
        assert_eq!(mutations.set.iter().any(|(name, _)| *name == "x-user-id"), has_user);
        assert_eq!(mutations.removed().any(|one| one == "x-user-id"), !has_user);
        for name in ["x-user-email", "x-user-role", "x-client-id", "x-client-tier"] {
            assert!(mutations.removed().any(|one| one == name), "{name}");
        }
    }
}

/// E3: what CGI makes of `x_user_id` is what it makes of `x-user-id`.
#[test]
fn every_reserved_spelling_is_removed() {
    let policy = policy(&[("x-user-id", "identity.user"), ("x-tenant", "identity.provider")]);
    let identity = sample_identity();
    let mutations = policy.mutations(&identity, &Headers::default(), &[]);
    for name in ["x_user_id", "x-user_id", "x_user-id", "x_tenant", "x_client_tier"] {
        assert!(mutations.removed().any(|one| one == name), "{name}");
    }
    assert_eq!(mutations.set.len(), 2);
    assert!(mutations.set.iter().all(|(name, _)| !mutations.removed().any(|one| one == *name)));
}

/// E3: wildcards cover what the proxy shows, and odd characters are dashes for old servers.
#[test]
fn visible_wildcard_matches_are_removed() {
    let policy = policy(&[("x-auth-user", "identity.user")]);
    let names = [":path", "accept", "x-auth-user", "x-auth-other", "x_auth_any", "x.user.id"];
    let identity = sample_identity();
    let mutations =
        policy.mutations(&identity, &headers(&names), &["authorization", "x-auth-other"]);
    for name in ["x-auth-other", "x_auth_any", "x.user.id", "authorization"] {
        assert!(mutations.removed().any(|one| one == name), "{name}");
    }
    for name in [":path", "accept", "x-auth-user"] {
        assert!(!mutations.removed().any(|one| one == name), "{name}");
    }
}

#[test]
fn wildcard_exempts_credential_headers() {
    let reserved = ReservedHeaders::new(["x-auth-*", "x-auth-key"]).unwrap();
    let reserved = reserved.except(["x-auth-token", "x-auth-key", "x-auth-user"]);
    let user = injection("x-auth-user", "identity.user");
    let policy = HeaderPolicy::new(&reserved, vec![user]).unwrap();
    let names = ["x-auth-token", "x_auth_token", "x-auth-key", "x-auth-user", "x-auth-any"];
    let (identity, headers) = (sample_identity(), headers(&names));
    let forged: Vec<_> = policy.forged(&identity, &headers).collect();
    assert_eq!(forged, &names[1..]);
    for (stripped, is_removed) in [(&[][..], false), (&["x-auth-token"][..], true)] {
        let mutations = policy.mutations(&identity, &headers, stripped);
        assert_eq!(mutations.removed().any(|one| one == "x-auth-token"), is_removed);
    }
}

#[test]
fn replaced_credential_is_not_removed() {
    let replaced =
        Injection::new("Authorization", HeaderSource::Text("Basic eDp5".into()), true).unwrap();
    let policy = HeaderPolicy::new(&ReservedHeaders::default(), vec![replaced]).unwrap();
    let identity = sample_identity();
    let mutations = policy.mutations(&identity, &headers(&["authorization"]), &["authorization"]);
    assert_eq!(mutations.set, [("authorization", "Basic eDp5".into())]);
    assert!(!mutations.removed().any(|one| one == "authorization"));
}

#[test]
fn header_value_comes_from_source() {
    for (source, expected) in [
        ("identity.user", Some("ann")),
        ("identity.provider", Some("corp")),
        ("identity.roles", Some("a%2Cb,50%25")),
        ("identity.email", None),
        ("identity.client", None),
        ("claims.org.id", Some("7")),
        ("claims.org.on", Some("true")),
        ("claims.groups", Some("a%2Cb,c")),
        ("claims.org", Some(r#"{"id":7,"on":true}"#)),
        ("claims.mixed", Some(r#"[1,{"%C3%A9\n":2}]"#)),
        ("claims.https://example.com/n", Some("1000")),
        ("claims['https://example.com/n']", Some("1000")),
        ("claims.none", None),
        ("claims.blank", None),
        ("claims.absent", None),
        ("claims.org.id.deeper", None),
    ] {
        let identity = sample_identity();
        let found = injection("x-a", source);
        assert_eq!(found.value(&identity).as_deref(), expected, "{source}");
    }
    for invalid in ["", "identity", "identity.age", "claims", "claims.", "claims..a", "user"] {
        let error = HeaderSource::parse(invalid).unwrap_err().to_string();
        assert!(error.contains("identity.user"), "{error}");
    }
}

/// E9: Envoy ends a request with 503 for a value with a line feed.
#[test]
fn claim_cannot_inject_line_breaks() {
    for (text, expected) in [
        ("a\r\nx-user-role: admin", "a%0D%0Ax-user-role: admin"),
        ("a\0b", "a%00b"),
        ("Zoë", "Zo%C3%AB"),
        ("100%", "100%25"),
        ("%0A", "%250A"),
        (" a ", "%20a%20"),
        (" ", "%20"),
        ("\u{7f}\t", "%7F%09"),
    ] {
        assert_eq!(sanitize(text), expected);
    }
}

/// E9
#[test]
fn oversized_value_is_omitted_and_reported() {
    let policy = policy(&[("x-user-id", "identity.user")]);
    for (length, is_set) in
        [(HeaderPolicy::VALUE_BYTES_MAX, true), (HeaderPolicy::VALUE_BYTES_MAX + 1, false)]
    {
        let identity = Identity { user: Some("u".repeat(length).into()), ..sample_identity() };
        let mutations = policy.mutations(&identity, &Headers::default(), &[]);
        assert_eq!(mutations.set.len(), usize::from(is_set));
        assert_eq!(policy.omissions(&identity).any(|it| it.contains("4097 bytes")), !is_set);
        assert_eq!(mutations.removed().any(|one| one == "x-user-id"), !is_set);
    }
}

/// E10
#[test]
fn proxy_headers_cannot_be_injected() {
    for name in [
        ":path",
        "host",
        "Host",
        "content-length",
        "transfer-encoding",
        "connection",
        "te",
        "upgrade",
        "trailer",
        "x-envoy-original-path",
        "x-forwarded-for",
        "X_Forwarded_For",
        "forwarded",
        "content_length",
        "",
        "x a",
        "x\n",
        "ü",
        "authorization",
        "cookie",
    ] {
        assert!(Injection::new(name, HeaderSource::User, false).is_err(), "{name}");
    }
    for name in ["authorization", "Cookie"] {
        assert!(Injection::new(name, HeaderSource::User, true).is_ok(), "{name}");
    }
    let twins = vec![injection("x-user-id", "identity.user"), injection("x_user_id", "claims.a")];
    assert!(matches!(
        HeaderPolicy::new(&ReservedHeaders::default(), twins),
        Err(HeaderError::Duplicate(_))
    ));
}

#[test]
fn overbroad_wildcard_is_refused() {
    for name in ["*", "x-*", "-*", "co*", "x-*-id", "x-auth-**", "host", "a-b-c-d-e-f-g"] {
        assert!(ReservedHeaders::new([name]).is_err(), "{name}");
    }
    assert!(ReservedHeaders::new(["x-forwarded-user", "x-internal-*"]).is_ok());
}

#[test]
fn mutations_allocate_only_once() {
    let policy = policy(&[("x-user-id", "identity.user"), ("x-client-id", "identity.client")]);
    let (identity, headers) = (sample_identity(), headers(&["accept", "user-agent"]));
    let counted = allocation_counter::measure(|| drop(policy.mutations(&identity, &headers, &[])));
    assert_eq!(counted.count_total, 1);
}

proptest! {
    /// E9
    #[test]
    fn sanitized_value_round_trips(text in any::<String>()) {
        let value = sanitize(&text);
        let header = HeaderValue::from_bytes(value.as_bytes()).unwrap();
        prop_assert!(header.as_bytes().iter().all(|byte| (0x20..0x7f).contains(byte)));
        prop_assert_eq!(value.trim_matches(' '), &*value);
        prop_assert_eq!(percent_decode_str(&value).decode_utf8().unwrap(), &*text);
    }

    #[test]
    fn joined_list_round_trips(
        texts in prop::collection::vec(any::<String>(), 1..5),
    ) {
        let value = join(texts.iter().map(|text| text.as_str().into()));
        let found = value.split(',').map(|text| percent_decode_str(text).decode_utf8().unwrap());
        prop_assert!(found.eq(texts.iter().map(String::as_str)));
    }

    /// E2, E3: nothing that an upstream could take for a reserved header is left.
    #[test]
    fn folded_reserved_names_are_removed(name in "[xX][-_.][a-z]{4}[-_.][iI][dD]") {
        let policy = policy(&[("x-user-id", "identity.user")]);
        let identity = Identity::anonymous(None);
        let headers = Headers::by_line(vec![(name.as_str(), &b"forged"[..])]);
        let mutations = policy.mutations(&identity, &headers, &[]);
        let is_reserved = folded(&name).eq(folded("x-user-id"));
        prop_assert_eq!(mutations.removed().any(|one| one == name), is_reserved);
    }
}
