//! The example that envoyproxy/ratelimit ships: its limits and its variables as they stand there,
//! its Envoy with nothing changed but addresses, and what its own integration tests expect of them.
//!
//! The files are not ours, so they are read from a checkout: `TOLLGATE_RATELIMIT_EXAMPLES` names
//! its folder `examples`. Without it these tests skip by name; what they rest on is tested with
//! files of our own in `semantics.rs`.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::ensure;
use tempfile::TempDir;
use tollgate_tests::binary;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::process::Process;
use tollgate_tests::skip::skip;
use tollgate_tests::startup::{self, loopback};
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::upstream::{self, Upstream};
use tollgate_tests::wait::{self, Probe};

const DIR_VARIABLE: &str = "TOLLGATE_RATELIMIT_EXAMPLES";

const TIMEOUT: Duration = Duration::from_secs(15);

/// Seconds that a test needs before the minute window rolls over.
const HEADROOM_SECONDS: u64 = 20;

/// The variables of docker-compose-example.yml and of the integration tests' own compose file; the
/// folder is where the example is mounted.
const VARIABLES: [(&str, &str); 9] = [
    ("USE_STATSD", "true"),
    ("STATSD_HOST", "statsd"),
    ("STATSD_PORT", "9125"),
    ("LOG_LEVEL", "debug"),
    ("REDIS_SOCKET_TYPE", "tcp"),
    ("REDIS_URL", "redis:6379"),
    ("RUNTIME_SUBDIRECTORY", "ratelimit"),
    ("RUNTIME_WATCH_ROOT", "false"),
    ("RESPONSE_DYNAMIC_METADATA", "true"),
];

struct Example {
    envoy: Envoy,
    upstream: Upstream,
    _tollgate: Process,
    _data: TempDir,
}

impl Example {
    async fn start(name: &str) -> anyhow::Result<Option<Self>> {
        let Some(dir) = std::env::var_os(DIR_VARIABLE).map(PathBuf::from) else {
            skip(name, &format!("no {DIR_VARIABLE}"));
            return Ok(None);
        };
        let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(None) };
        let data = tempfile::tempdir()?;
        symlink(dir.join("ratelimit"), data.path().join("ratelimit"))?;
        let (tollgate, decide) = start_tollgate(data.path()).await?;
        let upstream = Upstream::start().await?;
        let proxy = fs::read_to_string(dir.join("envoy/proxy.yaml"))?;
        let proxy = with_addresses(&proxy, decide, upstream.address());
        // As docker-compose-example.yml starts it: the cluster's name is a value in a descriptor.
        let arguments = ["--service-node", "proxy", "--service-cluster", "proxy"];
        let envoy = Envoy::start_text(&binary, &proxy, &arguments).await?;
        wait_for_headroom().await?;
        Ok(Some(Self { envoy, upstream, _tollgate: tollgate, _data: data }))
    }
}

async fn start_tollgate(data: &Path) -> anyhow::Result<(Process, SocketAddr)> {
    let mut command = binary::command()?;
    command.env(ADMIN_SOCKET_VARIABLE, data.join("admin.sock"));
    command.env("RUNTIME_ROOT", data).env("LOG_FORMAT", "json").envs(VARIABLES);
    command.env("TOLLGATE_SINGLE_REPLICA", "true").env("TOLLGATE_DATA_DIR", data.join("counters"));
    loopback(&mut command);
    let mut process = Process::start("tollgate", command.arg("serve"))?;
    let decide = startup::ready(&mut process).await?.decide;
    Ok((process, decide))
}

/// The bootstrap with hosts that this machine knows: the names of the compose file's containers are
/// the only ones in it.
fn with_addresses(proxy: &str, decide: SocketAddr, upstream: SocketAddr) -> String {
    let mut port = None;
    let mut lines = Vec::new();
    for line in proxy.lines() {
        let (indent, text) = line.split_at(line.len() - line.trim_start().len());
        let host = match text {
            "address: ratelimit" => Some(decide.port()),
            "address: envoy-mock" => Some(upstream.port()),
            "address: 0.0.0.0" => Some(0),
            _ => None,
        };
        if host.is_some() {
            port = host;
            lines.push(format!("{indent}address: 127.0.0.1"));
        } else if let (true, Some(port)) = (text.starts_with("port_value:"), port) {
            lines.push(format!("{indent}port_value: {port}"));
        } else {
            lines.push(line.to_owned());
        }
    }
    lines.join("\n")
}

