//! The environment of envoyproxy/ratelimit: a node that is started by its variables alone.
//!
//! The server crate tests each variable's meaning. These tests check that a process started with
//! them serves, reloads, warns, and refuses unsafe settings.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tollgate_tests::binary;
use tollgate_tests::http;
use tollgate_tests::issuer;
use tollgate_tests::printed::has_values;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::rls::{
    RateLimitRequest, RateLimitResponse, RateLimitServiceClient, admitted, request,
};
use tollgate_tests::startup::{self, Addresses, events, loopback};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, STOP_TIMEOUT};
use tollgate_tests::wait::{self, Probe};
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The configuration in the working directory of a process that is started without `--config`.
const LOCAL_CONFIG: &str = r#"
node: {workers: 1, shutdown_delay: 0s}
listeners:
  grpc: {address: "127.0.0.1:0"}
  http: {address: "127.0.0.1:0"}
  admin: {address: "127.0.0.1:0"}
telemetry: {log_format: json}
limits: {beside: {by: [client], limit: 1, window: 1h}}
"#;

fn limits(number: u32) -> String {
    format!(
        "domain: d\ndescriptors: [{{key: k, rate_limit: {{unit: year, requests_per_unit: {number}}}}}]"
    )
}

/// Releases of a runtime directory, and the link to the current one.
struct Runtime(TempDir);

impl Runtime {
    fn new() -> anyhow::Result<Self> {
        Ok(Self(tempfile::tempdir()?))
    }

    fn root(&self) -> PathBuf {
        self.0.path().join("current")
    }

    /// Writes a release with this file of limits.
    fn release(&self, name: &str, yaml: &str) -> anyhow::Result<()> {
        let dir = self.0.path().join(name).join("ratelimit/config");
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("a.yaml"), yaml)?;
        Ok(())
    }

    /// Makes a release the current one, as the reference expects it: by one rename of a link.
    fn swap(&self, name: &str) -> anyhow::Result<()> {
        let next = self.0.path().join("next");
        symlink(name, &next)?;
        fs::rename(next, self.root())?;
        Ok(())
    }
}

/// A process and where it listens.
struct Node {
    process: Process,
    decide: SocketAddr,
    http: SocketAddr,
    admin: SocketAddr,
}

/// A process with these variables, which may end at once.
fn spawn(dir: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> anyhow::Result<Process> {
    let mut command = binary::command()?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.join("admin.sock")).env("HOME", dir);
    command
        .env("LOG_FORMAT", "json")
        .env("TOLLGATE_DRAIN_NOTICE", "0s")
        .envs(variables.iter().copied());
    loopback(&mut command);
    Process::start("tollgate", command.args(arguments))
}

impl Node {
    async fn start(runtime: &Runtime, variables: &[(&str, &str)]) -> anyhow::Result<Self> {
        let root = runtime.root().display().to_string();
        let mut all = vec![("RUNTIME_ROOT", &*root), ("RUNTIME_SUBDIRECTORY", "ratelimit")];
        all.extend(variables);
        Self::ready(spawn(runtime.0.path(), &["serve"], &all)?).await
    }

    async fn ready(mut process: Process) -> anyhow::Result<Self> {
        let Addresses { decide, http, admin } = startup::ready(&mut process).await?;
        Ok(Self { process, decide, http, admin })
    }

    async fn channel(&self) -> anyhow::Result<Channel> {
        Ok(Endpoint::from_shared(format!("http://{}", self.decide))?.connect().await?)
    }

    async fn check(&self) -> anyhow::Result<Result<RateLimitResponse, tonic::Status>> {
        let mut client = RateLimitServiceClient::new(self.channel().await?);
        let message: RateLimitRequest = request("d", &[("k", "v")]);
        Ok(client.should_rate_limit(message).await.map(tonic::Response::into_inner))
    }

    async fn health(&self) -> anyhow::Result<ServingStatus> {
        let mut client = HealthClient::new(self.channel().await?);
        let message = HealthCheckRequest { service: "ratelimit".into() };
        Ok(client.check(message).await?.into_inner().status())
    }

    async fn expect_limit_soon(&self, number: u32) -> anyhow::Result<()> {
        wait::until("the new limit", TIMEOUT, async || match self.check().await {
            Ok(Ok(response)) if limit(&response) == Some(number) => Probe::Ready(()),
            Ok(response) => Probe::NotYet(format!("{response:?}")),
            Err(error) => Probe::Never(format!("{error:#}")),
        })
        .await
    }

    async fn stop(mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Terminate)?;
        let exit = self.process.wait_exit(STOP_TIMEOUT).await?;
        ensure!(exit.success(), "{exit}");
        Ok(())
    }
}

