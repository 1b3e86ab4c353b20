//! Hot reload: file edits apply promptly and atomically, without failing calls.
//!
//! Tests wait on `/metrics`. The timeout is below the 30 s poll interval, so they prove that the
//! file system event or the signal worked.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::task::JoinSet;
use tollgate_tests::binary;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, generic_key};
use tollgate_tests::process::Signal;
use tollgate_tests::rls::{RateLimitResponse, admitted, request};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::ratelimit::envoy_fixture::DOMAIN;

const RELOAD_TIMEOUT: Duration = Duration::from_secs(15);

/// Rewrites of the file under traffic.
const REWRITES: usize = 10;

const CALLERS: usize = 4;

/// Bounds each caller's loop, far above what fits beside the rewrites.
const CALLS_MAX: usize = 100_000;

/// Answers that all callers together must have had from one rewrite to the next.
const RESPONSES_PER_REWRITE: usize = 20;

/// How long Envoy waits for a decision here: a slow machine must not look like a failed call.
const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

fn limits(domain: &str, number: u32) -> String {
    format!(
        "
domain: {domain}
descriptors:
  - {{key: generic_key, value: tight, rate_limit: {{unit: year, requests_per_unit: 3}}}}
  - {{key: generic_key, rate_limit: {{unit: year, requests_per_unit: {number}}}}}
"
    )
}

async fn start() -> anyhow::Result<Tollgate> {
    Tollgate::builder().limits("a.yaml", &limits("a", 100)).start().await
}

#[tokio::test]
async fn edit_applies_and_keeps_counts() -> anyhow::Result<()> {
    let mut tollgate = start().await?;
    for _ in 0..3 {
        hit(&tollgate, "a").await?;
    }
    expect_loads(&tollgate, 1, 0).await?;
    tollgate.replace_limits("a.yaml", &limits("a", 50))?;
    expect_loads(&tollgate, 2, 0).await?;
    expect_limit(&hit(&tollgate, "a").await?, 50, 46)?;
    // In place, as a shell's redirection writes it.
    fs::write(tollgate.limits_dir().join("a.yaml"), limits("a", 40))?;
    let loaded = tollgate.wait_events("config_loaded", 3).await?;
    expect_limit(&hit(&tollgate, "a").await?, 40, 35)?;
    ensure!(loaded.len() == 3, "{loaded:?}");
    ensure!(loaded[0]["domains"] == 1 && loaded[0]["limits"] == 2, "{loaded:?}");
    ensure!(loaded[0]["hash"] != loaded[1]["hash"], "{loaded:?}");
    tollgate.stop().await
}

#[tokio::test]
async fn invalid_edit_keeps_old_limits() -> anyhow::Result<()> {
    let tollgate = start().await?;
    tollgate.replace_limits("a.yaml", "domain: a\ndescriptors: [{value: no key}]")?;
    expect_loads(&tollgate, 1, 1).await?;
    expect_metric(&tollgate, "tollgate_config_last_reload_success", "0").await?;
    expect_limit(&hit(&tollgate, "a").await?, 100, 99)?;
    let [rejected] = &tollgate.wait_events("config_rejected", 1).await?[..] else {
        anyhow::bail!("not one rejection: {:?}", tollgate.log());
    };
    ensure!(rejected["issues"] == 1, "{rejected}");
    let first = rejected["first"].as_str().unwrap_or_default();
    ensure!(first.contains("a.yaml:2:15") && first.contains("empty key"), "{first}");
    let displayed = tollgate.admin_get("/rlconfig").await?;
    ensure!(
        displayed.text().starts_with("# ") && displayed.text().contains("empty key"),
        "{displayed:?}"
    );
    ensure!(displayed.text().contains("requests_per_unit=100"), "{displayed:?}");
    let config = &tollgate.run_json(&["status"])?["config"];
    ensure!(config["failed_at"].is_string() && config["loads_failed"] == 1, "{config}");
    let status = binary::command()?
        .arg("status")
        .env(ADMIN_SOCKET_VARIABLE, tollgate.dir().join("admin.sock"))
        .output()?;
    let status = String::from_utf8_lossy(&status.stdout);
    ensure!(status.contains("a.yaml:2:15"), "{status}");

    tollgate.replace_limits("a.yaml", &limits("a", 60))?;
    expect_loads(&tollgate, 2, 1).await?;
    expect_metric(&tollgate, "tollgate_config_last_reload_success", "1").await?;
    expect_limit(&hit(&tollgate, "a").await?, 60, 58)
}

