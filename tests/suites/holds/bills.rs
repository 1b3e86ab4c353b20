//! Fixed costs on billed limits: refunds through faults, and calls that replace the limit.

use anyhow::ensure;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

use super::{TIMEOUT, remaining, send, status, wait_remaining};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = "limits:
  bill: {limit: 100, window: never}
  pace: {rate: 1/m, burst: 1, wait: 1m}
route_defaults: {auth: none, limits: [bill]}
routes:
  - {id: queue, match: {path: /queue}, limits: [pace], direct_response: {body: ok}}
  - {id: edit, match: {path: /edit}, request_body: {remove: [/a]}, upstream: unused}
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
";

#[tokio::test]
async fn refund_survives_a_shutdown() -> anyhow::Result<()> {
    let mut node =
        Tollgate::builder().node("data_dir: data").edge("").sections(SECTIONS).start().await?;
    ensure!(http::get(node.edge_addr()?, "/queue", &[]).await?.status == 200);
    let _queued = send(node.edge_addr()?, "/queue", "").await?;
    wait_remaining(node.http_addr(), "bill", 98, TIMEOUT).await?;
    node.restart().await?;
    ensure!(remaining(node.http_addr(), "bill").await? == 99);
    Ok(())
}

async fn start_cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_with_options(ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: LIMITS,
        sections: SECTIONS,
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        ..ClusterOptions::default()
    })
    .await?;
    wait_level(&cluster, NEW).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refund_survives_an_outage() -> anyhow::Result<()> {
    let mut cluster = start_cluster().await?;
    let edge = cluster.node("a")?.edge_addr()?;
    let node = cluster.node("a")?.addresses().http;
    ensure!(http::get(edge, "/queue", &[]).await?.status == 200);
    let mut stream = TcpStream::connect(edge).await?;
    stream.write_all(b"PUT /edit HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\n").await?;
    wait_remaining(node, "bill", 98, TIMEOUT).await?;
    cluster.kill("b")?;
    cluster.kill("c")?;
    stream.write_all(b"{").await?;
    ensure!(status(&mut stream).await? == 400);
    cluster.start_all_again(&["b", "c"]).await?;
    wait_remaining(node, "bill", 99, TIMEOUT).await
}

#[tokio::test]
async fn override_keeps_the_meter_running() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").http("permissions: [inline_limits]");
    let node = node.sections(SECTIONS).start().await?;
    let limit = json!({"requests_per_unit": 2, "unit": "YEAR"});
    let descriptor = json!({"entries": [{"key": "limit", "value": "bill"}], "limit": limit});
    let body = json!({"domain": "tollgate", "descriptors": [descriptor]});
    for expected in [200, 200, 429] {
        let response = http::post(node.http_addr(), "/json", &[], body.to_string()).await?;
        ensure!(response.status == expected, "{response:?}");
    }
    ensure!(remaining(node.http_addr(), "bill").await? == 98);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_during_the_decision_is_free() -> anyhow::Result<()> {
    let mut cluster = start_cluster().await?;
    let member = cluster.node("a")?;
    let dir = config_dir_with(member.addresses().decide, SECTIONS)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    for edge in [member.edge_addr()?, standalone.address] {
        for _ in 0..20 {
            let stream = send(edge, "/edit", "").await?;
            // This takes about as long as the edge needs to ask for the decision.
            http::get(edge, "/none", &[]).await?;
            drop(stream);
        }
        ensure!(status(&mut send(edge, "/edit", "").await?).await? >= 500);
        wait_remaining(member.addresses().http, "bill", 100, TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test]
async fn unfinished_upload_is_billed() -> anyhow::Result<()> {
    let upstream = TcpListener::bind("127.0.0.1:0").await?;
    let sections = format!(
        "limits: {{bill: {{limit: 100, window: never}}, slots: {{concurrent: 1}}}}
routes: [{{id: a, auth: none, limits: [slots, {{name: bill, usage: 'header:n', reserve: 7}}], upstream: a}}]
upstreams: {{a: {{endpoints: ['{}']}}}}",
        upstream.local_addr()?
    );
    let node =
        Tollgate::builder().node("data_dir: data").edge("").sections(&sections).start().await?;
    let mut client = TcpStream::connect(node.edge_addr()?).await?;
    client
        .write_all(b"PUT / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n")
        .await?;
    let (received, _) = tokio::time::timeout(TIMEOUT, upstream.accept()).await??;
    received.peek(&mut [0]).await?;
    drop(client);
    wait_remaining(node.http_addr(), "slots", 1, TIMEOUT).await?;
    ensure!(remaining(node.http_addr(), "bill").await? == 93);
    Ok(())
}