#[tokio::test]
async fn environment_starts_node_and_follows_symlink() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    runtime.release("one", &limits(2))?;
    runtime.release("two", &limits(9))?;
    runtime.swap("one")?;
    let data = runtime.0.path().join("data").display().to_string();
    let redis = [
        ("TOLLGATE_SINGLE_REPLICA", "true"),
        ("TOLLGATE_DATA_DIR", &data),
        ("REDIS_URL", "redis:6379"),
        ("REDIS_SOCKET_TYPE", "tcp"),
        ("BACKEND_TYPE", "redis"),
        ("LIMIT_RESPONSE_HEADERS_ENABLED", "true"),
    ];
    let node = Node::start(&runtime, &redis).await?;
    let response = node.check().await??;
    ensure!(admitted(&response)? && limit(&response) == Some(2), "{response:?}");
    let names: Vec<_> = response.response_headers_to_add.iter().map(|h| h.key.as_str()).collect();
    ensure!(names == ["RateLimit-Limit", "RateLimit-Remaining", "RateLimit-Reset"], "{names:?}");
    ensure!(admitted(&node.check().await??)? && !admitted(&node.check().await??)?);
    let ignored = events(&node.process, "environment_ignored");
    ensure!(ignored.len() == 1, "{ignored:?}");
    ensure!(ignored[0]["names"] == "BACKEND_TYPE, REDIS_SOCKET_TYPE, REDIS_URL", "{ignored:?}");
    ensure!(ignored[0]["level"] == "WARN", "{ignored:?}");

    runtime.swap("two")?;
    node.expect_limit_soon(9).await?;
    runtime.release("two", &limits(8))?;
    node.expect_limit_soon(8).await?;
    node.stop().await
}

#[tokio::test]
async fn single_replica_keeps_its_counters() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    runtime.release("one", &limits(1))?;
    runtime.swap("one")?;
    let redis = ("REDIS_URL", "redis:6379");
    let mut refused = spawn(runtime.0.path(), &["serve"], &[redis])?;
    ensure!(refused.wait_exit(TIMEOUT).await?.code() == Some(3));
    let data = runtime.0.path().join("data").display().to_string();
    let variables = [
        redis,
        ("TOLLGATE_SINGLE_REPLICA", "true"),
        ("TOLLGATE_DATA_DIR", &data),
        ("USE_CALENDAR_YEAR_RATE_LIMIT", "true"),
        ("YEAR_RATE_LIMIT_START_MONTH", "April"),
    ];
    for is_admitted in [true, false] {
        let node = Node::start(&runtime, &variables).await?;
        let response = node.check().await??;
        ensure!(admitted(&response)? == is_admitted, "{response:?}");
        let reset = response.statuses[0].duration_until_reset.context("no reset")?;
        // Rounded, so that the time of the call does not matter.
        let day = (issuer::now() + u64::try_from(reset.seconds)? + 43_200) / 86_400;
        let first_of_april = |year: u64| 365 * (year - 1970) + (year - 1968) / 4 + 90;
        ensure!((2026..2100).any(|year| first_of_april(year) == day), "{response:?}");
        node.stop().await?;
    }
    Ok(())
}

#[tokio::test]
async fn local_file_applies_without_variables() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    runtime.release("one", &limits(2))?;
    runtime.swap("one")?;
    let dir = runtime.0.path();
    fs::write(dir.join("tollgate.yaml"), LOCAL_CONFIG)?;
    let mut command = binary::command()?;
    command.current_dir(dir).env(ADMIN_SOCKET_VARIABLE, dir.join("admin.sock"));
    let node = Node::ready(Process::start("tollgate", command.arg("serve"))?).await?;
    let rules = http::get(node.admin, "/rlconfig", &[]).await?;
    ensure!(rules.text().contains("beside"), "{rules:?}");
    node.stop().await
}

#[tokio::test]
async fn calls_fail_until_files_are_valid() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    runtime.release("one", "domain: ''")?;
    runtime.swap("one")?;
    let node = Node::start(&runtime, &[("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", "1")]).await?;
    let error = node.check().await?.err().context("an answer without a configuration")?;
    ensure!(error.code() == tonic::Code::Unknown, "{error:?}");
    ensure!(error.message() == "no rate limit configuration loaded", "{error:?}");
    ensure!(node.health().await? == ServingStatus::NotServing);
    ensure!(http::get(node.http, "/healthcheck", &[]).await?.status == 500);
    ensure!(http::get(node.admin, "/readyz", &[]).await?.status == 503);
    ensure!(http::get(node.admin, "/livez", &[]).await?.status == 200);
    let output = http::get(node.admin, "/rlconfig", &[]).await?.text().into_owned();
    ensure!(output.contains("config file cannot have empty domain"), "{output}");
    let metrics = http::get(node.admin, "/metrics", &[]).await?.text().into_owned();
    ensure!(metrics.contains("tollgate_config_last_reload_success 0"), "{metrics}");
    ensure!(metrics.contains("reason=\"not_loaded\"} 1"), "{metrics}");

    runtime.release("one", &limits(5))?;
    node.expect_limit_soon(5).await?;
    ensure!(http::get(node.admin, "/readyz", &[]).await?.status == 200);
    wait::until("health", TIMEOUT, async || match node.health().await {
        Ok(ServingStatus::Serving) => Probe::Ready(()),
        Ok(status) => Probe::NotYet(format!("{status:?}")),
        Err(error) => Probe::Never(format!("{error:#}")),
    })
    .await?;
    ensure!(http::get(node.http, "/healthcheck", &[]).await?.status == 200);
    node.stop().await
}