#[tokio::test]
async fn added_and_removed_files_apply() -> anyhow::Result<()> {
    let tollgate = start().await?;
    ensure!(limit(&hit(&tollgate, "b").await?).is_none(), "domain b is there already");
    tollgate.replace_limits("b.yaml", &limits("b", 7))?;
    expect_loads(&tollgate, 2, 0).await?;
    expect_limit(&hit(&tollgate, "b").await?, 7, 6)?;
    fs::remove_file(tollgate.limits_dir().join("b.yaml"))?;
    expect_loads(&tollgate, 3, 0).await?;
    ensure!(limit(&hit(&tollgate, "b").await?).is_none(), "domain b is still there");
    expect_limit(&hit(&tollgate, "a").await?, 100, 99)
}

#[tokio::test]
async fn kubernetes_mount_swap_is_followed() -> anyhow::Result<()> {
    let tollgate = start().await?;
    let dir = tollgate.limits_dir();
    mount(&dir, "..2026_01", 10)?;
    symlink("..data/k.yaml", dir.join("k.yaml"))?;
    expect_loads(&tollgate, 2, 0).await?;
    expect_limit(&hit(&tollgate, "k").await?, 10, 9)?;
    for (loads, (version, number)) in (3..).zip([("..2026_02", 20), ("..2026_03", 30)]) {
        mount(&dir, version, number)?;
        expect_loads(&tollgate, loads, 0).await?;
        expect_limit(&hit(&tollgate, "k").await?, number, number + 1 - loads)?;
    }
    Ok(())
}

#[tokio::test]
async fn replaced_directory_is_followed() -> anyhow::Result<()> {
    let tollgate = start().await?;
    let (dir, beside) = (tollgate.limits_dir(), tollgate.dir().join("beside"));
    fs::create_dir(&beside)?;
    fs::write(beside.join("b.yaml"), limits("b", 800_000))?;
    fs::rename(&dir, tollgate.dir().join("old"))?;
    fs::rename(&beside, &dir)?;
    expect_limit_soon(&tollgate, "b", 800_000).await?;
    // The new folder is watched now, not the old one.
    tollgate.replace_limits("b.yaml", &limits("b", 900_000))?;
    expect_limit_soon(&tollgate, "b", 900_000).await
}

#[tokio::test]
async fn config_reload_reports_restart_keys() -> anyhow::Result<()> {
    let tollgate = start().await?;
    let text = fs::read_to_string(tollgate.config_file())?;
    ensure!(text.contains("workers: 2"), "{text}");
    let more = tollgate.dir().join("more");
    fs::create_dir(&more)?;
    fs::write(more.join("b.yaml"), limits("b", 8))?;
    let edited = text.replace("workers: 2", "workers: 1").replace("[\"limits\"]", "[limits, more]");
    tollgate.replace_config(&edited)?;
    expect_loads(&tollgate, 2, 0).await?;
    expect_limit(&hit(&tollgate, "b").await?, 8, 7)?;
    let [warning] = &tollgate.wait_events("reload_needs_restart", 1).await?[..] else {
        anyhow::bail!("not one warning: {:?}", tollgate.log());
    };
    ensure!(warning["keys"] == "node.workers", "{warning}");
    // What it lists now is watched, too.
    fs::write(more.join("b.yaml"), limits("b", 9))?;
    tollgate.wait_events("config_loaded", 3).await?;
    expect_limit(&hit(&tollgate, "b").await?, 9, 7)
}

