//! `Authorize`: who may call it, what a caller cannot change, and which calls count once.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_proto::v1::authorization_client::AuthorizationClient;
use tollgate_proto::v1::{AuthorizeRequest, AuthorizeVerdict, Header};
use tollgate_tests::agent::Agent;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

pub(super) const SECTIONS: &str = r#"
providers:
  keys: {api_key: {}}
authorization: {form_methods: false, api_keys: {invalid_key_rate: 3/d}}
limits:
  plan: {by: [client], limit: 100, window: year, metered: true}
  slots: {by: [client], concurrent: 1}
  paced: {rate: 1/m, burst: 1, wait: 60s}
  brief: {rate: 3/s, burst: 1, wait: 60s}
  places: {by: [ip], limit: 100, window: 365d}
  items: {by: ["path:id"], limit: 100, window: 365d, on_missing: skip}
routes:
  - {id: api, match: {path: /api}, auth: keys, limits: [plan]}
  - {id: slots, match: {path: /slots}, auth: keys, limits: [slots]}
  - {id: paced, match: {path: /paced}, auth: keys, limits: [plan, paced]}
  - {id: brief, match: {path: /brief}, auth: none, limits: [brief]}
  - {id: read, match: {path: /read}, auth: keys, allow: "request.method != 'DELETE'"}
  - {id: places, match: {path: /places}, auth: keys, limits: [places]}
  - {id: items, match: {path: "/items/{id}"}, auth: keys, limits: [items]}
  - {id: both, match: {path: /both}, auth: keys, limits: [plan, slots]}
  - {id: free, match: {path: /free}, auth: none, limits: [slots]}
  - {id: shut, match: {path: /shut}, auth: none, direct_response: {status: 403}}
  - {id: pages, match: {path: /pages}, auth: keys, limits: [{name: plan, cost: "int(context['pages'])"}]}
  - {id: scaled, match: {path: /scaled}, auth: keys, limits: [{name: plan, cost: "response.status * int(context['n'])", reserve: 1}]}
  - {id: rows, match: {path: /rows}, auth: keys, limits: [{name: plan, usage: "body:/rows", reserve: 50}]}
"#;

pub(super) const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);
pub(super) const SESSION: &str = "0123456789abcdef";

/// A node, the token of a service, and the key of its customer `acme`.
pub(super) struct Fixture {
    pub(super) node: Tollgate,
    pub(super) address: std::net::SocketAddr,
    pub(super) token: String,
    pub(super) key: String,
}

impl Fixture {
    pub(super) async fn start() -> anyhow::Result<Self> {
        Self::start_with(SECTIONS).await
    }

    pub(super) async fn start_with(sections: &str) -> anyhow::Result<Self> {
        let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
        let node = node.sections(sections).start().await?;
        let (token, key) = (token(&node, "authorize")?, key(&node)?);
        Ok(Self { address: node.http_addr(), node, token, key })
    }

    /// Returns the body, with the call's status as `code`.
    pub(super) async fn post(&self, verb: &str, body: &Value) -> anyhow::Result<Value> {
        let (path, headers) = (format!("/v1/authorize{verb}"), [("authorization", &*self.token)]);
        let response = http::post(self.address, &path, &headers, body.to_string()).await?;
        let mut body: Value = serde_json::from_slice(&response.body)?;
        body["code"] = response.status.as_u16().into();
        Ok(body)
    }

    pub(super) async fn authorize(&self, route: &str, mut more: Value) -> anyhow::Result<Value> {
        more["route"] = route.into();
        more["headers"] = json!({"X-Api-Key": self.key});
        self.post("", &more).await
    }

    pub(super) fn expect_bill(&self, hits: u64) -> anyhow::Result<()> {
        let usage = self.node.run_json(&["usage", "--client", "acme"])?;
        let mut rows = usage["limits"].as_array().into_iter().flatten();
        let billed = rows.find(|row| row["limit"] == "plan").and_then(|row| row["hits"].as_u64());
        ensure!(billed.unwrap_or(0) == hits, "expected {hits}: {usage}");
        Ok(())
    }
}

