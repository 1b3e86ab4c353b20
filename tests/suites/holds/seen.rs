//! What operators see of slots, estimates, debt and large budgets.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::model::{Model, TOKENS};
use super::{STREAM, TIMEOUT, status};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const MONEY: u64 = 9_000_000_000_000;
const CREATE_KEY: &str = "keys create --client acme --tier pro --limit streams=2";

fn sections(model: SocketAddr) -> String {
    format!(
        "providers:
  keys: {{api_key: {{from: [{{header: x-api-key}}]}}}}
limits:
  streams: {{by: [client], concurrent: 1}}
  tokens: {{by: [client], limit: 10, window: 365d}}
  money: {{by: [client], limit: {MONEY}, window: 365d, overdraft: true}}
tiers:
  pro: {{tokens: 50}}
routes:
  - {{id: chat, auth: keys, upstream: model, limits: [streams, {{name: tokens, usage: openai_chat, reserve: 20}}, money]}}
upstreams:
  model: {{endpoints: ['{model}']}}
"
    )
}

/// An operator at one node.
struct Operator<'a> {
    run_json: &'a dyn Fn(&[&str]) -> anyhow::Result<Value>,
    admin: SocketAddr,
    http: SocketAddr,
}

impl Operator<'_> {
    fn run(&self, line: &str) -> anyhow::Result<Value> {
        (self.run_json)(&Vec::from_iter(line.split(' ')))
    }

    /// Waits for a row of the command's `list` with these fields, and returns it.
    async fn sees(&self, line: &str, list: &str, fields: Value) -> anyhow::Result<Value> {
        let expected = fields.as_object().context("no fields")?;
        wait::until(&format!("{fields} from `{line}`"), TIMEOUT, async || {
            let output = self.run(line);
            let mut rows = output.iter().filter_map(|it| it[list].as_array()).flatten();
            match rows.find(|row| expected.iter().all(|(name, value)| row[name] == *value)) {
                Some(row) => Probe::Ready(row.clone()),
                None => Probe::NotYet(format!("{output:?}")),
            }
        })
        .await
    }

    async fn sees_usage(&self, fields: Value) -> anyhow::Result<()> {
        for line in ["usage", "usage --client acme"] {
            self.sees(line, "limits", fields.clone()).await?;
        }
        Ok(())
    }

    async fn sees_gauges(&self, requests: u64) -> anyhow::Result<()> {
        for (name, limit, each) in [("slots_in_flight", "streams", 1), ("held_hits", "tokens", 20)]
        {
            let labels = format!(r#"domain="tollgate",limit="tollgate.limit_{limit}.client""#);
            let line = format!("tollgate_{name}{{{labels}}} {}", requests * each);
            http::wait_metric(self.admin, &line, TIMEOUT).await?;
        }
        Ok(())
    }

    async fn follows_requests(&self, model: &Model, edge: SocketAddr) -> anyhow::Result<()> {
        let created = self.run(CREATE_KEY)?;
        ensure!(created["issued"]["limits"]["streams"] == "2");
        let key = created["key"].as_str().context("no key")?;
        let _released = open(edge, key).await?;
        self.releases_request().await?;

        let _running = [open(edge, key).await?, open(edge, key).await?];
        self.sees_gauges(2).await?;
        for mut fields in [
            json!({"limit": "streams", "number": 2, "hits": 0, "held": 2, "concurrent": true}),
            json!({"limit": "tokens", "number": 50, "hits": 0, "held": 40, "debt": null}),
        ] {
            self.sees_usage(fields.clone()).await?;
            fields["over_by_holds"] = true.into();
            self.sees(
                &format!("explain --method POST --url http://a/ -H x-api-key:{key}"),
                "counters",
                fields,
            )
            .await?;
        }
        let slots = json!({"held": 2, "requests": 2, "reset_after_seconds": null});
        for line in ["counters top", "counters find --over"] {
            self.sees(line, "counters", slots.clone()).await?;
        }
        self.sees_usage(json!({"number": u32::MAX, "number_64": MONEY, "remaining_64": MONEY - 3}))
            .await?;

        model.finish();
        // The released request is charged too.
        let settled = json!({"hits": 3 * TOKENS, "held": 0, "debt": 3 * TOKENS - 50});
        self.sees_usage(settled.clone()).await?;
        self.sees("counters find tokens", "counters", settled).await?;
        self.sees_gauges(0).await
    }

    /// Only the admin API ends a request by its listed ID.
    async fn releases_request(&self) -> anyhow::Result<()> {
        self.sees_gauges(1).await?;
        let fields = json!({"held": 1, "reservations": null});
        self.sees("counters find streams", "counters", fields).await?;
        let error = self.run("counters reset streams client=acme --yes").err().context("reset")?;
        ensure!(error.to_string().contains("reservations release"), "{error}");
        let row = self.sees("reservations list", "reservations", json!({"request": true})).await?;
        let id = row["id"].as_str().context("no ID")?;
        let body = json!({"reservation": id}).to_string();
        ensure!(!http::post(self.http, "/v1/cancel", &[], body).await?.status.is_success());
        ensure!(self.run(&format!("reservations release {id} --yes"))?["released"][0]["id"] == id);
        self.sees_gauges(0).await
    }
}

/// Opens a stream that lasts until the model finishes.
async fn open(edge: SocketAddr, key: &str) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(edge).await?;
    let head = format!("PUT / HTTP/1.1\r\nhost: a\r\nx-api-key: {key}\r\nx-do: wait\r\n");
    let request = format!("{head}content-length: {}\r\n\r\n{STREAM}", STREAM.len());
    stream.write_all(request.as_bytes()).await?;
    ensure!(status(&mut stream).await? == 200);
    Ok(stream)
}

#[tokio::test]
async fn node_shows_holds_and_debt() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let node = Tollgate::builder().sections(&sections(model.address)).edge("").start().await?;
    let operator = Operator {
        run_json: &|line| node.run_json(line),
        admin: node.admin_addr(),
        http: node.http_addr(),
    };
    operator.follows_requests(&model, node.edge_addr()?).await?;
    let fields = json!({"algorithm": "concurrent", "window_seconds": null, "unit": null});
    operator.sees("limits list", "limits", fields).await?;
    ensure!(operator.run("keys create --client acme --limit tokens=5").is_err());
    let table = String::from_utf8(node.command_line()?.arg("usage").output()?.stdout)?;
    ensure!(table.contains(&MONEY.to_string()), "{table}");
    Ok(())
}

#[tokio::test]
async fn cluster_shows_holds_and_debt() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let sections = sections(model.address);
    let cluster = Cluster::start(LIMITS, &sections).await?;
    wait_level(&cluster, NEW).await?;
    let node = &cluster.nodes()[0];
    let dir = config_dir_with(node.addresses().decide, &sections)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let (admin, http) = (node.addresses().admin, node.addresses().http);
    let operator = Operator { run_json: &|line| node.run_json(line), admin, http };
    operator.follows_requests(&model, edge.address).await
}
