//! The examples of `deploy/agent`, with only their addresses and paths changed.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::agent::Agent;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::python;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::client::lease_fixture::TIMEOUT;
use crate::deploy::compose::{list, readdress};
use crate::deploy::files::{deploy_dir, expect_accepted, expect_pinned, expect_valid_config, text};

fn expect_runnable(container: &Value, arguments: &str) -> anyhow::Result<()> {
    expect_pinned(container["image"].as_str().context("no image")?)?;
    expect_accepted(&list(&container[arguments]).collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compose_example_holds_its_limit() -> anyhow::Result<()> {
    let name = "deploy::agent::compose_example_holds_its_limit";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let read =
        |file| anyhow::Ok(python::yaml(&python, &deploy_dir().join("agent").join(file))?.remove(0));
    let (compose, config) = (read("compose.yaml")?, read("tollgate.yaml")?);
    expect_runnable(&compose["services"]["tollgate"], "command")?;
    expect_runnable(&compose["services"]["agent"], "command")?;
    expect_valid_config(&text("agent/tollgate.yaml")?, "none")?;
    ensure!(config["agent"]["nodes"] == json!(["http://tollgate:8081"]));
    let permissions = format!("permissions: {}", config["listeners"]["grpc"]["permissions"]);
    let limits = format!("limits: {}", config["limits"]);
    let node = Tollgate::builder().decide(&permissions).sections(&limits).start().await?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", &limits).await?;
    let (upstream, mut bootstrap) = (Upstream::start().await?, read("envoy.yaml")?);
    readdress(&mut bootstrap, &|host: &str, port: u64| match &*format!("{host}:{port}") {
        "127.0.0.1:9901" | "0.0.0.0:10000" => Ok(SocketAddr::from(([127, 0, 0, 1], 0))),
        "api:8080" => Ok(upstream.address()),
        address if config["agent"]["address"] == address => agent.address("decide"),
        address => anyhow::bail!("nothing listens at {address}"),
    })?;
    let envoy = Envoy::start_text(&binary, &bootstrap.to_string(), &[]).await?;
    wait::until("200 requests", TIMEOUT, async || {
        let response = envoy.get("/", &[("x-user", "alice")]).await;
        match upstream.received() {
            200 => Probe::Ready(()),
            count => Probe::NotYet(format!("{count}, {response:?}")),
        }
    })
    .await?;
    envoy.expect("/", &[("x-user", "alice")], &[429, 429]).await
}

#[test]
fn sidecar_manifest_runs_an_agent() -> anyhow::Result<()> {
    let name = "deploy::agent::sidecar_manifest_runs_an_agent";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    let objects = python::yaml(&python, &deploy_dir().join("agent/kubernetes.yaml"))?;
    let [map, deployment] = &*objects else { anyhow::bail!("{objects:?}") };
    let config = map["data"]["tollgate.yaml"].as_str().context("no configuration")?;
    expect_valid_config(config, "/run/secrets/tollgate/")?;
    let sidecar = &deployment["spec"]["template"]["spec"]["initContainers"][0];
    expect_runnable(sidecar, "args")?;
    ensure!(config.contains(&format!(":{}\"", sidecar["ports"][0]["containerPort"])));
    let services = fs::read_to_string(deploy_dir().join("kubernetes/services.yaml"))?;
    ensure!(
        config.contains("tollgate-2.tollgate.svc:8081") && services.contains("name: tollgate-2")
    );
    let pod = &deployment["spec"]["template"]["spec"];
    ensure!(pod["securityContext"]["seccompProfile"]["type"] == "RuntimeDefault", "{pod}");
    for container in [sidecar, &pod["containers"][0]] {
        ensure!(container["securityContext"]["allowPrivilegeEscalation"] == false, "{container}");
    }
    ensure!(sidecar["startupProbe"]["failureThreshold"].as_u64() >= Some(30), "{sidecar}");
    Ok(())
}
