//! What `deploy/compose` describes, started as processes of this machine: its commands, variables
//! and mounts, with its configuration and its Envoy's.
//!
//! Only addresses and paths differ: service names become loopback ports, and mounts a temporary
//! directory.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{binary, python, startup};

use crate::deploy::files::{
    Image, SHUTDOWN_SECONDS, deploy_dir, expect_accepted, expect_known, expect_pinned,
    expect_valid_config, text,
};

/// Where Compose puts secrets.
const SECRETS: &str = "/run/secrets/";

/// The services of the compose file, and where their files lie here.
struct ComposeProject {
    services: serde_json::Map<String, Value>,
    /// A container's paths and this machine's, for all services.
    mounted: BTreeMap<String, PathBuf>,
    here: TempDir,
}

impl ComposeProject {
    fn read(python: &Path) -> anyhow::Result<Self> {
        let mut file = python::yaml(python, &deploy_dir().join("compose/compose.yaml"))?.remove(0);
        let here = tempfile::tempdir()?;
        let mut mounted = BTreeMap::new();
        for name in file["secrets"].as_object().context("no secrets")?.keys() {
            let path = here.path().join(name);
            fs::write(&path, "the secret of three nodes under test")?;
            mounted.insert(format!("{SECRETS}{name}"), path);
        }
        let services = file["services"].as_object_mut().context("no services")?;
        let services = std::mem::take(services);
        for volume in services.values().flat_map(|service| list(&service["volumes"])) {
            let (source, target) = volume.split_once(':').context("no target")?;
            if file["volumes"].get(source).is_some() {
                continue;
            }
            let target = target.strip_suffix(":ro").context("may be written to")?;
            text(&format!("compose/{source}"))?;
            mounted.insert(target.to_owned(), here.path().join(source));
        }
        Ok(Self { services, mounted, here })
    }

    /// The services that run Tollgate.
    fn nodes(&self) -> impl Iterator<Item = (&String, &Value)> {
        let is_node = |service: &Value| {
            service["image"].as_str().is_some_and(|it| it.starts_with("tollgate:"))
        };
        self.services.iter().filter(move |(_, service)| is_node(service))
    }

    /// A text with this machine's paths in it. Each container has the folders of its own that the
    /// compose file lets it write to.
    fn localize(&self, name: &str, text: &str) -> anyhow::Result<String> {
        let mut replaced = text.to_owned();
        for (target, path) in &self.mounted {
            replaced = replaced.replace(target, &path.to_string_lossy());
        }
        for written in list(&self.services[name]["tmpfs"]) {
            let own = self.here.path().join(name);
            fs::create_dir_all(&own)?;
            let target = written.split(':').next().unwrap_or(written);
            replaced = replaced.replace(target, &own.to_string_lossy());
        }
        for (source, target) in
            list(&self.services[name]["volumes"]).filter_map(|it| it.split_once(':'))
        {
            if replaced == target {
                replaced = self.here.path().join(source).to_string_lossy().into_owned();
            }
        }
        Ok(replaced)
    }

    /// `tollgate` as the container of this name runs it, with other arguments where there are some.
    fn command(&self, name: &str, arguments: Option<&[String]>) -> anyhow::Result<Command> {
        let service = &self.services[name];
        let mut command = binary::command()?;
        for argument in list(&service["command"]).filter(|_| arguments.is_none()) {
            command.arg(self.localize(name, argument)?);
        }
        command.args(arguments.unwrap_or_default());
        for (variable, value) in Image::read()?.environment() {
            let local = self.localize(name, value)?;
            ensure!(!value.starts_with('/') || local != value, "{variable} is on no volume");
            command.env(variable, local);
        }
        // Here the volumes are folders.
        command.env_remove("TOLLGATE_REQUIRE_VOLUME");
        for (variable, value) in service["environment"].as_object().into_iter().flatten() {
            command.env(variable, value.as_str().context("no text")?);
        }
        Ok(command)
    }

    /// Writes the nodes' configuration with ports of this machine, which are held.
    fn configure(&self, python: &Path) -> anyhow::Result<Vec<HeldPort>> {
        let mut config =
            python::yaml(python, &deploy_dir().join("compose/cluster.yaml"))?.remove(0);
        let mut held = Vec::new();
        for member in
            config["cluster"]["members"].as_object_mut().context("no members")?.values_mut()
        {
            let host = member["address"].as_str().and_then(|address| address.strip_suffix(":7600"));
            let host = host.with_context(|| format!("another port: {member}"))?;
            ensure!(self.nodes().any(|(name, _)| name == host), "no service {host}");
            let port = HeldPort::any()?;
            member["address"] = json!(port.address()?);
            held.push(port);
        }
        let any = json!({"address": "127.0.0.1:0"});
        config["listeners"] = json!({"grpc": any, "http": any, "admin": any});
        config["node"] = json!({"workers": 1, "shutdown_delay": "0s"});
        let (name, _) = self.nodes().next().context("no nodes")?;
        fs::write(
            self.here.path().join("cluster.yaml"),
            self.localize(name, &config.to_string())?,
        )?;
        Ok(held)
    }
}