#[tokio::test]
async fn sighup_reloads_unwatched_changes() -> anyhow::Result<()> {
    let mut tollgate = start().await?;
    // Behind a link that leads out of the watched folders, an edit is unseen until the next poll.
    let outside = tempfile::tempdir()?;
    let target = outside.path().join("target.yaml");
    fs::write(&target, limits("h", 10))?;
    symlink(&target, tollgate.limits_dir().join("h.yaml"))?;
    expect_loads(&tollgate, 2, 0).await?;
    fs::write(&target, limits("h", 20))?;
    tollgate.process().signal(Signal::Hangup)?;
    tollgate.wait_events("config_loaded", 3).await?;
    expect_limit(&hit(&tollgate, "h").await?, 20, 19)
}

#[tokio::test]
async fn reloads_under_traffic_fail_no_calls() -> anyhow::Result<()> {
    let name = "config::reload::reloads_under_traffic_fail_no_calls";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let file = "edge.yaml";
    let tollgate = Tollgate::builder().limits(file, &limits(DOMAIN, 1_000_000)).start().await?;
    let upstream = Upstream::start().await?;
    // Closed: a call to the node that fails is a 500 and not a silent 200.
    let bootstrap = Bootstrap::new(tollgate.decide_addr(), upstream.address(), DOMAIN)
        .failure_mode_deny()
        .route(Route::new("/tight").descriptor(&[generic_key("tight")]))
        .route(Route::new("/").descriptor(&[generic_key("wide")]));
    let bootstrap = Bootstrap { timeout: DECISION_TIMEOUT, ..bootstrap };
    let envoy = Arc::new(Envoy::start(&binary, &bootstrap).await?);
    let traffic = Traffic { envoy, over: Arc::default(), responses: Arc::default() };
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        callers.spawn(traffic.clone().run());
    }
    let rewritten = rewrite(&tollgate, file, &traffic).await;
    traffic.over.store(true, Ordering::SeqCst);
    let mut counts = Counts::default();
    for caller in callers.join_all().await {
        counts = counts.plus(caller?);
    }
    rewritten?;
    // The tight limit was never given back by a reload.
    ensure!(counts.tight_admitted == 3, "{} admitted by the limit of 3", counts.tight_admitted);
    ensure!(counts.denied > 0 && counts.admitted > 0, "{counts:?}");
    expect_loads(&tollgate, 1 + REWRITES as u32, 0).await
}

async fn rewrite(tollgate: &Tollgate, file: &str, traffic: &Traffic) -> anyhow::Result<()> {
    for rewrite in 1..=REWRITES as u32 {
        let before = traffic.responses.load(Ordering::SeqCst);
        tollgate.replace_limits(file, &limits(DOMAIN, 1_000_000 + rewrite))?;
        expect_loads(tollgate, 1 + rewrite, 0).await?;
        wait::until("answers beside the reload", RELOAD_TIMEOUT, async || {
            let responses = traffic.responses.load(Ordering::SeqCst) - before;
            if responses < RESPONSES_PER_REWRITE {
                Probe::NotYet(format!("{responses}"))
            } else {
                Probe::Ready(())
            }
        })
        .await?;
    }
    Ok(())
}

/// The state that all callers share.
#[derive(Clone)]
struct Traffic {
    envoy: Arc<Envoy>,
    over: Arc<AtomicBool>,
    responses: Arc<AtomicUsize>,
}

/// Counts of one caller's responses.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    admitted: usize,
    denied: usize,
    tight_admitted: usize,
}

impl Traffic {
    async fn run(self) -> anyhow::Result<Counts> {
        let mut counts = Counts::default();
        for call in 0..CALLS_MAX {
            if self.over.load(Ordering::SeqCst) {
                return Ok(counts);
            }
            let is_tight = call % 2 == 0;
            let path = if is_tight { "/tight" } else { "/" };
            let response = self.envoy.get(path, &[]).await?;
            match response.status.as_u16() {
                200 if is_tight => counts.tight_admitted += 1,
                200 => counts.admitted += 1,
                429 if is_tight => counts.denied += 1,
                other => anyhow::bail!("{path} was answered {other}: {response:?}"),
            }
            self.responses.fetch_add(1, Ordering::SeqCst);
        }
        anyhow::bail!("{CALLS_MAX} calls were not enough")
    }
}

