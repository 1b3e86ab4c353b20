//! Unusual but unambiguous credentials pass, and challenges tell callers what to do.

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::agent::Agent;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::issuer::{ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::{Upstream, without_responses};

use super::blocks::{AGENT_HTTP, Door};

const SECTIONS: &str = r#"providers:
  corp: {jwt: {issuer: 'https://idp.example', audiences: [api], keys: {file: keys.json}}}
  own: {jwt: {audiences: [api], keys: {file: keys.json}, claims: {user_prefix: "", client_prefix: ""}}}
  second: {jwt: {audiences: [api], keys: {file: keys.json}, from: [{header: x-token}, {cookie: t}, {query: t}],
    claims: {user_prefix: "", client_prefix: ""}}}
requirements:
  optional: {any: [corp, own], allow_missing: true}
  both: {all: [corp, second]}
  overlap: {any: [corp, both]}
limits: {failed: {by: [ip], limit: 20, window: 365d}}
authorization: {failed_limits: [failed], path_suffixes: false, form_methods: false}
routes:
  - {id: corp, match: {path: /corp}, auth: corp, direct_response: {body: ok}}
  - {id: second, match: {path: /second}, auth: second, direct_response: {body: ok}}
  - {id: overlap, match: {path: /overlap}, auth: overlap, direct_response: {body: ok}}
  - {id: ann, match: {path: /ann}, auth: optional, allow: "claims.sub == 'ann'", direct_response: {body: ok}}
  - {id: public, match: {path: /public}, auth: none, allow: "request.method == 'PUT'", direct_response: {body: ok}}
  - {id: rest, auth: optional, direct_response: {body: ok}}
"#;

async fn start(issuer: &Issuer) -> anyhow::Result<Tollgate> {
    start_with(issuer, SECTIONS).await
}

async fn start_with(issuer: &Issuer, sections: &str) -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
    let node = node.node("data_dir: data").decide("permissions: [agent]");
    node.edge("").http("forward_auth: {proxies: [127.0.0.1]}").sections(sections).start().await
}

async fn get(node: &Tollgate, path: &str, token: &str) -> anyhow::Result<HttpResponse> {
    http::get(node.edge_addr()?, path, &[("authorization", &format!("Bearer {token}"))]).await
}

#[tokio::test]
async fn challenges_say_what_to_do() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let node = start(&issuer).await?;
    // More than `failed_limits` allows.
    for _ in 0..21 {
        let response = get(&node, "/ann", "").await?;
        ensure!(response.status == 401 && response.header("www-authenticate") == Some("Bearer"));
    }
    ensure!(get(&node, "/public", "").await?.status == 403);
    ensure!(get(&node, "/ann", &issuer.token("bob", &json!({}))?).await?.status == 403);
    let response = get(&node, "/", &issuer.token("ann", &json!({"exp": 1, "iss": null}))?).await?;
    ensure!(response.header("www-authenticate").is_some_and(|it| it.contains("expired")));
    Ok(())
}

#[tokio::test]
async fn tokens_without_issuer_stay_revocable() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let node = start(&issuer).await?;
    for (user, iss, name) in [(1, None, "none"), (2, Some("x"), "none"), (3, Some(ISSUER), ISSUER)]
    {
        let token = issuer.token("", &json!({"sub": user, "iss": iss, "iat": null}))?;
        ensure!((get(&node, "/corp", &token).await?.status == 200) == (iss == Some(ISSUER)));
        ensure!(get(&node, "/", &token).await?.status == 200);
        let user = user.to_string();
        node.run_json(&["blocks", "create", "--issuer", name, "--user", &user, "--reason", "x"])?;
        ensure!(get(&node, "/", &token).await?.status == 403);
        node.run_json(&["revocations", "create", "--issuer", name, "--user", &user])?;
        ensure!(get(&node, "/", &token).await?.status == 401);
    }
    // `corp` accepts this token too, but the revocation wins.
    let token = issuer.token("1", &json!({"iat": null}))?;
    let file = std::fs::read_to_string(node.config_file())?;
    node.replace_config(&file.replace(" own", " renamed"))?;
    node.wait_events("config_loaded", 2).await?;
    ensure!(get(&node, "/", &token).await?.status == 401);
    // Now nothing would tell them from `corp`.
    let merged = file.replace("{jwt: {aud", &format!("{{jwt: {{issuer: '{ISSUER}', aud"));
    node.replace_config(&merged.replace(" own", " renamed").replace("second", "third"))?;
    let rejected = node.wait_events("config_rejected", 1).await?;
    ensure!(rejected[0].to_string().contains("`none`"), "{rejected:?}");
    Ok(())
}

