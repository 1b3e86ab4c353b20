//! Generates requests near the boundaries of the generated rules.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use tollgate_tests::issuer::{self, Issuer};
use tollgate_tests::seed::Seed;

use super::{one_in, pick};

/// The providers. Each has its name as its issuer, and a key of its own.
pub(super) const PROVIDERS: [&str; 3] = ["p", "q", "r"];

const PATHS: [&str; 16] = [
    "/",
    "/a",
    "/a",
    "/ab",
    "/a/b",
    "/a/b",
    "/a/7",
    "/a/b/c",
    "/a.json",
    "/b",
    "/b/7",
    "/b/x.json",
    "/c",
    "/a/",
    "/A",
    "/a/B/",
];
const HOSTS: [&str; 6] =
    ["one.example", "one.example", "two.example", "x.two.example", "other.test", "other.test"];
const QUERIES: [&str; 8] = ["k=v", "k=vw", "k=w", "k", "k=v&k=w", "k=w&k=v", "j=v", "k=v%0A"];

#[derive(Debug)]
pub(super) struct Call {
    pub(super) method: &'static str,
    pub(super) host: &'static str,
    pub(super) target: String,
    pub(super) headers: BTreeMap<&'static str, String>,
    /// The number of JWTs.
    pub(super) tokens: usize,
    /// Whether one JWT is sent twice.
    pub(super) repeats_token: bool,
}

impl Call {
    /// Whether an upstream may read it as another request. Rules are in lower case.
    pub(super) fn is_other_spelling(&self) -> bool {
        let path = self.target.split('?').next().unwrap_or_default();
        self.method == "HEAD"
            || self.host.contains(':')
            || path.len() > 1 && path.ends_with('/')
            || path.contains(['A', 'B'])
            || self.target.contains("&k=")
            || self.headers.get("x-h").is_some_and(|value| value.contains(['V', ',']))
    }
}

pub(super) struct Tokens {
    /// The JWKS of each provider.
    pub(super) keys: Vec<String>,
    /// The JWTs of each provider. The first is valid for any of its settings.
    by_provider: Vec<Vec<String>>,
}

impl Tokens {
    pub(super) fn new() -> anyhow::Result<Self> {
        let mut tokens = Self { keys: Vec::new(), by_provider: Vec::new() };
        let stranger = Issuer::new("k")?;
        let now = issuer::now();
        for name in PROVIDERS {
            let issuer = Issuer::new("k")?;
            let good = json!({"iss": name, "aud": "api", "sub": "ann", "exp": now + 36_000});
            let header = r#"{"alg":"ES256","kid":"k"}"#;
            let mut all = vec![issuer.sign_raw(header, &good.to_string())?];
            all.push(stranger.sign_raw(header, &good.to_string())?);
            for (claim, value) in [
                ("iss", Some(json!("other"))),
                ("aud", Some(json!("admin"))),
                ("aud", None),
                ("sub", Some(json!("bob"))),
                ("sub", None),
                ("exp", Some(json!(now - 3_600))),
                ("exp", Some(json!(now + 360_000))),
                ("exp", None),
            ] {
                let mut claims = good.as_object().cloned().unwrap_or_default();
                claims.remove(claim);
                claims.extend(value.map(|value| (claim.to_owned(), value)));
                all.push(issuer.sign_raw(header, &json!(claims).to_string())?);
            }
            tokens.keys.push(issuer.keys()?.to_string());
            tokens.by_provider.push(all);
        }
        Ok(tokens)
    }

    fn of(&self, provider: usize, seed: &mut Seed) -> String {
        let all = &self.by_provider[provider];
        if one_in(seed, 3) { pick(seed, all) } else { all[0].clone() }
    }
}

pub(super) fn call(seed: &mut Seed, tokens: &Tokens) -> Call {
    let mut headers = BTreeMap::new();
    let mut query = Vec::new();
    let method = pick(seed, &["GET", "GET", "GET", "POST", "POST", "DELETE", "OPTIONS", "HEAD"]);
    for name in ["origin", "access-control-request-method"] {
        if method == "OPTIONS" && !one_in(seed, 4) {
            headers.insert(name, "x".to_owned());
        }
    }
    if one_in(seed, 2) {
        headers.insert("x-h", pick(seed, &["v", "v", "vw", "w", "3", "", "V", "w,v"]).to_owned());
    }
    if one_in(seed, 3) {
        query.push(pick(seed, &QUERIES).to_owned());
    }
    let count = pick(seed, &[0, 0, 0, 1, 1, 1, 1, 1, 2, 3]);
    let mut sent = BTreeSet::new();
    for _ in 0..count {
        let provider = seed.below(PROVIDERS.len());
        let token = tokens.of(provider, seed);
        sent.insert(token.clone());
        match seed.below(7) {
            0 => query.push(format!("access_token={token}")),
            1..4 => {
                headers.insert("authorization", format!("Bearer {token}"));
            }
            _ if provider == 2 => {
                headers.insert("cookie", format!("r={token}"));
            }
            _ => {
                headers.insert(["x-p", "x-q"][provider], token);
            }
        }
    }
    let mut target = pick(seed, &PATHS).to_owned();
    if !query.is_empty() {
        target = format!("{target}?{}", query.join("&"));
    }
    let host = if one_in(seed, 12) { "one.example:81" } else { pick(seed, &HOSTS) };
    Call { method, host, target, headers, tokens: count, repeats_token: sent.len() < count }
}
