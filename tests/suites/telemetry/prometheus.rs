//! The alerts and Grafana dashboards of `deploy/`, with promtool and a real Prometheus.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_admin_api::query::encode;
use tollgate_tests::ads::FakeAds;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::pebble::Pebble;
use tollgate_tests::process::Process;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, rls, tool};

use crate::config::xds_node;
use crate::edge::acme;
use crate::telemetry::observed_cluster::ObservedCluster;
use crate::yaml;

const TIMEOUT: Duration = Duration::from_secs(90);

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

/// The items of the list `inner` in each item of the list `outer`.
fn nested(document: &Value, outer: &str, inner: &str) -> Vec<Value> {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    items(&document[outer]).iter().flat_map(|item| items(&item[inner])).collect()
}

fn rules() -> anyhow::Result<Vec<Value>> {
    let text = fs::read_to_string(path("deploy/prometheus/alerts.yaml"))?;
    Ok(nested(&yaml::document(&text)?, "groups", "rules"))
}

#[test]
fn every_alert_has_cases_and_runbook() -> anyhow::Result<()> {
    let cases = fs::read_to_string(path("deploy/prometheus/alerts_test.yaml"))?;
    let runbook = fs::read_to_string(path("docs/reference/alerts.md"))?;
    let rules = rules()?;
    let alerts: Vec<_> =
        rules.iter().filter_map(|rule| Some((rule["alert"].as_str()?, rule))).collect();
    ensure!(alerts.len() == runbook.matches("\n### Tollgate").count());
    for (name, rule) in alerts {
        for case in ["fires", "is silent"] {
            ensure!(cases.contains(&format!("- name: {name} {case} ")), "{name} never {case}");
        }
        ensure!(runbook.contains(&format!("\n### {name}\n")), "{name} has no section");
        let link = format!("docs/reference/alerts.md#{}", name.to_lowercase());
        ensure!(rule["annotations"]["runbook"] == link);
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn alerts_fire_and_stay_silent() -> anyhow::Result<()> {
    let Some(promtool) =
        tool::or_skip("telemetry::prometheus::alerts_fire_and_stay_silent", "TOLLGATE_PROMTOOL")
    else {
        return Ok(());
    };
    for arguments in [["check", "rules", "alerts.yaml"], ["test", "rules", "alerts_test.yaml"]] {
        let output = Command::new(&promtool)
            .args(arguments)
            .current_dir(path("deploy/prometheus"))
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    }
    Ok(())
}

/// Every expression of the rules and dashboards. An alert's comparisons yield 0 or 1 instead of
/// filtering, and each side of its `or` stands alone, so that it has data while it is silent.
fn expressions() -> anyhow::Result<Vec<String>> {
    let mut all = Vec::new();
    for rule in rules()? {
        let mut expression =
            rule["expr"].as_str().context("no expression")?.replace(" offset 1d", "");
        for comparison in [" > ", " < ", " == "] {
            expression = expression.replace(comparison, &format!("{comparison}bool "));
        }
        all.extend(expression.split("\nor ").map(str::to_owned));
    }
    for name in ["decisions", "cluster", "edge"] {
        let dashboard: Value =
            serde_json::from_slice(&fs::read(path(&format!("deploy/grafana/{name}.json")))?)?;
        for target in nested(&dashboard, "panels", "targets") {
            let query =
                target["expr"].as_str().context("no query")?.replace("$__rate_interval", "1m");
            let variables = ["$namespace", "$job", "$domain", "$limit", "$route"];
            all.push(variables.iter().fold(query, |query, variable| query.replace(variable, ".*")));
        }
    }
    Ok(all)
}

fn start_prometheus(
    binary: &Path,
    dir: &Path,
    address: SocketAddr,
    jobs: &Value,
) -> anyhow::Result<Process> {
    let config = json!({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [path("deploy/prometheus/alerts.yaml")],
        "scrape_configs": jobs,
    });
    fs::write(dir.join("prometheus.yml"), config.to_string())?;
    let mut command = Command::new(binary);
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]).current_dir(dir);
    Process::start("prometheus", command.arg(format!("--web.listen-address={address}")))
}