/// The texts of a list, of which there may be none.
pub(crate) fn list(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Rewrites every address in Envoy's bootstrap with the callback.
pub(crate) fn readdress(
    value: &mut Value,
    resolve: &impl Fn(&str, u64) -> anyhow::Result<SocketAddr>,
) -> anyhow::Result<()> {
    if let Some(address) = value.get_mut("socket_address") {
        let host = address["address"].as_str().context("no address")?;
        let resolved = resolve(host, address["port_value"].as_u64().context("no port")?)?;
        *address = json!({"address": resolved.ip(), "port_value": resolved.port()});
        return Ok(());
    }
    match value {
        Value::Object(inner) => inner.values_mut().try_for_each(|value| readdress(value, resolve)),
        Value::Array(inner) => inner.iter_mut().try_for_each(|value| readdress(value, resolve)),
        _ => Ok(()),
    }
}

#[test]
fn services_match_binary_and_shutdown_time() -> anyhow::Result<()> {
    let name = "deploy::compose::services_match_binary_and_shutdown_time";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    expect_valid_config(&text("compose/cluster.yaml")?, SECRETS)?;
    let project = ComposeProject::read(&python)?;
    for service in project.services.values() {
        expect_pinned(service["image"].as_str().context("no image")?)?;
        for awaited in service["depends_on"].as_object().into_iter().flatten() {
            ensure!(project.services.contains_key(awaited.0), "no service {}", awaited.0);
        }
    }
    ensure!(project.nodes().count() == 3, "{} nodes", project.nodes().count());
    for (name, node) in project.nodes() {
        expect_accepted(&list(&node["command"]).collect::<Vec<_>>())?;
        for variable in node["environment"].as_object().context("no environment")?.keys() {
            expect_known(variable)?;
        }
        let end = node["stop_grace_period"].as_str().and_then(|end| end.strip_suffix('s'));
        let end: u64 = end.context("no time to end")?.parse()?;
        ensure!(end > SHUTDOWN_SECONDS, "{name} is killed after {end} s");
    }
    // One of them builds the image for all.
    let builds: Vec<_> = project.nodes().filter_map(|(_, node)| node.get("build")).collect();
    let [build] = builds.as_slice() else { anyhow::bail!("{builds:?}") };
    let context =
        deploy_dir().join("compose").join(build["context"].as_str().context("no context")?);
    let recipe = context.join(build["dockerfile"].as_str().context("no recipe")?);
    ensure!(recipe.is_file() && context.join("Cargo.toml").is_file(), "{build}");
    Ok(())
}

/// Without a health check, `up --wait` returns before Envoy listens.
#[test]
fn envoy_services_have_health_checks() -> anyhow::Result<()> {
    let name = "deploy::compose::envoy_services_have_health_checks";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    for path in ["compose/compose.yaml", "agent/compose.yaml"] {
        let file = python::yaml(&python, &deploy_dir().join(path))?.remove(0);
        let test: Vec<_> = list(&file["services"]["envoy"]["healthcheck"]["test"]).collect();
        // Envoy's image has neither curl nor wget.
        ensure!(test.starts_with(&["CMD", "bash"]), "{path}: {test:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compose_limit_survives_node_loss() -> anyhow::Result<()> {
    let name = "deploy::compose::compose_limit_survives_node_loss";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let project = ComposeProject::read(&python)?;
    let _held = project.configure(&python)?;
    let mut started = Vec::new();
    for (name, _) in project.nodes() {
        started.push((name, Process::start(name, &mut project.command(name, None)?)?));
    }
    let mut decide = BTreeMap::new();
    for (name, process) in &mut started {
        decide.insert(name.as_str(), startup::ready(process).await?.decide);
        let health = project.command(name, Some(&Image::read()?.health_check()?))?.output()?;
        ensure!(health.status.success(), "{name}: {health:?}");
    }

    let upstream = Upstream::start().await?;
    let mut bootstrap = python::yaml(&python, &deploy_dir().join("compose/envoy.yaml"))?.remove(0);
    readdress(&mut bootstrap, &|host: &str, port: u64| match (host, port) {
        ("127.0.0.1", 9901) | ("0.0.0.0", 10_000) => Ok(SocketAddr::from(([127, 0, 0, 1], 0))),
        ("api", 8080) => Ok(upstream.address()),
        (host, 8081) => decide.get(host).copied().with_context(|| format!("no node {host}")),
        _ => anyhow::bail!("nothing listens at {host}:{port}"),
    })?;
    let envoy = Envoy::start_text(&binary, &bootstrap.to_string(), &[]).await?;
    envoy.expect("/", &[("x-user", "alice")], &[200, 200, 429, 429, 429, 429]).await?;
    envoy.expect("/", &[("x-user", "bob")], &[200, 200, 429]).await?;
    envoy.expect("/", &[], &[200, 200, 200]).await?;
    ensure!(upstream.received() == 7, "{} arrived", upstream.received());

    // Envoy still considers the node healthy and retries failed calls on another.
    let (_, mut ended) = started.remove(0);
    ended.signal(Signal::Terminate)?;
    ended.wait_exit(Duration::from_secs(SHUTDOWN_SECONDS)).await?;
    envoy.expect("/", &[("x-user", "carol")], &[200, 200, 429, 429, 429, 429]).await
}
