//! End-to-end tests of the authorizer.

use std::sync::Arc;

use futures_util::FutureExt as _;
use serde_json::{Value, json};
use tollgate_core::route::{Match, PathPattern};

use super::*;
use crate::jwt::test_issuer::{ISSUER, Idp, NOW, SigningKey, at, claims, test_settings, with};
use crate::jwt::{Settings, TokenCache};
use crate::{
    Algorithm, CertificateSettings, Certificates, CredentialSource, DenialKind, HeaderPolicy,
    HeaderSource, Headers, Injection, Requirement, ReservedHeaders,
};

const OTHER: &str = "https://partner.example";

/// Two issuers that share a header, and certificates.
struct Fixture {
    corp: SigningKey,
    partner: SigningKey,
    authorizer: Authorizer,
}

const CORP: usize = 0;
const PARTNER: usize = 1;
const MESH: usize = 2;

fn jwt_provider(pair: &SigningKey, name: &str, issuer: &str, cache: &Arc<TokenCache>) -> Provider {
    let settings = Settings { name: name.into(), issuer: issuer.into(), ..test_settings() };
    let verifier = Idp::with(&[pair], settings, cache).provider;
    let sources = vec![CredentialSource::bearer()];
    Provider {
        name: name.into(),
        kind: ProviderKind::Token { sources, is_forwarded: false, verifier },
    }
}

pub(super) fn require(requirement: Requirement) -> RouteAccess {
    let providers = requirement.providers().into();
    RouteAccess::Required { requirement, providers, schemes: Box::new(["Bearer".into()]) }
}

fn either() -> Requirement {
    Requirement::Any(vec![Requirement::Provider(CORP), Requirement::Provider(PARTNER)])
}

fn optional(requirement: Requirement) -> Requirement {
    let anonymous = Arc::new(Identity::anonymous(Some("free".into())));
    Requirement::Optional(Box::new(requirement), anonymous)
}

pub(super) fn authorizer(routes: &[(Match, Arc<Rule>)], providers: Vec<Provider>) -> Authorizer {
    let table = RuleTable::new(routes, route::Spellings::default()).unwrap();
    Authorizer::new(table.into(), providers, PathOptions::default())
}

pub(super) fn rule(id: &str, access: RouteAccess) -> Rule {
    let user = Injection::new("x-user-id", HeaderSource::User, false).unwrap();
    let header_policy = HeaderPolicy::new(&ReservedHeaders::default(), vec![user]).unwrap();
    Rule { access, ..Rule::public(id.into(), header_policy) }
}

fn policy(text: &str) -> Option<Arc<crate::Policy>> {
    Some(Arc::new(crate::Policy::compile(text).unwrap()))
}

impl Fixture {
    fn new() -> Self {
        let (corp, partner) = (
            SigningKey::new("corp", Algorithm::Es256),
            SigningKey::new("partner", Algorithm::Es256),
        );
        let cache = Arc::default();
        let names = vec!["spiffe://prod/".to_owned()];
        let certificates = Certificates::new(CertificateSettings::new("mesh".into(), names));
        let kind = ProviderKind::Certificate {
            certificates: certificates.unwrap(),
            trusted_proxies: Vec::new(),
        };
        let providers = vec![
            jwt_provider(&corp, "corp", ISSUER, &cache),
            jwt_provider(&partner, "partner", OTHER, &cache),
            Provider { name: "mesh".into(), kind },
        ];
        let mesh = Requirement::Provider(MESH);
        let write = Rule { scopes: vec!["write".into()], ..rule("write", require(either())) };
        let own = policy("identity.user == 'u1'");
        let trial = policy("identity.user == 'u2'");
        let rules = [
            ("/healthz", rule("health", RouteAccess::Public)),
            ("/closed", rule("closed", RouteAccess::Deny)),
            ("/either", rule("either", require(either()))),
            ("/corp", rule("corp", require(Requirement::Provider(CORP)))),
            ("/optional", rule("optional", require(optional(either())))),
            ("/mesh", rule("mesh", require(mesh.clone()))),
            ("/both", rule("both", require(Requirement::All(vec![mesh, either()])))),
            ("/write", write),
            ("/own", Rule { allow: own.into_iter().collect(), ..rule("own", require(either())) }),
            ("/trial", Rule { shadow: trial, ..rule("trial", require(either())) }),
            (
                "/claims",
                Rule {
                    allow: policy("claims.org == 1").into_iter().collect(),
                    ..rule("claims", require(either()))
                },
            ),
        ];
        let routes = rules.into_iter().map(|(path, rule)| {
            let path = PathPattern::parse(path).unwrap();
            (Match { path, ..Match::default() }, Arc::new(rule))
        });
        Self { corp, partner, authorizer: authorizer(&Vec::from_iter(routes), providers) }
    }

    fn authorize<'a>(&'a self, request: &AuthRequest<'a>) -> AuthVerdict<'a> {
        self.authorizer.authorize(request, at(NOW)).now_or_never().unwrap()
    }

