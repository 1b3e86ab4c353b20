//! A file that names no data directory loses nothing, and shares nothing with another file.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tollgate_tests::process::Process;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{binary, http, startup};

use super::site::{Site, charge, refusal, retry, stop};

/// A machine with one user.
struct Host(TempDir);

/// A node that serves the README's file.
struct Node {
    process: Process,
    edge: SocketAddr,
}

impl Host {
    fn new() -> anyhow::Result<Self> {
        Ok(Self(tempfile::tempdir()?))
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    /// Writes the README's file with a rate of one a day, free ports, and `more`.
    fn write(&self, name: &str, upstream: &Upstream, more: &str) -> anyhow::Result<()> {
        let readme = include_str!("../../../README.md");
        let (_, rest) = readme.split_once("cat > tollgate.yaml <<'EOF'\n").context("no file")?;
        let mut text = rest.split_once("EOF\n").context("no end")?.0.to_owned();
        for (old, new) in [
            ("rate: 1/min", "rate: 1/d"),
            ("\":8000\"}", "\"127.0.0.1:0\"}\n  admin: {address: \"127.0.0.1:0\"}"),
            ("127.0.0.1:3000", &upstream.address().to_string()),
        ] {
            ensure!(text.contains(old), "the README's file has no {old}");
            text = text.replace(old, new);
        }
        let file = self.path(name);
        fs::create_dir_all(file.parent().context("no folder")?)?;
        Ok(fs::write(file, format!("{text}telemetry: {{log_format: json}}\n{more}"))?)
    }

    fn command(&self) -> anyhow::Result<Command> {
        let mut command = binary::command()?;
        command.current_dir(self.0.path()).env("HOME", self.path("home"));
        command.env("TOLLGATE_ADMIN_SOCKET", self.path("admin.sock"));
        Ok(command)
    }

    fn serve(&self, file: impl AsRef<Path>) -> anyhow::Result<Command> {
        let mut command = self.command()?;
        command.args(["serve", "--config"]).arg(file.as_ref());
        Ok(command)
    }

    fn run(&self, words: &str) -> anyhow::Result<Value> {
        binary::run_json(&mut self.command()?, &Vec::from_iter(words.split(' ')))
    }

    /// Returns the key and its ID.
    fn create_key(&self, client: &str) -> anyhow::Result<(String, String)> {
        let created = self.run(&format!("keys create --client {client}"))?;
        let text = |value: &Value| value.as_str().map(str::to_owned).context("no key");
        Ok((text(&created["key"])?, text(&created["issued"]["id"])?))
    }
}

impl Node {
    /// Dropping it is a `kill -9`.
    async fn start(command: &mut Command) -> anyhow::Result<Self> {
        let process = Process::start("tollgate", command)?;
        let edge = retry("the edge", async || {
            ensure!(!startup::events(&process, "ready").is_empty(), "{}", process.log_tail());
            let listening = startup::events(&process, "listening");
            let edge = listening.iter().find(|event| event["listener"] == "edge");
            Ok(edge.and_then(|event| event["address"].as_str()).context("no edge")?.parse()?)
        })
        .await?;
        Ok(Self { process, edge })
    }

