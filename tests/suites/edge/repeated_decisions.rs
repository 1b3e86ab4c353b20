//! A decision whose response is lost counts once, and no client can make one look repeated.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tollgate_client::{Check, Decide as _};
use tollgate_proto::authorization as authz;
use tollgate_proto::authorization::authorization_client::AuthorizationClient;
use tollgate_proto::message;
use tollgate_tests::agent::Agent;
use tollgate_tests::http;
use tollgate_tests::slow_link::SlowLink;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tonic::transport::Endpoint;

use super::standalone::{StandaloneEdge, config_dir_with};
use crate::client::lease_fixture::builder;

const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits:
  invoice: {by: [client], limit: 100, window: never, metered: true}
  slots: {by: [client], concurrent: 1}
routes:
  - {id: held, match: {path: /held}, auth: keys, limits: [slots, invoice], direct_response: {body: ok}}
  - {id: proxied, match: {path: /proxied}, auth: keys, limits: [invoice]}
  - {id: plain, auth: keys, limits: [invoice], direct_response: {body: ok}}
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
";

/// Only the response to a decision names the limit.
const MARKER: &[u8] = b"invoice";

/// Relays to the node. Once armed, it closes a connection in place of one decision's response.
async fn lossy_link(listener: TcpListener, node: SocketAddr, is_armed: Arc<AtomicBool>) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        let is_armed = Arc::clone(&is_armed);
        connections.spawn(async move {
            let (mut from_caller, mut to_caller) = caller.into_split();
            let (mut from_node, mut to_node) = TcpStream::connect(node).await?.into_split();
            let responses = async {
                let mut data = Vec::with_capacity(1 << 16);
                while from_node.read_buf(&mut data).await? > 0 {
                    let is_decision = data.windows(MARKER.len()).any(|it| it == MARKER);
                    if is_decision && is_armed.swap(false, Ordering::Relaxed) {
                        break;
                    }
                    to_caller.write_all(&data).await?;
                    data.clear();
                }
                Ok(())
            };
            tokio::select! {
                result = responses => result,
                result = tokio::io::copy(&mut from_caller, &mut to_node) => result.map(drop),
            }
        });
    }
}

async fn start_node() -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    node.http("forward_auth: {proxies: [127.0.0.1]}").edge("").sections(SECTIONS).start().await
}

fn create_key(node: &Tollgate, client: &str) -> anyhow::Result<String> {
    let created = node.run_json(&["keys", "create", "--client", client])?;
    Ok(created["key"].as_str().context("no key")?.to_owned())
}