    /// The status and the reason of a request for a path with this `Authorization`.
    fn status(&self, path: &str, authorization: &str) -> (u16, &'static str) {
        let lines = vec![("authorization", authorization.as_bytes())];
        let headers =
            if authorization.is_empty() { Headers::default() } else { Headers::merged(lines) };
        match self.authorize(&AuthRequest { headers, ..request(path) }).outcome {
            Ok(_) => (200, ""),
            Err(denied) => (denied.kind.status(), denied.reason),
        }
    }

    fn corp(&self, claims: &Value) -> String {
        format!("Bearer {}", self.corp.token(claims))
    }

    fn partner(&self) -> String {
        format!("Bearer {}", self.partner.token(&with(&claims(), "iss", json!(OTHER))))
    }
}

pub(super) fn request(target: &str) -> AuthRequest<'_> {
    AuthRequest { method: "GET", host: "api.shop", target, ..AuthRequest::default() }
}

#[test]
fn required_token_allows_the_request() {
    let fixture = Fixture::new();
    assert_eq!(fixture.status("/either", &fixture.corp(&claims())), (200, ""));
    assert_eq!(fixture.status("/either", &fixture.partner()), (200, ""));
    assert_eq!(fixture.status("/either", ""), (401, "nothing_shown"));
    assert_eq!(fixture.status("/healthz", "Bearer nonsense"), (200, ""));
    assert_eq!(fixture.status("/closed", &fixture.corp(&claims())), (403, "route"));
}

/// J20: a cached token grants nothing on another route.
#[test]
fn cached_token_fails_on_other_routes() {
    let fixture = Fixture::new();
    for _ in 0..2 {
        assert_eq!(fixture.status("/either", &fixture.partner()), (200, ""));
        assert_eq!(fixture.status("/corp", &fixture.partner()), (401, "unknown_issuer"));
        // Nor are its scopes those that another route wants.
        assert_eq!(fixture.status("/either", &fixture.corp(&claims())), (200, ""));
        assert_eq!(fixture.status("/write", &fixture.corp(&claims())), (403, "scope"));
    }
}

/// P3.
#[test]
fn invalid_credential_is_never_anonymous() {
    let fixture = Fixture::new();
    let expired = fixture.corp(&with(&claims(), "exp", json!(NOW - 600)));
    let stranger = fixture.corp(&with(&claims(), "iss", json!("https://stranger.example")));
    assert_eq!(fixture.status("/optional", ""), (200, ""));
    assert_eq!(fixture.status("/optional", &expired), (401, "expired"));
    assert_eq!(fixture.status("/optional", &stranger), (401, "unknown_issuer"));
    assert_eq!(fixture.status("/optional", "Bearer nonsense"), (401, "form"));
    assert_eq!(fixture.status("/optional", "Bearer"), (200, ""));
    assert_eq!(fixture.status("/corp", "Bearer"), (401, "nothing_shown"));
    assert_eq!(fixture.status("/optional", "Bearer a,Bearer b"), (400, "several_credentials"));
}

/// P4, E5, E11, E14.
#[test]
fn unrouted_and_ambiguous_requests_are_denied() {
    let fixture = Fixture::new();
    for (target, expected) in [
        ("/nowhere", (404, "no_route")),
        ("/healthz/../closed", (400, "not_canonical")),
        ("//healthz", (400, "not_canonical")),
        ("/healthz%2f..", (400, "encoded_slash")),
        ("", (400, "not_a_path")),
        ("*", (404, "no_route")),
        ("api.shop:443", (400, "not_a_path")),
    ] {
        assert_eq!(fixture.status(target, ""), expected, "{target}");
    }
    for host in ["", "a b", "api.shop:80:90"] {
        let outcome = fixture.authorize(&AuthRequest { host, ..request("/healthz") }).outcome;
        assert_eq!(outcome.unwrap_err().reason, "host", "{host:?}");
    }
    let empty = Authorizer::default();
    let request = request("/healthz");
    let verdict = empty.authorize(&request, at(NOW)).now_or_never().unwrap();
    assert_eq!(verdict.outcome.unwrap_err().reason, "no_route");
}

#[test]
fn named_route_overrides_route_table() {
    let fixture = Fixture::new();
    let reason = |route, target| {
        let context = vec![("tenant", "x"), (ROUTE_KEY, route)];
        let request = AuthRequest { context, ..request(target) };
        fixture.authorize(&request).outcome.err().map(|denied| denied.reason)
    };
    assert_eq!(reason("closed", "/healthz"), Some("route"));
    assert_eq!(reason("health", "/anything"), None);
    assert_eq!(reason("health", "/a/../b"), Some("not_canonical"));
    assert_eq!(reason("unknown", "/healthz"), Some("unknown_route"));
}

#[test]
fn route_index_must_agree_with_id() {
    let (fixture, path) = (Fixture::new(), normalize("/", PathOptions::default()).unwrap());
    let reason = |route_index, route| {
        let normalized = Some(NormalizedTarget { host: "a", path: &path, route_index });
        let request = AuthRequest { context: vec![(ROUTE_KEY, route)], normalized, ..request("/") };
        fixture.authorize(&request).outcome.err().map(|denied| denied.reason)
    };
    assert_eq!(reason(0, "health"), None);
    assert_eq!(reason(1, "closed"), Some("route"));
    assert_eq!(reason(0, "closed"), Some("unknown_route"));
    assert_eq!(reason(99, "health"), Some("unknown_route"));
}

