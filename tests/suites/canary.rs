//! New versions that take over step by step, with real nodes and edges, from the command line.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tollgate_tests::cluster::{Cluster, NAMES, Plan, SECRET};
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, launched};

use crate::edge_apart::Apart;

/// For what has to come, on a busy machine.
const BOUND: Duration = Duration::from_secs(60);

/// Clients that ask all the time.
const CLIENTS: u64 = 8;

/// Both versions of a service.
struct Versions {
    shop: Upstream,
    next: Upstream,
}

impl Versions {
    async fn start() -> anyhow::Result<Self> {
        Ok(Self { shop: Upstream::start().await?, next: Upstream::start().await? })
    }

    fn sections(&self, rollout: &str) -> String {
        format!(
            "upstreams: {{shop: {{endpoints: ['{}']}}, next: {{endpoints: ['{}']}}}}
routes: [{{id: orders, require: none, upstream: {{service: shop, sticky: 'header:x-user'}}}}]
rollouts: {{orders-2: {{routes: [orders], from: shop, to: next, {rollout}}}}}",
            self.shop.address(),
            self.next.address()
        )
    }
}

/// Clients that ask all the time, each request as another user. They end when it is dropped.
struct Load {
    _clients: JoinSet<()>,
}

impl Load {
    fn on(edges: &[SocketAddr]) -> Self {
        let (mut clients, users) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
        for client in 0..CLIENTS {
            let (edge, users) = (edges[client as usize % edges.len()], Arc::clone(&users));
            clients.spawn(async move {
                loop {
                    let user = users.fetch_add(1, Ordering::Relaxed).to_string();
                    // A node that was killed answers nobody.
                    let _ = http::get(edge, "/", &[("x-user", &user)]).await;
                }
            });
        }
        Self { _clients: clients }
    }
}

