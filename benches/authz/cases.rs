//! The benchmark cases: a proxy's requests and their expected responses.

use std::collections::HashMap;

use envoy_types::pb::envoy::config::core::v3::socket_address::PortSpecifier;
use envoy_types::pb::envoy::config::core::v3::{self as config, Metadata, SocketAddress};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use envoy_types::pb::google::protobuf::Timestamp;
use serde_json::{Value, json};
use tollgate_core::time::{Clock as _, NANOS_PER_SECOND};
use tollgate_proto::authorization::attribute_context::{Peer, Request};
use tollgate_proto::authorization::{Address, AttributeContext, CheckRequest, HttpAttributes};
use tollgate_proto::message;
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};

/// One kind of request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    /// The request path, which selects the route.
    path: &'static str,
    credential: Credential,
    /// The required answer: a denial counts as over the limit.
    pub(crate) expected: Code,
    /// Allocations per decision, which `allocations_tests.rs` checks.
    pub(crate) allocations: u64,
    /// The goal for a decision in process.
    pub(crate) goal_nanos: Option<f64>,
}

/// The credential that a client presents.
#[derive(Clone, Copy, Debug)]
enum Credential {
    Nothing,
    Token,
    /// A token that expired years ago.
    ExpiredToken,
    /// An API key.
    Key,
}

/// With an API key, its tier and three limits.
const KEY_NANOS: Option<f64> = Some(5_000.0);

/// With a cached token, a policy and the limit of a tier.
const PLAN_NANOS: Option<f64> = Some(10_000.0);

/// Run in addition to [`CASES`], where an API key has been created.
pub(crate) const LIMITED_CASES: [Case; 1] = [Case {
    name: "key-limits",
    path: "/keyed/4711?expand=items",
    credential: Credential::Key,
    expected: Code::Ok,
    allocations: 26,
    goal_nanos: KEY_NANOS,
}];

/// With a cached token, and a policy: what most requests are.
const CACHED_NANOS: Option<f64> = Some(6_000.0);

/// In the order in which they run.
pub(crate) const CASES: [Case; 5] = [
    Case {
        name: "public",
        path: "/public/logo.svg",
        credential: Credential::Nothing,
        expected: Code::Ok,
        allocations: 6,
        goal_nanos: None,
    },
    Case {
        name: "jwt-cached",
        path: "/orders/4711?expand=items",
        credential: Credential::Token,
        expected: Code::Ok,
        allocations: 12,
        goal_nanos: CACHED_NANOS,
    },
    Case {
        name: "jwt-policy",
        path: "/invoices/4711?expand=items",
        credential: Credential::Token,
        expected: Code::Ok,
        allocations: 17,
        goal_nanos: CACHED_NANOS,
    },
    Case {
        name: "jwt-plan",
        path: "/planned/4711?expand=items",
        credential: Credential::Token,
        expected: Code::Ok,
        allocations: 31,
        goal_nanos: PLAN_NANOS,
    },
    Case {
        name: "denied",
        path: "/orders/4711?expand=items",
        credential: Credential::ExpiredToken,
        expected: Code::OverLimit,
        allocations: 50,
        goal_nanos: None,
    },
];