#[tokio::test]
async fn listed_revocation_survives_a_new_issuer() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let sections = SECTIONS.replace("{jwt: {aud", "{jwt: {issuer: x, aud");
    let sections =
        sections.replace("{failed_limits", "{revoked: [{issuer: none, id: a}], failed_limits");
    let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
    let node = node.edge("").sections(&sections).start().await?;
    for (id, status) in [("a", 401), ("b", 200)] {
        let token = issuer.token("ann", &json!({"iss": "x", "jti": id}))?;
        assert_eq!(get(&node, "/", &token).await?.status, status);
    }
    Ok(())
}

#[tokio::test]
async fn withdrawals_survive_a_new_issuer() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let mut node = start(&issuer).await?;
    let withdraw = |node: &Tollgate| {
        node.run_json(&["revocations", "create", "--issuer=none", "--user=revoked"])?;
        node.run_json(&["blocks", "create", "--issuer=none", "--user=blocked", "--reason=x"])
    };
    withdraw(&node)?;
    node.restart().await?;
    let edit = |text: &str| {
        text.replace("own: {jwt: {", "own: {jwt: {issuer: x, ").replace(" own", " renamed")
    };
    node.replace_config(&edit(&std::fs::read_to_string(node.config_file())?))?;
    node.wait_events("config_loaded", 2).await?;
    // A repetition must not narrow them.
    withdraw(&node)?;
    let agent = Agent::start(
        node.dir(),
        "x",
        &[node.decide_addr()],
        AGENT_HTTP,
        &without_responses(&edit(SECTIONS)),
    )
    .await?;
    for door in [Door::Edge(node.edge_addr()?), Door::ForwardAuth(agent.address("http")?)] {
        for (user, status) in [("revoked", 401), ("blocked", 403), ("other", 200)] {
            for (iss, expected) in [("x", status), (ISSUER, 200)] {
                let token = issuer.token(user, &json!({"iss": iss, "iat": null}))?;
                let found = door.status("/", ("authorization", &format!("Bearer {token}"))).await?;
                ensure!(found == expected, "{user} of {iss} at {door:?}: {found}");
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn only_different_credentials_are_ambiguous() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let upstream = Upstream::start().await?;
    let node = start_with(&issuer, &upstream.serving(SECTIONS)).await?;
    let (ann, bob) = (issuer.token("ann", &json!({}))?, issuer.token("bob", &json!({}))?);
    for (other, status) in [(&ann, 200), (&bob, 400)] {
        for (path, headers) in [
            ("/corp", vec![("authorization", &*format!("Bearer {ann}, Bearer {other}"))]),
            ("/second", vec![("x-token", &*ann), ("x-token", other)]),
            ("/second", vec![("cookie", &*format!("t={ann}; t={other}"))]),
            (&format!("/second?t={ann}&t={other}"), vec![]),
            (&format!("/second?t={other}"), vec![("x-token", &*ann)]),
        ] {
            let response = http::get(node.edge_addr()?, path, &headers).await?;
            ensure!(response.status == status, "{path} {headers:?}: {response:?}");
        }
    }
    for (second, status) in [("", 200), (&*bob, 200), ("wrong", 401)] {
        let headers = [("authorization", &*format!("Bearer {ann}")), ("x-token", second)];
        ensure!(http::get(node.edge_addr()?, "/overlap", &headers).await?.status == status);
    }
    // Every copy is stripped.
    let headers = [
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/second"),
        ("x-token", &ann),
        ("cookie", &format!("t={ann}; a=1; t={ann}")),
    ];
    let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
    ensure!(response.header("cookie") == Some("a=1"), "{response:?}");
    Ok(())
}
