//! Identities from Basic authentication, from two credentials, and from two issuers.

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::fixture::single_header;

const PARTNER: &str = "https://partner.example";

struct Fixture {
    node: Tollgate,
    upstream: Upstream,
    issuer: Issuer,
    /// The key of the client `acme`, which has the tier `pro`, the user `robot` and the scope `write`.
    key: String,
}

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        let (issuer, upstream) = (Issuer::new("k1")?, Upstream::start().await?);
        let jwt = format!("audiences: [{AUDIENCE}], keys: {{file: keys.json}}");
        let sections = format!(
            "providers:
  basic: {{api_key: {{from: [{{header: authorization, scheme: Basic}}]}}}}
  keys: {{api_key: {{}}}}
  users: {{jwt: {{issuer: '{ISSUER}', {jwt}, claims: {{client_prefix: ''}}}}}}
  partner: {{jwt: {{issuer: '{PARTNER}', {jwt}, claims: {{user_prefix: 'partner:', client_prefix: 'partner:'}}}}}}
requirements:
  both: {{all: [keys, users], identity_from: {{user: users, scopes: users}}}}
  people: {{any: [users, partner]}}
limits: {{few: {{by: [user], limit: 1, window: 365d}}}}
tiers: {{pro: {{few: 2}}}}
upstreams: {{api: {{endpoints: ['{}']}}}}
routes:
  - {{id: basic, match: {{path: /basic}}, auth: basic, upstream: api}}
  - {{id: keys, match: {{path: /keys}}, auth: keys, upstream: api}}
  - {{id: both, match: {{path: /both}}, auth: both, scopes: [write], limits: [few], upstream: api}}
  - {{id: people, match: {{path: /people}}, auth: people, limits: [few], upstream: api}}",
            upstream.address()
        );
        let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
        let node = node.edge("").sections(&sections).start().await?;
        let options = "keys create --client acme --tier pro --user robot --scope write";
        let created = node.run_json(&options.split(' ').collect::<Vec<_>>())?;
        let key = created["key"].as_str().context("no key")?.to_owned();
        Ok(Self { node, upstream, issuer, key })
    }

    async fn status(&self, path: &str, headers: &[(&str, &str)]) -> anyhow::Result<u16> {
        Ok(http::get(self.node.edge_addr()?, path, headers).await?.status.as_u16())
    }
}

#[tokio::test]
async fn basic_carries_a_key() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    for (pair, status) in
        [("any:KEY", 200), ("KEY:", 200), ("KEY:X", 200), ("a:b", 401), (":", 401)]
    {
        let basic = format!("Basic {}", STANDARD.encode(pair.replace("KEY", &it.key)));
        assert_eq!(it.status("/basic", &[("authorization", &basic)]).await?, status, "{pair}");
    }
    let head = it.upstream.take_last()?;
    assert_eq!(single_header(&head, "x-client-id")?, Some("acme"));
    assert_eq!(single_header(&head, "authorization")?, None);
    Ok(())
}

#[tokio::test]
async fn every_401_has_a_challenge() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let wrong = [("x-api-key", "wrong"), ("authorization", "Basic !")];
    for (path, scheme) in
        [("/basic", "Basic realm="), ("/keys", "ApiKey"), ("/people", "Bearer"), ("/both", "")]
    {
        for headers in [&[][..], &wrong] {
            let response = http::get(it.node.edge_addr()?, path, headers).await?;
            let challenge = response.header("www-authenticate").filter(|it| it.starts_with(scheme));
            ensure!(response.status == 401 && challenge.is_some(), "{path}: {response:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn key_gives_the_tier_and_token_the_user() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    for (scope, status) in [("read", 403), ("write", 200), ("write", 200), ("write", 429)] {
        let claims = json!({"scope": scope, "azp": "other", "tier": "free"});
        let bearer = format!("Bearer {}", it.issuer.token("ann", &claims)?);
        let headers = [("x-api-key", &*it.key), ("authorization", &bearer)];
        assert_eq!(it.status("/both", &headers).await?, status);
    }
    let head = it.upstream.take_last()?;
    let identity = ["x-user-id", "x-client-id", "x-client-tier"].map(|name| &head.headers[name]);
    assert_eq!(identity, ["ann", "acme", "pro"]);
    Ok(())
}

#[tokio::test]
async fn equal_subjects_are_counted_apart() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    for (issuer, status) in [(ISSUER, 200), (ISSUER, 429), (PARTNER, 200), (PARTNER, 429)] {
        let bearer = format!("Bearer {}", it.issuer.token("ann", &json!({"iss": issuer}))?);
        assert_eq!(it.status("/people", &[("authorization", &bearer)]).await?, status);
    }
    assert_eq!(it.upstream.take_last()?.headers["x-user-id"], "partner:ann");
    Ok(())
}