/// Waits until the rollout is so, and gives it.
async fn until(
    what: &str,
    shown: impl Fn() -> anyhow::Result<Value>,
    is_so: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    wait::until(what, BOUND, async || match shown() {
        Ok(shown) if is_so(&shown["rollouts"][0]) => Probe::Holds(shown["rollouts"][0].clone()),
        Ok(shown) => Probe::NotYet(shown.to_string()),
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_that_turns_bad_is_rolled_back() -> anyhow::Result<()> {
    let versions = Versions::start().await?;
    let sections = versions.sections("interval: 2s, requests_min: 40");
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let load = Load::on(&[node.edge_addr()?]);
    let shown = || node.run_json(&["canary", "status"]);
    ensure!(shown()?["rollouts"][0]["phase"] == "idle");
    let started = node.run_json(&["canary", "start", "orders-2"])?;
    ensure!(started["rollout"]["weight_percent"] == 5.0, "{started}");
    until("the second step", shown, |one| one["weight_percent"] == 25.0).await?;
    // Fewer than an edge gives up by itself.
    versions.next.fail(30, 500);
    let ended = until("the end", shown, |one| one["phase"] == "rolled_back").await?;
    let reason = ended["reason"].as_str().context("no reason")?;
    ensure!(reason.contains("of the canary's answers are errors"), "{ended}");
    drop(load);
    let edge = node.edge_addr()?;
    wait::until("the old version for all", BOUND, async || {
        let arrived = versions.next.arrived();
        for user in 0..200 {
            if let Err(error) = http::get(edge, "/", &[("x-user", &user.to_string())]).await {
                return Probe::NotYet(format!("{error:#}"));
            }
        }
        match versions.next.arrived() - arrived {
            0 => Probe::Holds(()),
            more => Probe::NotYet(format!("{more} requests for the new one")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_good_version_takes_over_step_by_step() -> anyhow::Result<()> {
    let versions = Versions::start().await?;
    let sections = versions.sections("interval: 1s, requests_min: 20");
    let mut node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let _load = Load::on(&[node.edge_addr()?]);
    node.run_json(&["canary", "start", "orders-2"])?;
    let shown = || node.run_json(&["canary", "status"]);
    until("the end", shown, |one| one["phase"] == "promoted").await?;
    let weights: Vec<_> = launched::events(node.process(), "audit")
        .iter()
        .filter(|event| event["action"] == "rollout_changed")
        .filter_map(|event| Some(event["after"].as_str()?.split(',').next()?.to_owned()))
        .collect();
    // At the end nothing is left to compare with: a busier second may lead back a step.
    ensure!(weights.starts_with(&["5%", "25%", "50%", "100%"].map(str::to_owned)), "{weights:?}");
    ensure!(weights.ends_with(&["100%", "100%"].map(str::to_owned)), "{weights:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_version_is_gone_in_seconds() -> anyhow::Result<()> {
    let versions = Versions::start().await?;
    // Its first interval would end tomorrow.
    let sections = versions.sections("steps: [25, 100], interval: 1d");
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let _load = Load::on(&[node.edge_addr()?]);
    node.run_json(&["canary", "start", "orders-2"])?;
    versions.next.fail(100, 500);
    let shown = || node.run_json(&["canary", "status"]);
    let ended = until("the end", shown, |one| one["phase"] == "rolled_back").await?;
    let reason = ended["reason"].as_str().context("no reason")?;
    ensure!(reason.starts_with("an edge rolled it back"), "{ended}");
    // What alerts go by.
    let verdict = "tollgate_rollout_verdicts_total{rollout=\"orders-2\",verdict=\"roll_back\"} 1";
    wait::until("its verdict", BOUND, async || match node.admin_get("/metrics").await {
        Ok(metrics) if metrics.text().contains(verdict) => Probe::Holds(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test]
async fn employees_get_the_new_version_first() -> anyhow::Result<()> {
    let (versions, issuer) = (Versions::start().await?, Issuer::new("k")?);
    let sections = versions
        .sections("first: 'identity.email.endsWith(\"@company.com\")'")
        .replace("require: none", "require: users")
        .replace("sticky: 'header:x-user'", "sticky: user");
    let keys = "keys: {file: keys.json}";
    let provider = format!(
        "providers: {{users: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], {keys}}}}}}}\n"
    );
    let node = Tollgate::builder().edge("").sections(&(provider + &sections));
    let node = node.file("keys.json", &issuer.keys()?.to_string()).start().await?;
    let edge = node.edge_addr()?;
    let ask = async |user: &str, email: Value| -> anyhow::Result<bool> {
        let token = issuer.token(user, &email)?;
        let before = versions.next.arrived();
        let answer = http::get(edge, "/", &[("authorization", &format!("Bearer {token}"))]).await?;
        ensure!(answer.status == 200, "{answer:?}");
        Ok(versions.next.arrived() > before)
    };
    let employee = json!({"email": "ann@company.com", "email_verified": true});
    let (stranger, forged) = (
        json!({"email": "eve@evil-company.com"}),
        json!({"email": "eve@company.com", "email_verified": false}),
    );
    ensure!(!ask("ann", employee.clone()).await?, "nobody has started it");
    node.run_json(&["canary", "start", "orders-2"])?;
    node.run_json(&["canary", "set-weight", "orders-2", "0"])?;
    // The first step has let in some others until now.
    wait::until("nobody but the first ones", BOUND, async || {
        for number in 0..50 {
            for (who, is_first) in [(&employee, true), (&stranger, false), (&forged, false)] {
                match ask(&number.to_string(), who.clone()).await {
                    Ok(found) if found == is_first => {}
                    other => return Probe::NotYet(format!("{who}: {other:?}")),
                }
            }
        }
        Probe::Holds(())
    })
    .await?;
    let token = issuer.token("ann", &employee)?;
    let explained = node.run_json(&[
        "explain",
        "--url",
        "http://shop/",
        "--header",
        &format!("authorization: Bearer {token}"),
    ])?;
    ensure!(explained["service"]["service"] == "next", "{explained}");
    ensure!(explained["service"]["by"] == "first", "{explained}");
    node.run_json(&["canary", "abort", "orders-2"])?;
    wait::until("the abort", BOUND, async || match ask("ann", employee.clone()).await {
        Ok(false) => Probe::Holds(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

/// Three nodes with an edge each, and an edge apart that has the cluster's secret.
async fn cluster(versions: &Versions, rollout: &str) -> anyhow::Result<(Cluster, Apart, TempDir)> {
    let sections = versions.sections(rollout);
    let listeners = "  edge: {address: \"127.0.0.1:0\"}\n";
    let limits = "domain: none\n";
    let plan = Plan { limits, sections: &sections, listeners, ..Plan::default() };
    let cluster = Cluster::start_as(plan).await?;
    let folder = tempfile::tempdir()?;
    let nodes: Vec<_> =
        cluster.nodes().iter().map(|node| node.addresses().decide.to_string()).collect();
    let sections = sections.replacen("upstreams: {", &format!(
        "upstreams: {{nodes: {{endpoints: {nodes:?}, protocol: http2, health: {{by: grpc, interval: 1s}}}}, "
    ), 1);
    let file = format!(
        "listeners: {{edge: {{address: '127.0.0.1:0', decided_by: nodes}}, admin: {{address: '127.0.0.1:0'}}}}
cluster: {{secret: '${{file:cluster.secret}}', members: {{a: {{address: '127.0.0.1:1'}}, b: {{address: '127.0.0.1:2'}}, c: {{address: '127.0.0.1:3'}}}}}}
telemetry: {{log_format: json}}\n{sections}\n"
    );
    std::fs::write(folder.path().join("cluster.secret"), SECRET)?;
    std::fs::write(folder.path().join("edge.yaml"), file)?;
    let apart = Apart::start(&folder, &[]).await?;
    Ok((cluster, apart, folder))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_reaches_every_edge_of_a_cluster() -> anyhow::Result<()> {
    let versions = Versions::start().await?;
    let (cluster, apart, _folder) = cluster(&versions, "interval: 1d").await?;
    let own: Vec<_> =
        cluster.nodes().iter().map(|node| node.edge_addr()).collect::<Result<_, _>>()?;
    let edges: Vec<_> = own.into_iter().chain([apart.address]).collect();
    // Whether all edges send a user to the new version, or none does.
    let all = async |is_new: bool| -> anyhow::Result<()> {
        wait::until("all edges", BOUND, async || {
            for edge in &edges {
                let before = versions.next.arrived();
                if let Err(error) = http::get(*edge, "/", &[("x-user", "ann")]).await {
                    return Probe::NotYet(format!("{error:#}"));
                }
                if (versions.next.arrived() > before) != is_new {
                    return Probe::NotYet(format!("{edge} is behind"));
                }
            }
            Probe::Holds(())
        })
        .await
    };
    cluster.run_json("a", &["canary", "start", "orders-2"])?;
    cluster.run_json("b", &["canary", "set-weight", "orders-2", "100"])?;
    all(true).await?;
    cluster.run_json("c", &["canary", "abort", "orders-2"])?;
    all(false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollout_outlives_the_node_that_began_it() -> anyhow::Result<()> {
    let versions = Versions::start().await?;
    let (mut cluster, apart, _folder) =
        cluster(&versions, "steps: [50, 100], interval: 2s, requests_min: 20").await?;
    let _load = Load::on(&[apart.address]);
    let leader = cluster.leader(0, "").await?;
    cluster.run_json(&leader, &["canary", "start", "orders-2"])?;
    cluster.kill(&leader)?;
    let other = NAMES.into_iter().find(|name| *name != leader).context("no other node")?;
    let shown = || cluster.run_json(other, &["canary", "status"]);
    until("the end", shown, |one| one["phase"] == "promoted").await?;
    Ok(())
}
