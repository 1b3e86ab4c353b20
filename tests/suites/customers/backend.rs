//! A billing backend can repeat any call, and its role reaches only customers.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tollgate_proto::v1::admin_client::AdminClient;
use tollgate_proto::v1::{CreateApiKeyRequest, ListCountersRequest};
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::http::{get, post, send};
use tollgate_tests::tollgate::Tollgate;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

use super::{items, words};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::yaml;

const SECTIONS: &str = "providers: {keys: {api_key: {}}}
tiers: {pro: {}}
routes: [{id: api, auth: keys, direct_response: {body: ok}}]
";

const CREATE_TOKEN: &str = "admin token create --name shop --role billing";

struct Backend {
    admin: SocketAddr,
    bearer: String,
}

impl Backend {
    fn new(admin: SocketAddr, created: &Value) -> anyhow::Result<Self> {
        Ok(Self { admin, bearer: format!("Bearer {}", text(&created["token"])?) })
    }

    fn of(node: &Tollgate) -> anyhow::Result<Self> {
        Self::new(node.admin_addr(), &node.run_json(&words(CREATE_TOKEN))?)
    }

    async fn call(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
        let headers = [("authorization", &*self.bearer)];
        let response =
            send(self.admin, method.parse()?, path, &headers, body.to_string().into()).await?;
        Ok(serde_json::from_str(&response.text())?)
    }
}

fn text(value: &Value) -> anyhow::Result<&str> {
    value.as_str().with_context(|| format!("{value} is no string"))
}

async fn start() -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).edge("");
    node.http("anonymous: false").admin("tokens_file: tokens.json").start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_repeats_on_members_apply_once() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    wait_level(&cluster, NEW).await?;
    let token = cluster.run_json("a", &words(CREATE_TOKEN))?;
    let mut backends = Vec::new();
    for name in NAMES {
        // A report waits until its member has the token.
        cluster.run_json(name, &words("admin token list"))?;
        backends.push(Backend::new(cluster.node(name)?.addresses().admin, &token)?);
    }
    let race = async |method: &str, path: &str, body: Value| {
        try_join_all(backends.iter().cycle().take(9).map(|it| it.call(method, path, &body))).await
    };
    let upserts = race("PUT", "/v1/clients/acme", json!({"tier": "pro"})).await?;
    ensure!(upserts.iter().filter(|it| it["before"].is_null()).count() == 1, "{upserts:?}");
    let created =
        race("POST", "/v1/keys", json!({"client": "acme", "idempotency_key": "1"})).await?;
    let path = format!("/v1/keys/{}/rotate", text(&created[0]["issued"]["id"])?);
    let rotated = race("POST", &path, json!({"idempotency_key": "2"})).await?;
    let replaced =
        race("POST", &path, json!({"idempotency_key": "3", "overlap_seconds": 0})).await?;
    for all in [created, rotated, replaced] {
        ensure!(
            all.iter().all(|it| it["key"].is_string() && it["key"] == all[0]["key"]),
            "{all:?}"
        );
        ensure!(all.iter().filter(|it| it["repeated"] == true).count() == 8, "{all:?}");
    }
    ensure!(items(&cluster.run_json("b", &words("keys list"))?, "keys")?.len() == 1);
    Ok(())
}

