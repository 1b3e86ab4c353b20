//! Certificates by ACME, against Pebble.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, ensure};
use memchr::memmem;
use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_tests::certificates::connect_trusting;
use tollgate_tests::cluster::{Cluster, ClusterOptions, SECRET};
use tollgate_tests::pebble::{EXTERNAL_KEY, Pebble};
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, startup, tool};

use super::standalone::StandaloneEdge;

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

const HOSTS: [&str; 2] = ["api.example.test", "www.example.test"];
const NINETY_DAYS: u64 = 90 * 86_400;
const ROUTES: &str = "routes: [{id: all, auth: none, direct_response: {status: 200, body: hello}}]";
const PLAIN: &str = "additional_addresses: [{address: '127.0.0.1:0', redirect_to_https: true}]";

/// How every P-256 key in PKCS #8 continues after its length.
const PRIVATE_KEY: &[u8] = b"\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01";

async fn pebble(test: &str, lifetime: u64, settings: Value) -> anyhow::Result<Option<Pebble>> {
    match tool::or_skip(&format!("edge::acme::{test}"), "TOLLGATE_PEBBLE") {
        Some(programs) => Pebble::start(&programs, lifetime, settings).await.map(Some),
        None => Ok(None),
    }
}

fn tls(pebble: &Pebble, hosts: &[&str], more: &str) -> String {
    format!("tls: {{acme: {{hosts: {hosts:?}, {}{more}}}}}", pebble.settings())
}

/// A process's edge addresses, in the order of its file.
fn edge_addresses(process: &Process) -> Vec<SocketAddr> {
    let mut listening = startup::events(process, "listening");
    listening.retain(|event| event["listener"].as_str().is_some_and(|it| it.starts_with("edge")));
    listening.iter().filter_map(|event| event["address"].as_str()?.parse().ok()).collect()
}

/// Sends a request on a new connection, and returns the certificate, which is valid for `host`.
async fn certificate(root: &str, edge: SocketAddr, host: &str) -> anyhow::Result<Vec<u8>> {
    let stream = connect_trusting(root, edge, host).await?;
    let chain = stream.get_ref().1.peer_certificates();
    let leaf = chain.and_then(<[_]>::first).context("no certificate")?.to_vec();
    let headers = [("host", host)];
    let response = http::send_over(stream, edge, Method::GET, "/", &headers, "".into()).await?;
    ensure!(response.status == 200 && response.text() == "hello", "{response:?}");
    Ok(leaf)
}

/// Waits until the edge has a certificate for `host` other than `old`.
async fn wait_certificate(
    pebble: &Pebble,
    edge: SocketAddr,
    host: &str,
    old: &[u8],
) -> anyhow::Result<Vec<u8>> {
    let root = pebble.root().await?;
    wait::until("a certificate", TIMEOUT, async || match certificate(&root, edge, host).await {
        Ok(leaf) if leaf != old => Probe::Ready(leaf),
        other => Probe::NotYet(format!("{:?} after {:?}", other.err(), pebble.counts())),
    })
    .await
}

/// Three nodes and two standalone edges, which alone get the CA's requests.
struct Fleet {
    cluster: Cluster,
    edges: Vec<(StandaloneEdge, TempDir)>,
}

impl Fleet {
    async fn start(pebble: &Pebble, more: &str) -> anyhow::Result<Self> {
        let edge = |more: &str, keys: &str| {
            format!(
                "  edge: {{address: '127.0.0.1:0', {PLAIN}, {}{keys}}}\n",
                tls(pebble, &HOSTS, more)
            )
        };
        let listeners = edge(more, "");
        let cluster = Cluster::start_with_options(ClusterOptions {
            keys: "  data_dir: data\n",
            limits: "domain: none\n",
            sections: ROUTES,
            listeners: &listeners,
            ..ClusterOptions::default()
        });
        let (cluster, mut edges) = (cluster.await?, Vec::new());
        let nodes: Vec<_> =
            cluster.nodes().iter().map(|it| it.addresses().decide.to_string()).collect();
        let edge = edge(
            ", sealing_keys: ['${file:secret}']",
            ", decision_service: nodes, decision_token: '${file:token}'",
        );
        let create = "admin token create --name edges --role caller --permission edge";
        let token = cluster.nodes()[0].run_json(&create.split(' ').collect::<Vec<_>>())?;
        let config = format!(
            "listeners:\n  admin: {{address: '127.0.0.1:0'}}\n{edge}telemetry: {{log_format: json}}
upstreams: {{nodes: {{endpoints: {nodes:?}, protocol: http2}}}}\nnode: {{data_dir: .}}\n{ROUTES}"
        );
        for _ in 0..2 {
            let dir = tempfile::tempdir()?;
            fs::write(dir.path().join("secret"), SECRET)?;
            fs::write(dir.path().join("token"), token["token"].as_str().context("no token")?)?;
            fs::write(dir.path().join("edge.yaml"), &config)?;
            let edge = StandaloneEdge::start(&dir, &[]).await?;
            let warnings = startup::events(&edge.process, "config_warning");
            ensure!(!format!("{warnings:?}").contains("acme"), "{warnings:?}");
            edges.push((edge, dir));
        }
        let port =
            |at: usize| edges.iter().map(|(it, _)| edge_addresses(&it.process)[at]).collect();
        pebble.validate_at(port(1), port(0));
        Ok(Self { cluster, edges })
    }