    async fn status(&self, key: &str) -> anyhow::Result<u16> {
        let response = http::get(self.edge, "/orders", &[("x-api-key", key)]).await;
        Ok(response.with_context(|| self.process.log_tail())?.status.as_u16())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readme_file_survives_a_kill() -> anyhow::Result<()> {
    let host = Host::new()?;
    let upstream = Upstream::start().await?;
    host.write("tollgate.yaml", &upstream, "")?;
    let node = Node::start(&mut host.serve("tollgate.yaml")?).await?;
    let (kept, _) = host.create_key("acme")?;
    let (revoked, id) = host.create_key("other")?;
    host.run(&format!("keys revoke {id} --yes"))?;
    ensure!(node.status(&kept).await? == 200);
    let opened = startup::events(&node.process, "data_dir_opened");
    let dir = opened.first().and_then(|event| event["folder"].as_str()).context("no directory")?;
    retry("the saved counter", async || {
        let saved = fs::read(Path::new(dir).join("counters/lasting"))?;
        ensure!(String::from_utf8_lossy(&saved).contains("acme"), "it is not saved yet");
        Ok(())
    })
    .await?;
    drop(node);

    let node = Node::start(&mut host.serve("tollgate.yaml")?).await?;
    // A forgotten key would get 401, and a forgotten counter 200.
    ensure!(node.status(&kept).await? == 429, "the key or its counter is gone");
    ensure!(node.status(&revoked).await? == 403, "the revocation is gone");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_file_finds_its_own_data() -> anyhow::Result<()> {
    let host = Host::new()?;
    let upstream = Upstream::start().await?;
    // The layout of a ConfigMap's volume.
    host.write("etc/..1/tollgate.yaml", &upstream, "")?;
    symlink("..1", host.path("etc/..data"))?;
    symlink("..data/tollgate.yaml", host.path("etc/tollgate.yaml"))?;
    let node = Node::start(&mut host.serve("etc/tollgate.yaml")?).await?;
    let (key, _) = host.create_key("acme")?;

    let mut twin = host.serve("etc/tollgate.yaml")?;
    twin.env("TOLLGATE_ADMIN_SOCKET", host.path("twin.sock"));
    let message = refusal(&mut Process::start("twin", &mut twin)?).await?;
    ensure!(message.contains("in use"), "{message}");
    drop(node);

    host.write("other/tollgate.yaml", &upstream, "")?;
    let other = Node::start(&mut host.serve("other/tollgate.yaml")?).await?;
    ensure!(other.status(&key).await? == 401, "another file has the key");
    drop(other);

    host.write("etc/..2/tollgate.yaml", &upstream, "# edited\n")?;
    fs::remove_file(host.path("etc/..data"))?;
    symlink("..2", host.path("etc/..data"))?;
    fs::remove_dir_all(host.path("etc/..1"))?;
    let node =
        Node::start(host.serve("../etc/tollgate.yaml")?.current_dir(host.path("other"))).await?;
    ensure!(node.status(&key).await? == 200, "the key is gone");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_default_directory_is_refused() -> anyhow::Result<()> {
    let host = Host::new()?;
    let upstream = Upstream::start().await?;
    for name in ["a.yaml", "b.yaml"] {
        host.write(name, &upstream, "")?;
    }
    let serve = |file: &str, state: &str| {
        let mut command = host.serve(file)?;
        command.env("STATE_DIRECTORY", host.path(state));
        anyhow::Ok(command)
    };
    drop(Node::start(&mut serve("a.yaml", "state")?).await?);
    let message = refusal(&mut Process::start("b", &mut serve("b.yaml", "state")?)?).await?;
    ensure!(message.contains("a.yaml") && message.contains("`node.data_dir`"), "{message}");

    // Not even root can write below a file.
    let message = refusal(&mut Process::start("b", &mut serve("b.yaml", "a.yaml/state")?)?).await?;
    ensure!(message.contains("mount a volume") && message.contains("off"), "{message}");
    host.write("b.yaml", &upstream, "node: {data_dir: off}\n")?;
    let node = Node::start(&mut serve("b.yaml", "a.yaml/state")?).await?;
    ensure!(node.status(&host.create_key("acme")?.0).await? == 200);
    ensure!(!host.path("off").exists());
    Ok(())
}

#[tokio::test]
async fn node_of_variables_keeps_its_counters() -> anyhow::Result<()> {
    let host = Host::new()?;
    fs::create_dir_all(host.path("runtime/config"))?;
    let limits =
        "{domain: d, descriptors: [{key: k, rate_limit: {unit: year, requests_per_unit: 1}}]}";
    fs::write(host.path("runtime/config/d.yaml"), limits)?;
    for expected in [200, 429] {
        let mut command = host.command()?;
        command.arg("serve").env("RUNTIME_ROOT", host.path("runtime")).env("LOG_FORMAT", "json");
        for prefix in ["", "GRPC_", "DEBUG_"] {
            command.env(format!("{prefix}HOST"), "127.0.0.1").env(format!("{prefix}PORT"), "0");
        }
        let mut process = Process::start("tollgate", command.env("TOLLGATE_DRAIN_NOTICE", "0s"))?;
        let address = startup::ready(&mut process).await?.http;
        let call = r#"{"domain": "d", "descriptors": [{"entries": [{"key": "k", "value": "v"}]}]}"#;
        ensure!(http::post(address, "/json", &[], call).await?.status == expected);
        stop(vec![process]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn node_of_variables_needs_a_place_for_its_counters() -> anyhow::Result<()> {
    let host = Host::new()?;
    fs::create_dir_all(host.path("runtime/config"))?;
    let mut command = host.command()?;
    command.arg("serve").env("RUNTIME_ROOT", host.path("runtime")).env_remove("HOME");
    for prefix in ["", "GRPC_", "DEBUG_"] {
        command.env(format!("{prefix}HOST"), "127.0.0.1").env(format!("{prefix}PORT"), "0");
    }
    let message = refusal(&mut Process::start("tollgate", &mut command)?).await?;
    ensure!(message.contains("`TOLLGATE_DATA_DIR`"), "{message}");
    Ok(())
}

#[tokio::test]
async fn cluster_keeps_limits_and_bans_by_default() -> anyhow::Result<()> {
    let site = Site::new(Some("os"))?.with_home();
    site.edit("  data_dir: data\n", "")?;
    site.edit("  durability: os\n", "")?;
    let limits = "limits:
  daily: {by: [client], limit: 1, window: 1d, algorithm: sliding_window}
  login: {by: [client], rate: 1/s, penalty: {min: 1d}}
";
    site.edit("limits:\n", limits)?;
    let node = &site.nodes[0];
    let processes = site.start(0).await?;
    node.sell(1).await?;
    for limit in ["daily", "login"] {
        retry("a denial", async || {
            ensure!(node.decide("/v1/check", &charge(limit, "ann", 1)).await?.status == 429);
            Ok(())
        })
        .await?;
    }
    stop(processes).await?;

    let _processes = site.start(1).await?;
    for limit in ["daily", "login"] {
        let response = retry("a decision", async || {
            let response = node.decide("/v1/check", &charge(limit, "ann", 1)).await?;
            ensure!(!response.status.is_server_error(), "{}", response.text());
            Ok(response)
        })
        .await?;
        let body: Value = serde_json::from_slice(&response.body)?;
        let wait = body["retry_after_seconds"].as_f64().unwrap_or(0.0);
        ensure!(response.status == 429 && wait > 3_600.0, "{limit}: {body}");
    }
    Ok(())
}
