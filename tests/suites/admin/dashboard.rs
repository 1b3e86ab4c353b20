//! The dashboard in headless Chromium, with three nodes behind Envoy. `tests/browser/` has the steps.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, request_header};
use tollgate_tests::process::Process;
use tollgate_tests::{startup, tool};

use crate::telemetry::observed_cluster::ObservedCluster;

const TIMEOUT: Duration = Duration::from_secs(400);

/// Chromium, and the packages that drive it.
pub(super) struct Browser {
    chromium: PathBuf,
    modules: PathBuf,
}

impl Browser {
    /// Reports the test as skipped if one of them is missing.
    pub(super) fn or_skip(test: &str) -> Option<Self> {
        let [chromium, modules] = ["TOLLGATE_CHROMIUM", "TOLLGATE_NODE_MODULES"]
            .map(|variable| tool::or_skip(test, variable));
        Some(Self { chromium: chromium?, modules: modules? })
    }

    /// Runs a script of `tests/browser/`. `scenario` is an object that describes the nodes.
    pub(super) async fn run(&self, script: &str, scenario: &Value) -> anyhow::Result<()> {
        let mut scenario = scenario.clone();
        scenario["chromium"] = json!(self.chromium);
        scenario["screenshots"] = json!(std::env::var("TOLLGATE_SCREENSHOTS").ok());
        let mut node = Command::new("node");
        node.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("browser").join(script));
        node.env("NODE_PATH", &self.modules).env("TOLLGATE_SCENARIO", scenario.to_string());
        let mut browser = Process::start("browser", &mut node)?;
        let exit = browser.wait_exit(TIMEOUT).await?;
        // The times that it measured; `--nocapture` shows them.
        println!("{}", browser.stdout().all().join("\n"));
        ensure!(exit.success(), "{}", browser.stderr().all().join("\n"));
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask interop` runs it"]
async fn operator_runs_cluster_from_browser() -> anyhow::Result<()> {
    let name = "admin::dashboard::operator_runs_cluster_from_browser";
    let (Some(browser), Some(envoy)) = (Browser::or_skip(name), envoy::binary_or_skip(name)?)
    else {
        return Ok(());
    };
    let observed = ObservedCluster::start(None).await?;
    let (edge, _dir) = observed.start_edge(1).await?;
    let [a, b, c] = observed.cluster.nodes() else { anyhow::bail!("not three nodes") };
    let bootstrap = Bootstrap::new(a.addresses().decide, observed.shop.address(), "api")
        .add_endpoint(b.addresses().decide)
        .add_endpoint(c.addresses().decide)
        .with_timeout(Duration::from_secs(5))
        .route(Route::new("/").descriptor(&[request_header("x-user", "user")]));
    let envoy = Envoy::start(&envoy, &bootstrap).await?;
    a.run_json(&["canary", "start", "orders-2"])?;
    let scenario = json!({
        "link": a.run_json(&["dashboard"])?["url"],
        "token": b.run_json(&["admin", "token", "create", "--name", "ops", "--role", "admin"])?["token"],
        "envoy": envoy.address(),
        "edge": edge.address,
        "nodes": ([a, b, c].map(|node| node.addresses().http)),
        "victim": {"name": c.name(), "pid": c.process().pid()},
    });
    browser.run("run.cjs", &scenario).await?;

    let rollout = &b.run_json(&["canary", "status"])?["rollouts"][0];
    ensure!(rollout["phase"] == "rolled_back", "{rollout}");
    let audit = startup::events(a.process(), "audit");
    let by_browser = |action: &str| {
        let is_ops = |who: &str| who.ends_with(":ops");
        audit
            .iter()
            .filter(|line| line["action"] == action && line["who"].as_str().is_some_and(is_ops))
            .count()
    };
    let actions = ["counter_reset", "rollout_changed", "api_key_created", "block_created"];
    ensure!(actions.map(by_browser) == [2, 3, 3, 1], "{audit:#?}");
    let secret =
        scenario["link"].as_str().and_then(|link| link.split('=').nth(1)).context("no link")?;
    ensure!(!a.process().stderr().all().concat().contains(secret));
    Ok(())
}