#[tokio::test]
async fn each_credential_can_be_withdrawn() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let token = it.issuer.token("ann", &json!({"scope": "write", "azp": "web"}))?;
    let bearer = format!("Bearer {token}");
    let headers = [("x-api-key", &*it.key), ("authorization", &bearer)];
    it.node.run_json(&["clients", "create", "web"])?;
    // The merged identity has neither of these names.
    for [withdraw, restore] in [
        ["clients suspend web", "clients resume web"],
        ["blocks create --client web --reason x", "blocks delete --client web"],
        ["blocks create --user robot --reason x", "blocks delete --user robot"],
    ] {
        it.node.run_json(&withdraw.split(' ').collect::<Vec<_>>())?;
        assert_eq!(it.status("/both", &headers).await?, 403, "{withdraw}");
        it.node.run_json(&restore.split(' ').collect::<Vec<_>>())?;
    }
    assert_eq!(it.status("/both", &headers).await?, 200);
    Ok(())
}

#[tokio::test]
async fn own_keys_leave_every_place() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = format!(
        "providers:
  keys: {{api_key: {{from: [{{header: authorization, scheme: Basic}}, {{query: k}}, {{cookie: k}}, {{header: x-k}}]}}}}
  kept: {{api_key: {{from: [{{header: x-k}}, {{header: x-kept}}], forward: true}}}}
upstreams: {{api: {{endpoints: ['{}']}}}}
authorization: {{path_suffixes: false}}
routes:
  - {{id: open, auth: none, upstream: api}}
  - {{id: kept, match: {{path: /kept}}, auth: kept, upstream: api}}
  - {{id: legs, match: {{path: /legs}}, auth: none, compose: {{requests: [{{name: a, service: api, path: /}}]}}}}",
        upstream.address()
    );
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let created = node.run_json(&["keys", "create", "--client", "acme"])?;
    let key = created["key"].as_str().context("no key")?;
    let basic = STANDARD.encode(format!("{key}:"));
    for (target, name, value, text, arrives) in [
        ("/", "authorization", format!("Basic {basic}"), &*basic, false),
        ("/", "authorization", format!("Bearer {key}"), key, false),
        ("/", "authorization", "Basic YTpi".to_owned(), "YTpi", true),
        ("/", "cookie", format!("a=1; k={key}"), key, false),
        ("/", "cookie", format!("a=1; k={key}"), "a=1", true),
        (&format!("/?k=other&%6B={key}"), "accept", "*/*".to_owned(), key, false),
        ("/?k=other", "accept", "*/*".to_owned(), "k=other", true),
        ("/", "x-k", format!("other, {key}"), key, false),
        ("/legs", "x-k", key.to_owned(), key, false),
        ("/kept", "x-k", key.to_owned(), key, true),
        ("/", "x-kept", key.to_owned(), key, true),
    ] {
        http::get(node.edge_addr()?, target, &[(name, &value)]).await?;
        let head = upstream.take_last()?;
        ensure!(format!("{head:?}").contains(text) == arrives, "{target} {name}: {head:?}");
    }
    Ok(())
}