pub(super) fn token(node: &Tollgate, permission: &str) -> anyhow::Result<String> {
    let line = format!("admin token create --name app --role caller --permission {permission}");
    let created = node.run_json(&Vec::from_iter(line.split(' ')))?;
    Ok(format!("Bearer {}", created["token"].as_str().context("no token")?))
}

fn key(node: &Tollgate) -> anyhow::Result<String> {
    let created = node.run_json(&["keys", "create", "--client", "acme"])?;
    created["key"].as_str().map(str::to_owned).context("no key")
}

pub(super) fn attempt(sequence: u64) -> Value {
    json!({"can_hold": true, "attempt": {"session": SESSION, "sequence": sequence, "oldest": 1}})
}

#[tokio::test]
async fn authorizing_needs_the_permission() -> anyhow::Result<()> {
    let mut it = Fixture::start().await?;
    let allowed = std::mem::replace(&mut it.token, token(&it.node, "refund")?);
    for verb in ["", "/renew", "/settle"] {
        let anonymous = http::post(it.address, &format!("/v1/authorize{verb}"), &[], "{}").await?;
        ensure!(anonymous.status == 401 && it.post(verb, &json!({})).await?["code"] == 403);
    }
    let mut client = AuthorizationClient::new(it.node.channel().await?);
    let settled = client.settle(tollgate_proto::v1::SettleRequest::default()).await;
    ensure!(settled.is_err_and(|it| it.code() == tonic::Code::Unauthenticated));
    // The longer message takes tonic's path.
    for padding in [0, 40_000] {
        let headers = vec![
            Header { name: "x-api-key".to_owned(), value: it.key.clone().into() },
            Header { name: "x-padding".to_owned(), value: vec![0xff; padding] },
        ];
        let message = AuthorizeRequest { route: "api".to_owned(), headers, ..Default::default() };
        let refused = client.authorize(message.clone()).await;
        ensure!(refused.is_err_and(|it| it.code() == tonic::Code::Unauthenticated));
        let mut call = tonic::Request::new(message);
        call.metadata_mut().insert("authorization", allowed.parse()?);
        let response = client.authorize(call).await?.into_inner();
        ensure!(response.verdict() == AuthorizeVerdict::Allowed, "{response:?}");
        ensure!(response.identity.is_some_and(|identity| identity.client == "acme"));
    }
    it.expect_bill(2)
}

#[tokio::test]
async fn closed_listener_grants_no_permission() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("anonymous: false");
    let node = node.sections(SECTIONS).start().await?;
    let mut client = AuthorizationClient::new(node.channel().await?);
    for (permission, error) in
        [("authorize", None), ("refund", Some(tonic::Code::PermissionDenied))]
    {
        let mut call =
            tonic::Request::new(AuthorizeRequest { route: "api".to_owned(), ..Default::default() });
        call.metadata_mut().insert("authorization", token(&node, permission)?.parse()?);
        ensure!(client.authorize(call).await.err().map(|it| it.code()) == error, "{permission}");
    }
    Ok(())
}

#[tokio::test]
async fn retry_is_bound_to_its_call() -> anyhow::Result<()> {
    let mut it = Fixture::start().await?;
    let mut other_path = attempt(1);
    other_path["path"] = "/other".into();
    let calls = [attempt(1), other_path, attempt(1 + (1 << 24)), attempt(1), attempt(1)];
    for (billed, call) in (1..).zip(calls) {
        match billed {
            4 => it.key = key(&it.node)?,
            5 => it.token = token(&it.node, "authorize")?,
            _ => {}
        }
        for _ in 0..2 {
            let response = it.authorize("api", call.clone()).await?;
            ensure!(response["statuses"][0]["remaining"] == 100 - billed, "{response}");
        }
    }
    it.key = "guess".to_owned();
    ensure!(it.authorize("api", attempt(1)).await?["verdict"] == "denied");
    it.expect_bill(5)
}