    /// The HTTPS addresses of all five.
    fn addresses(&self) -> Vec<SocketAddr> {
        let nodes = self.cluster.nodes().iter().map(|node| node.process());
        let all = nodes.chain(self.edges.iter().map(|(edge, _)| &edge.process));
        all.map(|process| edge_addresses(process)[0]).collect()
    }

    /// Waits until all five serve one certificate for both hosts, other than `old`.
    async fn wait_certificate(&self, pebble: &Pebble, old: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut served = Vec::new();
        for (edge, host) in self.addresses().into_iter().zip(HOSTS.iter().cycle()) {
            served.push(wait_certificate(pebble, edge, host, old).await?);
        }
        served.dedup();
        ensure!(served.len() == 1, "{} certificates are served", served.len());
        Ok(served.remove(0))
    }
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn one_order_serves_nodes_and_edges() -> anyhow::Result<()> {
    let started = pebble("one_order_serves_nodes_and_edges", NINETY_DAYS, json!({}));
    let Some(pebble) = started.await? else { return Ok(()) };
    let mut fleet = Fleet::start(&pebble, ", challenges: [tls-alpn-01]").await?;
    let first = fleet.wait_certificate(&pebble, &[]).await?;
    let names: Vec<_> = fleet.cluster.nodes().iter().map(|node| node.name()).collect();
    names.iter().try_for_each(|name| fleet.cluster.kill(name))?;
    // An edge that restarts now has its own copy.
    let (edge, dir) = fleet.edges.remove(1);
    drop(edge);
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    connect_trusting(&pebble.root().await?, edge_addresses(&edge.process)[0], HOSTS[0]).await?;
    ensure!(has_file_with(dir.path(), &first) && !has_file_with(dir.path(), PRIVATE_KEY));
    fleet.edges.push((edge, dir));
    fleet.cluster.start_all_again(&names).await?;
    assert_eq!(fleet.wait_certificate(&pebble, &[]).await?, first);
    assert_eq!(pebble.counts(), [1, 1]);
    // A successor that cannot unseal the key leaves the edge running.
    let (edge, dir) = &fleet.edges[0];
    let config = fs::read_to_string(dir.path().join("edge.yaml"))?;
    let wrong = config.replace("file:secret", "file:token");
    let wrong = wrong.replacen(
        "{address: '127.0.0.1:0', add",
        &format!("{{address: '{}', add", edge.address),
        1,
    );
    fs::write(dir.path().join("edge.yaml"), wrong)?;
    let refusal = StandaloneEdge::start(dir, &["--take-over"]).await.err();
    ensure!(format!("{refusal:?}").contains("cannot take over without"), "{refusal:?}");
    assert_eq!(certificate(&pebble.root().await?, edge.address, HOSTS[0]).await?, first);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn certificate_outlasts_the_cluster_secret() -> anyhow::Result<()> {
    let started = pebble("certificate_outlasts_the_cluster_secret", NINETY_DAYS, json!({}));
    let Some(pebble) = started.await? else { return Ok(()) };
    let mut fleet = Fleet::start(&pebble, "").await?;
    let first = fleet.wait_certificate(&pebble, &[]).await?;
    fleet.edges.clear();
    fs::write(fleet.cluster.dir().join("next"), "the next secret of these nodes")?;
    let names: Vec<_> = fleet.cluster.nodes().iter().map(|node| node.name()).collect();
    let mut before = "\"${file:cluster.secret}\"";
    for secret in ["['${file:next}', '${file:cluster.secret}']", "'${file:next}'"] {
        for name in &names {
            fleet.cluster.stop(name).await?;
            fleet.cluster.edit_config(name, before, secret)?;
        }
        fleet.cluster.start_all_again(&names).await?;
        wait::until("keys under the new secret", TIMEOUT, async || {
            let nodes = fleet.cluster.nodes().iter();
            let mut events = nodes.flat_map(|it| startup::events(it.process(), "acme_resealed"));
            match !secret.starts_with('[') || events.next().is_some() {
                true => Probe::Ready(()),
                false => Probe::NotYet("no event".to_owned()),
            }
        })
        .await?;
        assert_eq!(fleet.wait_certificate(&pebble, &[]).await?, first);
        before = secret;
    }
    assert_eq!(pebble.counts(), [1, 1]);
    Ok(())
}

/// Each time, the CA has done the work and the leader has not seen the response.
#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn killed_leaders_get_one_certificate() -> anyhow::Result<()> {
    let started = pebble("killed_leaders_get_one_certificate", NINETY_DAYS, json!({}));
    let Some(pebble) = started.await? else { return Ok(()) };
    let steps = [
        "/sign-me-up",
        "/order-plz",
        "/authZ/",
        "/chalZ/",
        "/chalZ/",
        "/my-order/",
        "/finalize-order/",
        "/certZ/",
    ];
    pebble.withhold(&steps);
    let mut fleet = Fleet::start(&pebble, "").await?;
    for (done, step) in steps.iter().enumerate() {
        let reached = wait::until(step, TIMEOUT, async || match pebble.traps() {
            left if left < steps.len() - done => Probe::Ready(()),
            _ => Probe::NotYet(format!("{:?}", pebble.counts())),
        });
        reached.await?;
        let leader = fleet.cluster.leader(0, "").await?;
        let leader = fleet.cluster.node(&leader)?.name();
        fleet.cluster.kill(leader)?;
        fleet.cluster.start_again(leader).await?;
    }
    fleet.wait_certificate(&pebble, &[]).await?;
    // Nobody has learned the first order's URL.
    assert_eq!(pebble.counts(), [2, 1]);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn renewal_fails_no_request() -> anyhow::Result<()> {
    let Some(pebble) = pebble("renewal_fails_no_request", 60, json!({})).await? else {
        return Ok(());
    };
    let advise = |year: u32| {
        let [start, end] = [1, 2].map(|day| format!("{year}-01-0{day}T00:00:00Z"));
        let reasons = format!("https://ca.test/{year}");
        pebble.advise(
            json!({"suggestedWindow": {"start": start, "end": end}, "explanationURL": reasons}),
        );
    };
    advise(2100);
    let fleet = Fleet::start(&pebble, "").await?;
    let first = wait_certificate(&pebble, fleet.addresses()[0], HOSTS[0], &[]).await?;
    let (root, edges) = (pebble.root().await?, fleet.addresses());
    for edge in &edges {
        wait_certificate(&pebble, *edge, HOSTS[0], &[]).await?;
    }
    let (is_done, responses) = (AtomicBool::new(false), AtomicUsize::new(0));
    let client = async |host| {
        for edge in edges.iter().cycle().take_while(|_| !is_done.load(SeqCst)) {
            certificate(&root, *edge, host).await?;
            responses.fetch_add(1, SeqCst);
        }
        anyhow::Ok(())
    };
    let renewal = async {
        advise(2020);
        for edge in &edges {
            wait_certificate(&pebble, *edge, HOSTS[1], &first).await?;
        }
        is_done.store(true, SeqCst);
        Ok(())
    };
    tokio::try_join!(client(HOSTS[0]), client(HOSTS[1]), renewal)?;
    let orders = pebble.requests("/order-plz");
    ensure!(orders.iter().any(|order| order["replaces"].is_string()), "{orders:?}");
    ensure!(responses.into_inner() >= edges.len());
    let nodes = fleet.cluster.nodes().iter();
    let mut advice = nodes.flat_map(|node| startup::events(node.process(), "acme_advised"));
    ensure!(advice.any(|event| event["explanation"] == "https://ca.test/2020"));
    Ok(())
}

/// A single node that has only an HTTPS address.
pub(crate) async fn node(pebble: &Pebble, hosts: &[&str], more: &str) -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().node("data_dir: data").file("hmac", EXTERNAL_KEY);
    let node = node.edge(&tls(pebble, hosts, more)).sections(ROUTES).start().await?;
    pebble.validate_at(Vec::new(), vec![node.edge_addr()?]);
    Ok(node)
}

/// Waits until `status` shows an error.
async fn wait_failure(node: &Tollgate) -> anyhow::Result<Value> {
    wait::until("an error", TIMEOUT, async || {
        let status = node.run_json(&["status"]).unwrap_or_default();
        let listeners = status["listeners"].as_array().into_iter().flatten();
        let found = listeners.map(|it| &it["tls"]["acme"]).find(|it| it["error"].is_string());
        found.cloned().map_or_else(|| Probe::NotYet(status.to_string()), Probe::Ready)
    })
    .await
}

fn has_file_with(dir: &Path, bytes: &[u8]) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| match fs::read(entry.path()) {
        Ok(content) => memmem::find(&content, bytes).is_some(),
        Err(_) => has_file_with(&entry.path(), bytes),
    })
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn a_node_stores_its_keys_sealed() -> anyhow::Result<()> {
    let settings = json!({"externalAccountBindingRequired": true});
    let started = pebble("a_node_stores_its_keys_sealed", NINETY_DAYS, settings);
    let Some(pebble) = started.await? else { return Ok(()) };
    let binding = ", external_account: {key_id: kid-1, secret: '${file:hmac}'}";
    let mut node = node(&pebble, &HOSTS[..1], binding).await?;
    let first = wait_certificate(&pebble, node.edge_addr()?, HOSTS[0], &[]).await?;
    let data = node.dir().join("data");
    ensure!(has_file_with(&data, &first) && !has_file_with(&data, PRIVATE_KEY));
    node.kill()?;
    node.start_again().await?;
    // No request may find the restarted node without its certificate.
    assert_eq!(certificate(&pebble.root().await?, node.edge_addr()?, HOSTS[0]).await?, first);
    assert_eq!(pebble.counts(), [1, 1]);
    pebble.validate_at(Vec::new(), vec![node.edge_addr()?]);
    let config = fs::read_to_string(node.config_file())?;
    node.replace_config(&config.replace(&format!("{:?}", &HOSTS[..1]), &format!("{HOSTS:?}")))?;
    wait_certificate(&pebble, node.edge_addr()?, HOSTS[1], &first).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn a_failing_host_spares_the_others() -> anyhow::Result<()> {
    let started = pebble("a_failing_host_spares_the_others", NINETY_DAYS, json!({}));
    let Some(pebble) = started.await? else { return Ok(()) };
    pebble.misdirect(HOSTS[1]).await?;
    let node = node(&pebble, &HOSTS, "").await?;
    wait_certificate(&pebble, node.edge_addr()?, HOSTS[0], &[]).await?;
    let acme = wait_failure(&node).await?;
    assert_eq!(acme["missing_hosts"], json!([HOSTS[1]]));
    ensure!(acme["error"].to_string().contains(HOSTS[1]), "{acme}");
    http::wait_metric(node.admin_addr(), "tollgate_acme_hosts_missing 1", TIMEOUT).await?;
    assert_eq!(pebble.counts()[1], 1);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn retry_after_outlasts_a_restart() -> anyhow::Result<()> {
    let started = pebble("retry_after_outlasts_a_restart", NINETY_DAYS, json!({}));
    let Some(pebble) = started.await? else { return Ok(()) };
    pebble.rate_limit(86_400);
    let mut node = node(&pebble, &HOSTS, "").await?;
    let before = wait_failure(&node).await?;
    ensure!(before["error"].to_string().contains("too many certificates"), "{before}");
    assert_eq!(node.wait_events("acme_failed", 1).await?[0]["retry_in_seconds"], 86_400);
    node.restart().await?;
    assert_eq!(wait_failure(&node).await?, before);
    assert_eq!(pebble.requests("/order-plz").len(), 1);
    assert_eq!(node.run_json(&["acme", "retry"])?["last_error"], before["error"]);
    node.wait_events("acme_failed", 1).await?;
    assert_eq!(pebble.requests("/order-plz").len(), 2);
    Ok(())
}