#[tokio::test]
async fn late_runtime_root_loads_immediately() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    let node = Node::start(&runtime, &[]).await?;
    let error = node.check().await?.err().context("an answer without a configuration")?;
    ensure!(error.code() == tonic::Code::Unknown, "{error:?}");
    // The reference's default: health waits for nothing.
    ensure!(node.health().await? == ServingStatus::Serving);

    // Well before the next poll of the files, which is after 30 s.
    runtime.release("one", &limits(5))?;
    runtime.swap("one")?;
    node.expect_limit_soon(5).await?;
    node.stop().await
}

#[tokio::test]
async fn sibling_and_nested_files_load() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    let dir = runtime.root().join("ratelimit");
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("config.yml"), limits(5))?;
    let node = Node::start(&runtime, &[]).await?;
    node.expect_limit_soon(5).await?;
    fs::remove_file(dir.join("config.yml"))?;
    fs::create_dir_all(dir.join("config/team"))?;
    fs::write(dir.join("config/team/a.yaml"), limits(7))?;
    node.expect_limit_soon(7).await?;
    node.stop().await
}

#[tokio::test]
async fn unsafe_variables_prevent_startup() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let variables = [("GRPC_SERVER_USE_TLS", "true"), ("GRPC_SERVER_TLS_KEY", "none.key")];
    let mut variables = variables.to_vec();
    variables.push(("SHADOW_MODE", "yes"));
    for arguments in [&["serve"] as &[_], &["check", "--env"]] {
        let mut process = spawn(dir.path(), arguments, &variables)?;
        let exit = process.wait_exit(TIMEOUT).await?;
        ensure!(exit.code() == Some(3), "{exit}");
        let stderr = process.stderr().all().join("\n");
        for values in [["GRPC_SERVER_TLS_CERT", "GRPC_SERVER_USE_TLS"], ["SHADOW_MODE", "yes"]] {
            let mut errors = stderr.split("error:").map(|error| error.replace('\n', " "));
            ensure!(errors.any(|error| has_values(&error, &values)), "no {values:?} in\n{stderr}");
        }
        ensure!(!stderr.contains("listening"), "{stderr}");
    }
    Ok(())
}

#[tokio::test]
async fn check_lists_variables_without_secrets() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let variables = [
        ("REDIS_AUTH", "hunter2"),
        ("RUNTIME_ROOT", "/data"),
        ("TOLLGATE_SINGLE_REPLICA", "true"),
        ("TOLLGATE_DATA_DIR", "off"),
    ];
    let mut process = spawn(dir.path(), &["check", "--env"], &variables)?;
    let exit = process.wait_exit(TIMEOUT).await?;
    ensure!(exit.success(), "{exit}");
    let output = process.stdout().all().join("\n");
    for (name, value) in
        [("REDIS_AUTH", "(set)"), ("RUNTIME_ROOT", "\"/data\""), ("USE_STATSD", "-")]
    {
        let is_line = |line: &str| {
            let mut words = line.split_whitespace();
            words.next() == Some(name) && words.next() == Some(value)
        };
        ensure!(output.lines().any(is_line), "no {name} {value} in\n{output}");
    }
    ensure!(!output.contains("hunter2"), "{output}");
    Ok(())
}

#[tokio::test]
async fn file_overrides_variables_with_warning() -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    runtime.release("one", &limits(2))?;
    let file = runtime.0.path().join("tollgate.yaml");
    let yaml = "
node: {shutdown_delay: 0s}
listeners:
  grpc: {address: '127.0.0.1:0'}
  http: {address: '127.0.0.1:0'}
  admin: {address: '127.0.0.1:0'}
ratelimit_files: [one/ratelimit/config]
telemetry: {log_format: json}
";
    fs::write(&file, yaml)?;
    let file = file.display().to_string();
    let variables = [("SHADOW_MODE", "true"), ("GRPC_SERVER_USE_TLS", "true")];
    let node = Node::ready(spawn(runtime.0.path(), &["serve", "-c", &file], &variables)?).await?;
    let overridden = events(&node.process, "environment_overridden");
    ensure!(overridden.len() == 1, "{overridden:?}");
    let names = overridden[0]["names"].as_str().unwrap_or_default();
    ensure!(names.contains("SHADOW_MODE") && names.contains("GRPC_SERVER_USE_TLS"), "{names}");
    for admits in [true, true, false] {
        ensure!(admitted(&node.check().await??)? == admits, "SHADOW_MODE won");
    }
    node.stop().await
}

fn limit(response: &RateLimitResponse) -> Option<u32> {
    let current = response.statuses.first()?.current_limit.as_ref()?;
    Some(current.requests_per_unit)
}