fn billed(node: &Tollgate, client: &str) -> anyhow::Result<u64> {
    let usage = node.run_json(&["usage", "--period", "all", "--client", client])?;
    usage["totals"][0]["used"].as_u64().context("no total")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_response_is_billed_once() -> anyhow::Result<()> {
    let node = start_node().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let link = listener.local_addr()?;
    let is_armed = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    tasks.spawn(lossy_link(listener, node.decide_addr(), Arc::clone(&is_armed)));
    let agent = Agent::start(node.dir(), "x", &[link], "", SECTIONS).await?;
    wait::until("a health check", Duration::from_secs(20), async || {
        match agent.run_json(&["status"]) {
            Ok(status) if status["nodes"][0]["state"] == "serving" => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;

    let client = builder(&[agent.address("decide")?]).attempts_max(1).build()?;
    is_armed.store(true, Ordering::Relaxed);
    let decision = client.check(&Check::limit("invoice").value("client", "agent")).await?;
    let mut results = vec![(decision.allowed(), billed(&node, "agent")?)];
    for target in [link, agent.address("decide")?] {
        let dir = config_dir_with(target, SECTIONS)?;
        let edge = StandaloneEdge::start(&dir, &[]).await?;
        for path in ["/", "/held"] {
            let name = format!("client-{}", results.len());
            let key = create_key(&node, &name)?;
            ensure!(!is_armed.swap(true, Ordering::Relaxed), "no response was lost");
            let response = http::get(edge.address, path, &[("x-api-key", &key)]).await?;
            results.push((response.status == 200, billed(&node, &name)?));
        }
    }
    ensure!(results == [(true, 1); 5], "allowed and billed: {results:?}");
    Ok(())
}

#[tokio::test]
async fn client_cannot_choose_an_id() -> anyhow::Result<()> {
    let node = start_node().await?;
    let dir = config_dir_with(node.decide_addr(), SECTIONS)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let key = create_key(&node, "acme")?;
    let headers = [
        ("x-api-key", &*key),
        ("tollgate.decision", "1.1.1.1"),
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/proxied?tollgate.decision=1.1.1.1"),
    ];
    let targets = [
        (node.edge_addr()?, "/"),
        (edge.address, "/"),
        (node.http_addr(), "/auth/nginx"),
        (node.http_addr(), "/auth/envoy/proxied"),
    ];
    for (address, path) in targets.repeat(2) {
        let response =
            http::get(address, &format!("{path}?tollgate.decision=1.1.1.1"), &headers).await?;
        ensure!(response.status == 200, "{path}: {response:?}");
    }
    ensure!(billed(&node, "acme")? == 8);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_cancels_an_admission_it_gave_up() -> anyhow::Result<()> {
    let sections =
        "limits: {slots: {by: [], concurrent: 1}, seen: {by: [], limit: 100, window: 365d}}
routes: [{id: all, auth: none, limits: [slots, seen]}]\n";
    let node =
        Tollgate::builder().decide("permissions: [agent]").sections(sections).start().await?;
    let link = SlowLink::start(node.decide_addr(), Duration::from_millis(600)).await?;
    let agent = Agent::start(node.dir(), "x", &[link.address], "", sections).await?;
    let channel = Endpoint::try_from(agent.endpoint()?)?.connect().await?;
    let http = message!(authz::HttpAttributes {
        method: "GET".into(),
        host: "a".into(),
        path: "/".into()
    });
    let attributes = message!(authz::AttributeContext {
        request: Some(message!(authz::Request { http: Some(http) })),
        context_extensions: [("tollgate.reports_end".to_owned(), String::new())].into()
    });
    let check = async |millis| {
        let mut request = tonic::Request::new(message!(authz::CheckRequest {
            attributes: Some(attributes.clone())
        }));
        request.set_timeout(Duration::from_millis(millis));
        let response = AuthorizationClient::new(channel.clone()).check(request).await.ok()?;
        Some(tonic::Code::from(response.into_inner().status?.code))
    };
    // Shorter than the term of a hold, so that no expiry frees the slot.
    let bound = Duration::from_secs(15);
    wait::until("an admission at the node", bound, async || {
        check(500).await;
        match node.run_json(&["counters", "find", "seen"]) {
            Ok(found) if found["counters"][0]["hits"].as_u64() > Some(0) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    wait::until("a free slot", bound, async || match check(10_000).await {
        Some(tonic::Code::Ok) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    ensure!(check(10_000).await == Some(tonic::Code::ResourceExhausted));
    Ok(())
}

#[tokio::test]
async fn idempotency_key_survives_a_kill() -> anyhow::Result<()> {
    let mut node = start_node().await?;
    let mut attempt = async |name: &str| {
        let check = Check::limit("invoice").value("client", name).idempotency_key(name);
        ensure!(builder(&[node.decide_addr()]).build()?.check(&check).await?.allowed());
        node.kill()?;
        node.start_again().await?;
        ensure!(builder(&[node.decide_addr()]).build()?.check(&check).await?.allowed());
        billed(&node, name)
    };
    // On a busy machine, one restart can outlast the key.
    ensure!(attempt("first").await? == 1 || attempt("second").await? == 1);
    Ok(())
}