/// The example's windows are minutes that begin with the clock's.
#[expect(clippy::disallowed_methods, reason = "the windows of a real process turn with the clock")]
async fn wait_for_headroom() -> anyhow::Result<()> {
    wait::until("room in the minute", Duration::from_secs(HEADROOM_SECONDS + 5), async || {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        match 60 - now.as_secs() % 60 {
            left if left > HEADROOM_SECONDS => Probe::Ready(()),
            left => Probe::NotYet(format!("{left} s")),
        }
    })
    .await
}

#[tokio::test]
async fn example_passes_its_integration_tests() -> anyhow::Result<()> {
    let name = "ratelimit::reference_example::example_passes_its_integration_tests";
    let Some(example) = Example::start(name).await? else { return Ok(()) };
    // The route that names clusters: 1 a minute for proxy → mock.
    example.envoy.expect("/test", &[], &[200, 429]).await?;
    example.envoy.expect("/header", &[("foo", "a")], &[200, 200, 429]).await?;
    example
        .envoy
        .expect("/twoheader", &[("foo", "pelle"), ("baz", "not-so-shady")], &[200, 200, 200, 429])
        .await?;
    // A shadow never stops anybody.
    example.envoy.expect("/twoheader", &[("foo", "pelle"), ("baz", "shady")], &[200; 6]).await?;
    example.envoy.expect("/unspec", &[("unspec", "unspecified_value")], &[200, 200, 429]).await?;
    // A request without the header has no descriptor.
    example.envoy.expect("/unspec", &[], &[200; 4]).await
}

#[tokio::test]
async fn example_limits_replace_each_other() -> anyhow::Result<()> {
    let name = "ratelimit::reference_example::example_limits_replace_each_other";
    let Some(example) = Example::start(name).await? else { return Ok(()) };
    let banned = [("foo", "bkthomps"), ("bar", "banned")];
    example.envoy.expect("/twoheader", &banned, &[429]).await?;
    let with = |destination| {
        [banned[0], banned[1], ("source_cluster", "proxy"), ("destination_cluster", destination)]
    };
    example.envoy.expect("/fourheader", &with("mock"), &[429]).await?;
    example.envoy.expect("/fourheader", &with("override"), &[200, 200, 429]).await?;
    let mine = [("foo", "my_foo"), ("bar", "bkthomps"), ("source_cluster", "proxy")];
    let to = |destination| [mine[0], mine[1], mine[2], ("destination_cluster", destination)];
    example.envoy.expect("/fourheader", &to("bkthomps"), &[200, 200, 429]).await?;
    example.envoy.expect("/fourheader", &to("not_bkthomps"), &[200, 429]).await?;
    let account =
        [mine[0], mine[1], mine[2], ("destination_cluster", "fake"), ("category", "account")];
    example.envoy.expect("/fiveheader", &account, &[200, 200, 200, 200, 429]).await
}

#[tokio::test]
async fn example_quota_is_shared() -> anyhow::Result<()> {
    let name = "ratelimit::reference_example::example_quota_is_shared";
    let Some(example) = Example::start(name).await? else { return Ok(()) };
    // Two services share it: 1 and 2 a minute, and the request passes while one has some left.
    example.envoy.expect("/quota", &[], &[200, 200, 429]).await?;
    let arrived = example.upstream.received();
    ensure!(arrived == 2, "{arrived} requests reached the upstream");
    let response = example.envoy.get("/", &[]).await?;
    ensure!(response.status == 404 && !response.text().contains(upstream::BODY), "{response:?}");
    Ok(())
}

#[tokio::test]
async fn example_charges_after_the_response() -> anyhow::Result<()> {
    let name = "ratelimit::reference_example::example_charges_after_the_response";
    let Some(example) = Example::start(name).await? else { return Ok(()) };
    // The request peeks, and the end of the response charges 1 of 2. The reference's own test lets
    // a third pass: the request that finds exactly nothing left is not over yet.
    let mut statuses = Vec::new();
    for charged in 1_u64..=4 {
        let response = example.envoy.get("/tokenquota", &[]).await?;
        statuses.push(response.status.as_u16());
        let counter = "cluster.ratelimit.upstream_rq_total";
        // Envoy charges after responding, so wait for both calls.
        let calls = if response.status == 200 { 2 * charged } else { break };
        wait::until("the charge", TIMEOUT, async || match example.envoy.counter(counter).await {
            Ok(count) if count >= calls => Probe::Ready(()),
            Ok(count) => Probe::NotYet(format!("{count} calls")),
            Err(error) => Probe::Never(format!("{error:#}")),
        })
        .await?;
    }
    ensure!(statuses == [200, 200, 200, 429], "{statuses:?}");
    Ok(())
}
