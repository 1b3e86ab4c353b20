//! Each request is routed and authorized by one configuration: at a node's edge during reloads, and
//! at a standalone edge that reloads before or after the nodes.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ::http::{HeaderMap, HeaderName, HeaderValue};
use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tollgate_tests::printed::has_values;
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, startup};

use crate::edge::standalone::StandaloneEdge;

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Clients that send continuously during reloads.
const CLIENTS: usize = 4;

/// Answers that they must have had before the next change.
const RESPONSES: usize = 200;

/// The response header that names the upstream.
const UPSTREAM: &str = "x-upstream";

/// Two upstreams, and two limits that reveal which rule was applied.
struct Upstreams([Upstream; 2]);

const VERSIONS: [&str; 2] = ["old", "new"];

impl Upstreams {
    async fn start() -> anyhow::Result<Self> {
        let upstreams = [Upstream::start().await?, Upstream::start().await?];
        for (upstream, version) in upstreams.iter().zip(VERSIONS) {
            let name = HeaderName::from_static(UPSTREAM);
            upstream.set_headers(HeaderMap::from_iter([(name, HeaderValue::from_static(version))]));
        }
        Ok(Self(upstreams))
    }

    /// Sections whose one route is the old one.
    fn sections(&self) -> String {
        let [old, new] = self.0.each_ref().map(Upstream::address);
        format!(
            "limits:
  old: {{by: [], limit: 1000000, window: 365d}}
  new: {{by: [], limit: 1000000, window: 365d}}
routes:
  - {}
upstreams:
  old: {{endpoints: [\"{old}\"]}}
  new: {{endpoints: [\"{new}\"]}}
",
            route("old")
        )
    }
}

fn route(version: &str) -> String {
    format!(
        "{{id: r, match: {{path: /r}}, auth: none, limits: [{version}], upstream: {{service: {version}}}}}"
    )
}

/// Puts this version of the route into a file, as editors do, and waits until it is active.
async fn change(file: &Path, process: &Process, version: &str) -> anyhow::Result<()> {
    let text = fs::read_to_string(file)?;
    let other = VERSIONS.into_iter().find(|other| *other != version).context("no other")?;
    let changed = text.replace(&route(other), &route(version));
    ensure!(changed != text, "{text}");
    let loads = startup::events(process, "config_loaded").len();
    let beside = file.with_extension("next");
    fs::write(&beside, changed)?;
    fs::rename(&beside, file)?;
    wait::until("another configuration", TIMEOUT, async || {
        match startup::events(process, "config_loaded").len() > loads {
            true => Probe::Ready(()),
            false => Probe::NotYet(process.log_tail()),
        }
    })
    .await
}

/// Whose upstream answers, and whose limits are charged.
async fn served_by(edge: SocketAddr) -> anyhow::Result<(String, String)> {
    let response = http::get(edge, "/r", &[]).await?;
    ensure!(response.status == 200, "{response:?}");
    let upstream = response.header(UPSTREAM).with_context(|| format!("{response:?}"))?.to_owned();
    let policy = response.header("ratelimit-policy").with_context(|| format!("{response:?}"))?;
    let limit = policy.split('"').nth(1).with_context(|| policy.to_owned())?;
    Ok((upstream, limit.to_owned()))
}

async fn expect(edge: SocketAddr, upstream: &str, limit: &str) -> anyhow::Result<()> {
    let response = served_by(edge).await?;
    ensure!(response == (upstream.to_owned(), limit.to_owned()), "{response:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reloads_never_mix_two_configurations() -> anyhow::Result<()> {
    let upstreams = Upstreams::start().await?;
    let mut node = Tollgate::builder().edge("").sections(&upstreams.sections()).start().await?;
    let (edge, file) = (node.edge_addr()?, node.config_file());
    let (answered, is_over) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let (answered, is_over) = (Arc::clone(&answered), Arc::clone(&is_over));
        clients.spawn(async move {
            while !is_over.load(Ordering::SeqCst) {
                let (upstream, limit) = served_by(edge).await?;
                ensure!(upstream == limit, "upstream {upstream}, rule {limit}");
                answered.fetch_add(1, Ordering::SeqCst);
            }
            anyhow::Ok(())
        });
    }
    for version in ["new", "old", "new", "old", "new"] {
        change(&file, node.process(), version).await?;
        expect(edge, version, version).await?;
        let target = answered.load(Ordering::SeqCst) + RESPONSES;
        while answered.load(Ordering::SeqCst) < target {
            if let Some(ended) = clients.try_join_next() {
                ended??;
            }
            tokio::task::yield_now().await;
        }
    }
    is_over.store(true, Ordering::SeqCst);
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    Ok(())
}

/// A node, and a standalone edge that calls it; `more` are keys of the node's `authorization`.
async fn start_standalone(
    upstreams: &Upstreams,
    more: &str,
) -> anyhow::Result<(Tollgate, StandaloneEdge, TempDir)> {
    let sections = upstreams.sections();
    let more = format!("{sections}authorization: {{{more}}}");
    let node = Tollgate::builder().sections(&more).start().await?;
    let dir = crate::edge::standalone::config_dir_with(node.decide_addr(), &sections)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    Ok((node, edge, dir))
}

#[tokio::test]
async fn lagging_edge_keeps_its_rule() -> anyhow::Result<()> {
    let upstreams = Upstreams::start().await?;
    let (mut node, edge, dir) = start_standalone(&upstreams, "").await?;
    expect(edge.address, "old", "old").await?;
    let file = node.config_file();
    change(&file, node.process(), "new").await?;
    expect(edge.address, "old", "old").await?;
    change(&dir.path().join("edge.yaml"), &edge.process, "new").await?;
    expect(edge.address, "new", "new").await?;
    let log = node.log();
    ensure!(!log.iter().any(|event| event["event"] == "route_mismatch"), "{log:?}");
    Ok(())
}

#[tokio::test]
async fn node_reports_route_mismatch() -> anyhow::Result<()> {
    let upstreams = Upstreams::start().await?;
    let (mut node, edge, dir) =
        start_standalone(&upstreams, "on_route_mismatch: use_latest").await?;
    change(&dir.path().join("edge.yaml"), &edge.process, "new").await?;
    for _ in 0..3 {
        expect(edge.address, "new", "old").await?;
    }
    let [event] = &node.wait_events("route_mismatch", 1).await?[..] else {
        anyhow::bail!("not one line: {:?}", node.log());
    };
    ensure!(event["route"] == "r", "{event}");
    let name = event["edge"].as_str().context("no edge")?;
    let metrics = node.admin_get("/metrics").await?;
    let metric = format!("tollgate_route_mismatches_total{{edge=\"{name}\",route=\"r\"}} 3");
    ensure!(metrics.text().contains(&metric), "{metric}\n{}", metrics.text());
    let status = node.command_line()?.arg("status").output()?;
    let status = String::from_utf8_lossy(&status.stdout).into_owned();
    ensure!(has_values(&status, &["r", name, "3"]), "{status}");
    let file = node.config_file();
    change(&file, node.process(), "new").await?;
    expect(edge.address, "new", "new").await
}