#[tokio::test]
async fn agent_serves_only_its_proxies() -> anyhow::Result<()> {
    let (mut it, dir) = (Fixture::start().await?, tempfile::tempdir()?);
    ensure!(it.authorize("api", attempt(1)).await?["verdict"] == "allowed");
    let nodes = [it.node.decide_addr()];
    let start = async |name, proxies| {
        let keys =
            format!(", http: {{address: '127.0.0.1:0', forward_auth: {{proxies: [{proxies}]}}}}");
        Agent::start(dir.path(), name, &nodes, &keys, SECTIONS).await
    };
    let (closed, open) = (start("closed", "").await?, start("open", "127.0.0.1").await?);
    it.address = closed.address("http")?;
    ensure!(it.authorize("api", attempt(1)).await?["error"] == "not_a_proxy");
    it.address = open.address("http")?;
    let repeated = it.authorize("api", attempt(1)).await?;
    ensure!(repeated["statuses"][0]["remaining"] == 99, "{repeated}");
    let hold = it.authorize("rows", attempt(2)).await?["hold"].take();
    let holds = json!({"holds": [hold["id"]]});
    ensure!(it.post("/renew", &holds).await?["lost"] == json!([]));
    for input in [7, 9] {
        let end = json!({"ticket": hold["ticket"], "end": "cancelled", "usage": {"input": input}});
        ensure!(it.post("/settle", &end).await?["code"] == 200);
    }
    ensure!(it.post("/renew", &holds).await?["lost"] == holds["holds"]);
    it.post("/abandon", &json!({"session": SESSION, "sequences": [1]})).await?;
    it.expect_bill(7)
}

#[tokio::test]
async fn leaving_the_queue_costs_nothing() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let call = json!({"can_hold": true, "can_wait": true});
    ensure!(it.authorize("paced", call.clone()).await?["hold"].is_null());
    let queued = it.authorize("paced", call).await?;
    ensure!(queued["delay_seconds"].is_f64(), "{queued}");
    it.expect_bill(2)?;
    it.post("/settle", &json!({"ticket": queued["hold"]["ticket"], "end": "not_started"})).await?;
    it.expect_bill(1)
}

#[tokio::test]
async fn values_cannot_set_the_identity() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    for name in ["client", "tier", "claim:sub", "context:route", "context:tollgate.decision"] {
        let response = it.authorize("api", json!({"values": {name: "x"}})).await?;
        ensure!(response["code"] == 400 && response["field"] == "values", "{response}");
    }
    it.authorize("pages", json!({"values": {"context:pages": "7", "context:client": "x"}})).await?;
    it.expect_bill(7)
}

#[tokio::test]
async fn missing_parts_skip_no_rule() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    for (route, field) in [
        ("read", "method"),
        ("places", "ip"),
        ("free", "ip"),
        ("items", "path"),
        ("typo", "route"),
        ("", "method"),
    ] {
        let response = it.authorize(route, json!({})).await?;
        ensure!(response["code"] == 400 && response["field"] == field, "{route}: {response}");
    }
    ensure!(it.authorize("slots", json!({})).await?["reason"] == "end_not_reported");
    ensure!(it.authorize("shut", json!({})).await?["reason"] == "edge_route");
    // Express runs the handler of `/items/:id` for this path.
    ensure!(it.authorize("items", json!({"path": "/Items/7"})).await?["verdict"] == "denied");
    Ok(())
}

#[tokio::test]
async fn guesses_are_throttled_and_never_echoed() -> anyhow::Result<()> {
    let mut it = Fixture::start().await?;
    let misplaced = it.post("", &json!({"headers": it.key})).await?;
    ensure!(misplaced["code"] == 400 && !misplaced.to_string().contains(&it.key), "{misplaced}");
    let revoked =
        it.node.command_line()?.args(["keys", "revoke", &it.key[1..], "--yes"]).output()?;
    let error = String::from_utf8(revoked.stderr)?;
    ensure!(error.contains("ID") && !error.contains(&it.key[1..]), "{error}");
    let valid = std::mem::replace(&mut it.key, "guess".to_owned());
    for status in [401, 401, 401, 429] {
        let response = it.authorize("api", attempt(1)).await?;
        ensure!(response["code"] == 200 && response["response"]["status"] == status, "{response}");
    }
    it.key = valid;
    ensure!(it.authorize("api", json!({})).await?["verdict"] == "allowed");
    Ok(())
}