impl Counts {
    fn plus(self, other: Self) -> Self {
        Self {
            admitted: self.admitted + other.admitted,
            denied: self.denied + other.denied,
            tight_admitted: self.tight_admitted + other.tight_admitted,
        }
    }
}

/// Puts a version of a mounted file there and swaps `..data`, as the kubelet does.
fn mount(dir: &Path, version: &str, number: u32) -> anyhow::Result<()> {
    fs::create_dir(dir.join(version))?;
    fs::write(dir.join(version).join("k.yaml"), limits("k", number))?;
    symlink(version, dir.join("..data_tmp"))?;
    fs::rename(dir.join("..data_tmp"), dir.join("..data"))?;
    Ok(())
}

async fn hit(tollgate: &Tollgate, domain: &str) -> anyhow::Result<RateLimitResponse> {
    let mut client = tollgate.rls().await?;
    let message = request(domain, &[("generic_key", "any")]);
    let response = client.should_rate_limit(message).await?.into_inner();
    ensure!(admitted(&response)?, "denied below the limit: {response:?}");
    Ok(response)
}

fn limit(response: &RateLimitResponse) -> Option<u32> {
    let status = response.statuses.first()?;
    status.current_limit.as_ref().map(|limit| limit.requests_per_unit)
}

fn expect_limit(response: &RateLimitResponse, number: u32, remaining: u32) -> anyhow::Result<()> {
    let status = response.statuses.first().context("no status")?;
    ensure!(
        limit(response) == Some(number) && status.limit_remaining == remaining,
        "not {remaining} of {number}: {response:?}"
    );
    Ok(())
}

/// Sends hits until the limit has this value; for when the number of reloads is unpredictable.
async fn expect_limit_soon(tollgate: &Tollgate, domain: &str, number: u32) -> anyhow::Result<()> {
    wait::until("the new limit", RELOAD_TIMEOUT, async || match hit(tollgate, domain).await {
        Ok(response) if limit(&response) == Some(number) => Probe::Ready(()),
        Ok(response) => Probe::NotYet(format!("{response:?}")),
        Err(error) => Probe::Never(format!("{error:#}")),
    })
    .await
}

/// Waits for exactly these counts of successful and failed loads. Not for a write in place: on a
/// slow disk, the node reads and rejects the truncated file first.
async fn expect_loads(tollgate: &Tollgate, ok: u32, failed: u32) -> anyhow::Result<()> {
    let expected = [ok, failed].map(|count| count.to_string());
    let names = ["ok", "failed"]
        .map(|result| format!("tollgate_config_loads_total{{result=\"{result}\"}}"));
    wait::until("loads of the configuration", RELOAD_TIMEOUT, async || {
        let metrics = match tollgate.admin_get("/metrics").await {
            Ok(response) => response.text().into_owned(),
            Err(error) => return Probe::Never(format!("{error:#}")),
        };
        let found = names.each_ref().map(|name| metric(&metrics, name).unwrap_or_default());
        if found == expected { Probe::Ready(()) } else { Probe::NotYet(format!("{found:?}")) }
    })
    .await
}

async fn expect_metric(tollgate: &Tollgate, name: &str, value: &str) -> anyhow::Result<()> {
    let metrics = tollgate.admin_get("/metrics").await?.text().into_owned();
    ensure!(metric(&metrics, name).as_deref() == Some(value), "not {name} {value}: {metrics}");
    Ok(())
}

fn metric(metrics: &str, name: &str) -> Option<String> {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ').map(ToOwned::to_owned);
    metrics.lines().find_map(value)
}
