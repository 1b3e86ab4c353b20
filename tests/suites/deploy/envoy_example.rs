//! The example in `deploy/examples/envoy` does what `docs/guides/envoy.md` says of it: its
//! files as they stand, with ports that are free.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::tollgate::Tollgate;

fn example_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples/envoy")
}

/// Envoy's bootstrap with Tollgate where the test has it, and listeners on free ports.
fn bootstrap(decide: SocketAddr, api: &HeldPort) -> anyhow::Result<String> {
    let text = fs::read_to_string(example_dir().join("envoy.yaml"))?;
    // Envoy needs the address of its own second listener.
    let api = api.address()?.port();
    let ports = [(8081, decide.port()), (9901, 0), (10_000, 0), (10_001, api)];
    let mut replaced = text;
    for (written, free) in ports {
        let (written, free) = (format!("port_value: {written}}}"), format!("port_value: {free}}}"));
        ensure!(replaced.contains(&written), "no `{written}` in the example");
        replaced = replaced.replace(&written, &free);
    }
    Ok(replaced)
}

#[tokio::test]
async fn example_limits_each_user_separately() -> anyhow::Result<()> {
    let name = "deploy::envoy_example::example_limits_each_user_separately";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let limits = fs::read_to_string(example_dir().join("limits/api.yaml"))?;
    // Its minute would roll over during a test now and then.
    let (day, minute) = ("unit: day", "unit: minute");
    ensure!(limits.contains(minute), "{limits}");
    let tollgate =
        Tollgate::builder().limits("api.yaml", &limits.replace(minute, day)).start().await?;
    let api = HeldPort::any()?;
    let envoy = Envoy::start_text(&binary, &bootstrap(tollgate.decide_addr(), &api)?, &[]).await?;
    let alice = [("x-user", "alice")];
    for (status, left) in [(200, "1"), (200, "0"), (429, "0")] {
        let response = envoy.get("/api", &alice).await?;
        ensure!(response.status == status, "{response:?}");
        let remaining = response.headers.get("x-ratelimit-remaining").context("no header")?;
        ensure!(remaining == left, "{remaining:?}");
    }
    for headers in [&[("x-user", "bob")] as &[_], &[]] {
        let response = envoy.get("/api", headers).await?;
        ensure!(response.status == 200 && response.text() == "the API\n", "{response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn example_configuration_is_valid() -> anyhow::Result<()> {
    let mut command = tollgate_tests::binary::command()?;
    let dir = example_dir();
    let output = command.arg("check").args([dir.join("tollgate.yaml"), dir.join("limits")]);
    let output = output.output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn multiplied_window_needs_the_setting() -> anyhow::Result<()> {
    let name = "deploy::envoy_example::multiplied_window_needs_the_setting";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let limits =
        "domain: api\ndescriptors: [{key: user, rate_limit: {window: 5m, requests_per_unit: 60}}]";
    let version = std::process::Command::new(&binary).arg("--version").output()?.stdout;
    let has_multiplier = String::from_utf8(version)?.split('/').nth(1) >= Some("1.40");
    let always = if has_multiplier { "60, 60;w=300" } else { "60, 60;w=60" };
    for (setting, expected) in [("auto", "60"), ("always", always)] {
        let sections = format!("ratelimit: {{unit_multiplier: {setting}}}");
        let tollgate =
            Tollgate::builder().limits("api.yaml", limits).sections(&sections).start().await?;
        let api = HeldPort::any()?;
        let text =
            bootstrap(tollgate.decide_addr(), &api)?.replace("timeout: 0.1s", "timeout: 20s");
        let envoy = Envoy::start_text(&binary, &text, &[]).await?;
        let response = envoy.get("/api", &[("x-user", "alice")]).await?;
        let limit = response.headers.get("x-ratelimit-limit").context("no header")?;
        ensure!(limit == expected, "{setting}: {limit:?}");
    }
    Ok(())
}