/// The node configuration for the cases. The client is not an admin, so both sides of the policy
/// are evaluated.
pub(crate) fn sections(issuer: &Issuer) -> anyhow::Result<String> {
    let keys = issuer.keys()?;
    Ok(format!(
        "providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], claims: {{client_prefix: ''}}, keys: {{inline: '{keys}'}}}}}}
  keys: {{api_key: {{}}}}
limits:
  plan: {{by: [client], rate: 1000000/s}}
  per-ip: {{by: [ip], rate: 4000000000/m, algorithm: fixed_window}}
  all: {{rate: 4000000000/m, algorithm: fixed_window}}
tiers:
  pro: {{plan: 900000000/s}}
authorization: {{form_methods: false}}
routes:
  - {{id: public, match: {{path: /public/*}}, auth: none}}
  - {{id: orders, match: {{path: /orders/*}}, auth: corp}}
  - id: invoices
    match: {{path: /invoices/*}}
    auth: corp
    allow: \"'admin' in identity.roles || request.method == 'GET'\"
  - {{id: keyed, match: {{path: /keyed/*}}, auth: keys, limits: [plan, per-ip, all]}}
  - id: planned
    match: {{path: /planned/*}}
    auth: corp
    allow: \"'admin' in identity.roles || request.method == 'GET'\"
    limits: [plan]
"
    ))
}

impl Case {
    /// Builds the proxy's request.
    pub(crate) fn request(&self, issuer: &Issuer, key: &str) -> anyhow::Result<CheckRequest> {
        let old = json!({"iat": 1_700_000_000, "exp": 1_700_000_600});
        let token = match self.credential {
            Credential::Nothing => None,
            Credential::Token => Some(token(issuer, 0, &json!({}))?),
            Credential::ExpiredToken => Some(token(issuer, 0, &old)?),
            Credential::Key => return Ok(request(self.path, Some(("x-api-key", key.to_owned())))),
        };
        Ok(request(self.path, token.as_deref().map(bearer)))
    }
}

/// Requests of as many clients, each with a token of its own.
pub(crate) fn unique_requests(issuer: &Issuer, count: usize) -> anyhow::Result<Vec<CheckRequest>> {
    let one = |number| {
        let token = token(issuer, number, &json!({}))?;
        Ok(request("/orders/4711", Some(bearer(&token))))
    };
    (0..count).map(one).collect()
}

/// A token with a tier and the ten claims that common providers issue, good for an hour.
fn token(issuer: &Issuer, number: usize, more: &Value) -> anyhow::Result<String> {
    let now = SystemClock::start().wall().as_nanos() / NANOS_PER_SECOND;
    let mut claims = json!({
        "exp": now + 3600, "jti": format!("5f0c4a2e-6a53-4d5c-8a3f-{number:012x}"), "azp": "shop",
        "scope": "openid email orders", "email": "ann@example.com", "roles": ["user", "writer"],
        "tier": "pro",
    });
    if let (Some(claims), Some(more)) = (claims.as_object_mut(), more.as_object()) {
        claims.extend(more.clone());
    }
    issuer.token("4b1a4e1c-98a1-4c5f-9d2e-0f5d3f0f7a11", &claims)
}

fn bearer(token: &str) -> (&'static str, String) {
    ("authorization", format!("Bearer {token}"))
}

/// Envoy's message for an HTTP/1.1 request when its filter sets only one context extension.
fn request(path: &str, credential: Option<(&'static str, String)>) -> CheckRequest {
    let host = "api.example.com";
    let headers = [
        (":authority", host),
        (":method", "GET"),
        (":path", path),
        (":scheme", "https"),
        ("accept", "application/json, text/plain, */*"),
        ("accept-encoding", "gzip, deflate, br"),
        ("accept-language", "en-GB,en;q=0.9"),
        ("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"),
        ("x-forwarded-for", "203.0.113.7"),
        ("x-forwarded-proto", "https"),
        ("x-request-id", "0b1c1e2a-6f0e-4f5e-9a55-2f1d7c3b9a10"),
    ];
    let headers =
        headers.map(|(name, value)| (name, value.to_owned())).into_iter().chain(credential);
    let http = message!(HttpAttributes {
        id: "13359530607844510314".to_owned(),
        method: "GET".to_owned(),
        headers: headers.map(|(name, value)| (name.to_owned(), value)).collect(),
        path: path.to_owned(),
        host: host.to_owned(),
        scheme: "https".to_owned(),
        protocol: "HTTP/1.1".to_owned()
    });
    let time = Some(message!(Timestamp { seconds: 1_800_000_000, nanos: 123_456_000 }));
    message!(CheckRequest {
        attributes: Some(message!(AttributeContext {
            source: Some(peer("203.0.113.7", 51_234)),
            destination: Some(peer("10.0.0.5", 8443)),
            request: Some(message!(Request { time, http: Some(http) })),
            context_extensions: HashMap::from([("env".to_owned(), "prod".to_owned())]),
            metadata_context: Some(Metadata::default()),
            route_metadata_context: Some(Metadata::default()),
            tls_session: None,
        })),
    })
}

fn peer(address: &str, port: u32) -> Peer {
    let socket = message!(SocketAddress {
        address: address.to_owned(),
        port_specifier: Some(PortSpecifier::PortValue(port))
    });
    let address = message!(config::Address { address: Some(Address::SocketAddress(socket)) });
    message!(Peer { address: Some(address) })
}