#[tokio::test]
async fn repeat_returns_secret_only_to_its_caller() -> anyhow::Result<()> {
    let mut node = start().await?;
    let mut backend = Backend::of(&node)?;
    let body = json!({"client": "acme", "idempotency_key": "order-1"});
    let first = backend.call("POST", "/v1/keys", &body).await?;
    let key = text(&first["key"])?;
    node.kill()?;
    node.start_again().await?;
    backend.admin = node.admin_addr();
    let headers = [("authorization", &*backend.bearer), ("idempotency-key", "\"order-1\"")];
    let again = post(backend.admin, "/v1/keys", &headers, r#"{"client": "acme"}"#).await?;
    ensure!(again.text().contains(key), "{again:?}");
    ensure!(get(node.edge_addr()?, "/", &[("x-api-key", key)]).await?.status == 200);

    let channel = Endpoint::from_shared(format!("http://{}", backend.admin))?.connect().await?;
    let bearer = backend.bearer.parse::<tonic::metadata::AsciiMetadataValue>()?;
    let mut grpc = AdminClient::with_interceptor(channel, |mut call: Request<()>| {
        call.metadata_mut().insert("authorization", bearer.clone());
        Ok(call)
    });
    let message = CreateApiKeyRequest {
        client: "acme".into(),
        idempotency_key: "order-1".into(),
        ..Default::default()
    };
    ensure!(grpc.create_api_key(message).await?.get_ref().key == key);
    let counters = grpc.list_counters(ListCountersRequest::default()).await;
    ensure!(counters.is_err_and(|it| it.code() == Code::PermissionDenied));

    let other = json!({"client": "bolt", "idempotency_key": "order-1"});
    ensure!(backend.call("POST", "/v1/keys", &other).await?["error"] == "idempotency_conflict");
    ensure!(
        Backend::of(&node)?.call("POST", "/v1/keys", &body).await?["error"] == "already_issued"
    );
    node.run_json(&["keys", "delete", text(&first["issued"]["id"])?, "--yes"])?;
    ensure!(backend.call("POST", "/v1/keys", &body).await?["error"] == "already_issued");
    Ok(())
}

#[tokio::test]
async fn socket_needs_a_long_idempotency_key() -> anyhow::Result<()> {
    let node = start().await?;
    let create =
        |key| node.run_json(&["keys", "create", "--client", "a", "--idempotency-key", key]);
    ensure!(create("order-1").is_err());
    let random = "6f1c2a9e-53b7-4d08-9c41-e27a80d5b3f6";
    ensure!(text(&create(random)?["key"])? == text(&create(random)?["key"])?);
    Ok(())
}

#[tokio::test]
async fn upsert_keeps_absent_fields() -> anyhow::Result<()> {
    let node = start().await?;
    node.run_json(&words("clients set acme --create --tier pro --billing-day 15"))?;
    let backend = Backend::of(&node)?;
    let after =
        backend.call("PUT", "/v1/clients/acme", &json!({"tier": null})).await?["after"].take();
    ensure!(after["tier"].is_null() && after["billing_day"] == 15, "{after}");
    ensure!(after["providers"] == json!(["keys"]), "{after}");
    ensure!(backend.call("PUT", "/v1/clients/ip:1", &json!({})).await?["error"] == "bad_request");
    Ok(())
}

#[tokio::test]
async fn billing_role_hands_out_only_grants() -> anyhow::Result<()> {
    let sections = "providers:
  keys: {api_key: {}}
  corp: {certificate: {trust: [a.example], client: full, client_prefix: 'corp:'}}
authorization: {api_keys: {billing_grants: {scopes: [read], users: ['shop:*']}}}
";
    let node = Tollgate::builder().sections(sections).start().await?;
    let backend = Backend::of(&node)?;
    let create = |line| anyhow::Ok(text(&node.run_json(&words(line))?["issued"]["id"])?.to_owned());
    let staff = format!("/v1/keys/{}", create("keys create --client staff --role admin")?);
    let plain = format!("/v1/keys/{}", create("keys create --client acme")?);
    node.run_json(&words("clients create office --provider corp"))?;
    let to_keys = json!({"providers": ["keys"]});
    for (method, path, body, is_allowed) in [
        ("POST", "/v1/keys", json!({"client": "a", "scopes": ["read"], "user": "shop:1"}), true),
        ("POST", "/v1/keys", json!({"client": "a", "roles": ["admin"]}), false),
        ("POST", "/v1/keys", json!({"client": "a", "scopes": ["read", "write"]}), false),
        ("POST", "/v1/keys", json!({"client": "a", "user": "root"}), false),
        ("POST", "/v1/keys", json!({"client": "corp:a.example"}), false),
        ("POST", "/v1/keys", json!({"client": "user:root"}), false),
        ("PATCH", &plain, json!({"roles": ["admin"]}), false),
        ("POST", &format!("{plain}/rotate"), json!({}), true),
        ("POST", &format!("{staff}/rotate"), json!({}), false),
        ("PATCH", &staff, json!({"roles": []}), false),
        ("PATCH", &staff, json!({"status": "suspended"}), true),
        ("PATCH", &staff, json!({"status": "active"}), false),
        ("PUT", "/v1/clients/corp:a.example", to_keys.clone(), false),
        ("PATCH", "/v1/clients/office", to_keys, false),
        ("PATCH", "/v1/clients/office", json!({"billing_day": 2}), true),
        ("DELETE", "/v1/clients/office", json!({}), false),
    ] {
        let response = backend.call(method, path, &body).await?;
        let expected = if is_allowed { Value::Null } else { json!("permission_denied") };
        ensure!(response["error"] == expected, "{method} {path} {body}: {response}");
    }
    Ok(())
}

#[tokio::test]
async fn billing_role_reaches_only_customers() -> anyhow::Result<()> {
    let allowed = words(
        "/v1/clients /v1/clients/{name} /v1/credits /v1/keys /v1/keys/{id} /v1/keys/{id}/rotate \
         /v1/usage /v1/usage/balances /v1/usage/history /v1/usage/plans /v1/whoami",
    );
    let node = start().await?;
    let backend = Backend::of(&node)?;
    let document = yaml::document(&node.admin_get("/openapi.yaml").await?.text())?;
    let paths = document["paths"].as_object().context("no paths")?;
    for (path, operations) in paths.iter().filter(|(path, _)| path.starts_with("/v1/")) {
        for (method, operation) in operations.as_object().context("no operations")? {
            let admin =
                if operation["tags"][0] == "admin" { node.admin_addr() } else { node.http_addr() };
            let backend = Backend { admin, bearer: backend.bearer.clone() };
            let response = backend
                .call(&method.to_uppercase(), &path.replace(['{', '}'], ""), &json!({}))
                .await?;
            let is_denied = response["error"] == "permission_denied";
            ensure!(is_denied != allowed.contains(&&**path), "{method} {path}: {response}");
        }
    }
    ensure!(node.run_json(&words("dashboard --role billing")).is_err());
    // Earlier versions refuse to start if the main file has an unknown role or permission.
    node.run_json(&words("admin token create --name other --role viewer"))?;
    node.run_json(&words("admin token create --name app --role caller --permission authorize"))?;
    let read =
        |suffix: &str| std::fs::read_to_string(node.dir().join(format!("tokens.json{suffix}")));
    for word in ["billing", "authorize"] {
        ensure!(!read("")?.contains(word) && read(&format!(".{word}"))?.contains(word), "{word}");
    }
    Ok(())
}