/// Whether a query has a series whose value is a number.
async fn has_data(prometheus: SocketAddr, query: &str) -> anyhow::Result<bool> {
    let response =
        http::get(prometheus, &format!("/api/v1/query?query={}", encode(query)), &[]).await?;
    let answer: Value = serde_json::from_slice(&response.body)?;
    let series =
        answer["data"]["result"].as_array().with_context(|| format!("{query}: {answer}"))?;
    Ok(series.iter().any(|one| one["value"][1] != "NaN"))
}

/// A request of each kind at each node.
async fn send_traffic(observed: &ObservedCluster, round: u32) -> anyhow::Result<()> {
    for node in observed.cluster.nodes() {
        // A node denies `ann` from memory; a new user takes an entry of the log.
        for user in ["ann", &format!("user-{round}")] {
            node.rls().await?.should_rate_limit(rls::request("api", &[("user", user)])).await?;
        }
        for path in ["/orders", "/flaky", "/account", "/home"] {
            http::get(node.edge_addr()?, path, &[]).await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn every_expression_returns_live_data() -> anyhow::Result<()> {
    let name = "telemetry::prometheus::every_expression_returns_live_data";
    let tools = ["TOLLGATE_PROMETHEUS", "TOLLGATE_PROMTOOL", "TOLLGATE_PEBBLE"]
        .map(|variable| tool::or_skip(name, variable));
    let [Some(binary), Some(promtool), Some(pebble)] = tools else { return Ok(()) };
    let observed = ObservedCluster::start(Some(&TestCa::new()?)).await?;
    observed.cluster.nodes()[0].run_json(&["canary", "start", "orders-2"])?;
    // Only a single node with xDS has the metrics of both.
    let ads = FakeAds::start("1", Vec::new(), None)?;
    let single = xds_node::XdsNode::start(&ads, &[]).await?;
    let pebble = Pebble::start(&pebble, 86_400 * 90, json!({})).await?;
    let https = acme::node(&pebble, &["api.example.test"], "").await?;
    let members: Vec<_> =
        observed.cluster.nodes().iter().map(|node| node.addresses().admin).collect();
    let job = |name, targets: &[SocketAddr]| json!({"job_name": name, "static_configs": [{"targets": targets}]});
    let jobs =
        json!([job("cluster", &members), job("single", &[single.admin, https.admin_addr()])]);
    let (dir, port) = (tempfile::tempdir()?, HeldPort::any()?);
    let address = port.address()?;
    let prometheus = start_prometheus(&binary, dir.path(), address, &jobs)?;
    let (mut missing, mut round) = (expressions()?, 0);
    let waited = wait::until("data for every expression", TIMEOUT, async || {
        let progress = async {
            while let Some(query) = missing.last() {
                if !has_data(address, query).await? {
                    round += 1;
                    send_traffic(&observed, round).await?;
                    anyhow::bail!("none for {query}");
                }
                missing.pop();
            }
            Ok(())
        };
        progress.await.map_or_else(|error| Probe::NotYet(format!("{error:#}")), Probe::Ready)
    });
    waited.await.with_context(|| prometheus.log_tail())?;
    ensure!(
        !has_data(address, "ALERTS{alertname=~'.*(NoLeader|Down|Quorum|Rejected|Dropping).*'}")
            .await?
    );
    lint(&promtool, &http::get(members[0], "/metrics", &[]).await?.body)
}

fn lint(promtool: &Path, page: &[u8]) -> anyhow::Result<()> {
    let mut lint = Command::new(promtool);
    let mut lint =
        lint.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    lint.stdin.take().context("no input")?.write_all(page)?;
    let findings = String::from_utf8(lint.wait_with_output()?.stderr)?;
    // These names are released, and the exporter's counters have no fractions.
    let is_known = |line: &&str| line.contains("_microseconds_total use base unit");
    ensure!(findings.lines().all(|line| is_known(&line)), "{findings}");
    Ok(())
}