#[test]
fn challenges_follow_rfc_6750() {
    let fixture = Fixture::new();
    let challenges = |path, authorization: &str| {
        let headers = match authorization {
            "" => Headers::default(),
            text => Headers::merged(vec![("authorization", text.as_bytes())]),
        };
        let request = AuthRequest { headers, ..request(path) };
        let denied = fixture.authorize(&request).outcome.unwrap_err();
        (denied.kind.status(), denied.challenges.into_iter().map(String::from).collect::<Vec<_>>())
    };
    assert_eq!(challenges("/write", ""), (401, vec!["Bearer".to_owned()]));
    let invalid = r#"Bearer error="invalid_token""#.to_owned();
    assert_eq!(challenges("/write", "Bearer x"), (401, vec![invalid]));
    let scope = r#"Bearer error="insufficient_scope", scope="write""#.to_owned();
    assert_eq!(challenges("/write", &fixture.corp(&claims())), (403, vec![scope]));
    let writer = fixture.corp(&with(&claims(), "scope", json!("read write")));
    assert_eq!(fixture.status("/write", &writer), (200, ""));
}

/// P2.
#[test]
fn policy_denies_on_false_or_error() {
    let fixture = Fixture::new();
    let other = fixture.corp(&with(&claims(), "sub", json!("u2")));
    assert_eq!(fixture.status("/own", &fixture.corp(&claims())), (200, ""));
    assert_eq!(fixture.status("/own", &other), (403, "policy"));
    assert_eq!(fixture.status("/claims", &other), (403, "missing"));
    let wrong = fixture.corp(&with(&claims(), "org", json!("1")));
    assert_eq!(fixture.status("/claims", &wrong).0, 403);
}

#[test]
fn shadow_policy_reports_without_denying() {
    let fixture = Fixture::new();
    let token = fixture.corp(&claims());
    let headers = Headers::merged(vec![("authorization", token.as_bytes())]);
    let request = AuthRequest { headers, ..request("/trial") };
    let verdict = fixture.authorize(&request);
    assert_eq!(verdict.shadow, Some(PolicyResult::Deny));
    assert!(verdict.outcome.is_ok());
}

#[test]
fn certificate_and_token_identities_merge() {
    let fixture = Fixture::new();
    let token = fixture.corp(&claims());
    let headers = Headers::merged(vec![("authorization", token.as_bytes())]);
    let principal = Some("spiffe://prod/billing");
    let both = AuthRequest { headers, principal, ..request("/both") };
    let verdict = fixture.authorize(&both);
    let identity = verdict.identity.unwrap();
    assert_eq!((&*identity.provider, identity.user.as_deref()), ("mesh", principal));
    let alone = AuthRequest { principal, ..request("/both") };
    assert_eq!(fixture.authorize(&alone).outcome.unwrap_err().reason, "nothing_shown");
    let stranger = AuthRequest { principal: Some("spiffe://dev/x"), ..request("/mesh") };
    assert_eq!(fixture.authorize(&stranger).outcome.unwrap_err().kind, DenialKind::Unauthenticated);
}

#[test]
fn upstream_gets_identity_without_token() {
    let fixture = Fixture::new();
    let token = fixture.corp(&claims());
    let lines = vec![("authorization", token.as_bytes()), ("x-user-id", &b"forged"[..])];
    let request = AuthRequest { headers: Headers::merged(lines), ..request("/either") };
    let verdict = fixture.authorize(&request);
    let allowed = verdict.outcome.unwrap();
    let status = allowed.mutations(&request);
    assert_eq!(status.set, [("x-user-id", "u1".into())]);
    assert!(
        status.removed().any(|one| one == "authorization")
            && status.removed().any(|one| one == "x_user_id")
    );
    assert!(!status.removed().any(|one| one == "x-user-id"));
}

#[test]
fn old_route_uses_newest_keys() {
    let (older, newer) = (Fixture::new(), Fixture::new());
    let outcome = |newer: &Authorizer, path, authorization: &str| {
        let lines = vec![("authorization", authorization.as_bytes())];
        let request = AuthRequest { headers: Headers::merged(lines), ..request(path) };
        let verdict = older
            .authorizer
            .authorize_with(newer, &request, at(NOW).into())
            .now_or_never()
            .unwrap();
        verdict.outcome.map_or_else(|denied| (denied.kind.status(), denied.reason), |_| (200, ""))
    };
    let [old, new] = [&older, &newer].map(|fixture| fixture.corp(&claims()));
    for path in ["/corp", "/either", "/optional"] {
        assert_eq!(outcome(&newer.authorizer, path, &new), (200, ""), "{path}");
        assert_eq!(outcome(&newer.authorizer, path, &old).0, 401, "{path}");
        // A removed provider applies as it was.
        let empty = Authorizer::default();
        assert_eq!(outcome(&empty, path, &old), (200, ""), "{path}");
        assert_eq!(outcome(&empty, path, &new).0, 401, "{path}");
    }
}
