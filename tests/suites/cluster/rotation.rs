//! A running cluster changes its secret and turns TLS on, by the manual's steps.

use std::fs;

use anyhow::ensure;
use tollgate_client::Check;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::cluster::{Cluster, NAMES, issue};
use tollgate_tests::history::Outcome;
use tollgate_tests::startup;

use super::LIMITS;
use super::callers::Callers;
use super::faults::hits;
use super::scaling::wait_for;
use super::tls::{hello, wait_handshake_error};

const SECTIONS: &str = "limits: {wide: {by: [client], limit: 1000000, window: 365d}}";

/// The keys before the first step, and after each.
const STEPS: [&str; 4] = [
    "secret: OLD",
    "secret: [OLD, NEW]\n  tls: {FILES, plaintext: send}",
    "secret: [NEW, OLD]\n  tls: {FILES, plaintext: accept}",
    "secret: NEW\n  tls: {FILES}",
];

fn keys(step: &str) -> String {
    step.replace("OLD", "\"${file:cluster.secret}\"")
        .replace("NEW", "\"${file:next.secret}\"")
        .replace("FILES", "cert: node.crt, key: node.key, ca: node.ca")
}

/// The counters are in memory, so they do not survive an outage.
async fn start() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let ca = TestCa::new()?;
    cluster.install_cert("node", &issue(&ca)?, &ca.pem())?;
    fs::write(cluster.dir().join("next.secret"), "the next secret of these nodes")?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_secret_and_tls_fail_no_call() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let mut calls = 0;
    for step in 1..STEPS.len() {
        for name in NAMES {
            let check = || Check::limit("wide").value("client", "everybody");
            let load = Callers::without(&cluster, name, 1)?.in_background(check);
            cluster.stop(name).await?;
            cluster.edit_config(name, &keys(STEPS[step - 1]), &keys(STEPS[step]))?;
            cluster.start_again(name).await?;
            load.wait_calls(10).await?;
            let history = load.stop().await?;
            ensure!(history.count(Outcome::Allowed) == history.calls.len(), "{step} of {name}");
            calls += history.calls.len();
        }
        let node = &cluster.nodes()[0];
        let is_done = step == STEPS.len() - 1;
        let status = node.run_json(&["status"])?.to_string();
        for key in ["cluster.secret", "cluster.tls.plaintext"] {
            ensure!(status.contains(key) != is_done, "step {step}: {status}");
        }
        let admits_old = hello(node).await.is_ok_and(|response| response.code == tonic::Code::Ok);
        ensure!(admits_old != is_done, "step {step}");
    }
    let all = format!("\"hits\":{calls}");
    wait_for(&cluster.nodes()[0], &["counters", "find", "wide"], &[&all]).await?;
    ensure!(hits(&cluster, "wide")? == calls);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skipped_steps_are_reported() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    cluster.kill("c")?;
    let early = "secret: OLD\n  tls: {FILES, plaintext: accept}";
    cluster.edit_config("c", &keys(STEPS[0]), &keys(early))?;
    let early = cluster.launch("c")?;
    wait_handshake_error(&early, &["TLS"]).await?;
    ensure!(startup::events(&early, "ready").is_empty(), "it fell back to plaintext");

    fs::write(cluster.dir().join("cluster.secret"), "a secret that was replaced in place")?;
    wait_for(cluster.node("a")?, &["status"], &["`cluster.secret`", "restart"]).await
}
