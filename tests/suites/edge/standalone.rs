//! A standalone edge: it calls its nodes and can be hot restarted under load.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::printed::has_values;
use tollgate_tests::process::Process;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, STOP_TIMEOUT, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Clients that send continuously on kept-alive connections.
const CLIENTS: usize = 8;

/// Answers that they must have had before something else happens.
const RESPONSES: usize = 200;

/// A user who owns nothing here.
const NOBODY: u32 = 65_534;

/// A year: a window that rolls over in the middle of a run admits twice.
fn sections(upstream: SocketAddr) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}}}
limits: {{plan: {{by: [client], limit: 4, window: 365d}}}}
routes:
  - {{id: orders, match: {{path: /orders}}, auth: keys, limits: [plan], upstream: {{service: there}}}}
  - id: open
    match: {{path: /open}}
    auth: none
    on_unavailable: allow
    upstream: {{service: there}}
upstreams:
  there: {{endpoints: [\"{upstream}\"]}}
"
    )
}

/// An edge with a folder of its own.
pub(crate) struct StandaloneEdge {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
}

impl StandaloneEdge {
    pub(crate) async fn start(dir: &TempDir, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut command = binary::command()?;
        command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
        command.arg("edge").arg("--config").arg(dir.path().join("edge.yaml")).args(arguments);
        Self::start_with(command).await
    }

    /// Starts one by this command, which may be that of another binary.
    pub(crate) async fn start_with(mut command: Command) -> anyhow::Result<Self> {
        let mut process = Process::start("tollgate edge", &mut command)?;
        let ready = wait::until("a ready edge", TIMEOUT, async || match process.exited() {
            Ok(None) if startup::events(&process, "ready").is_empty() => {
                Probe::NotYet(process.log_tail())
            }
            Ok(None) => Probe::Ready(()),
            ended => Probe::Never(format!("{ended:?}\n{}", process.log_tail())),
        });
        ready.await?;
        Ok(Self { address: address_of(&process, "edge").context("no address")?, process })
    }
}

pub(super) fn address_of(process: &Process, listener: &str) -> Option<SocketAddr> {
    let listening = startup::events(process, "listening");
    let found = listening.iter().find(|event| event["listener"] == listener)?;
    found["address"].as_str()?.parse().ok()
}

/// The configuration directory of an edge that calls `node`.
fn config_dir(node: SocketAddr, upstream: SocketAddr) -> anyhow::Result<TempDir> {
    config_dir_with(node, &sections(upstream))
}

/// An edge's configuration directory with these sections, of which `upstreams` is the last.
pub(crate) fn config_dir_with(node: SocketAddr, sections: &str) -> anyhow::Result<TempDir> {
    let dir = tempfile::tempdir()?;
    let config = format!(
        "listeners:
  admin: {{address: \"127.0.0.1:0\"}}
  edge: {{address: \"127.0.0.1:0\", decision_service: nodes}}
telemetry: {{log_format: json}}
{sections}  nodes: {{endpoints: [\"{node}\"], protocol: http2}}
"
    );
    fs::write(dir.path().join("edge.yaml"), config)?;
    Ok(dir)
}

#[tokio::test]
async fn edges_share_limits_and_report_outages() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let mut node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let dirs = [(); 2].map(|()| config_dir(node.decide_addr(), upstream.address()));
    let [first, second] = dirs;
    let (first, second) = (first?, second?);
    let edges =
        [StandaloneEdge::start(&first, &[]).await?, StandaloneEdge::start(&second, &[]).await?];
    let created = node.run_json(&["keys", "create", "--client", "acme", "--user", "ann"])?;
    let key = created["key"].as_str().context("no key")?;
    for edge in &edges {
        let anonymous = http::get(edge.address, "/orders", &[]).await?;
        ensure!(anonymous.status == 401 && anonymous.text().contains("error"), "{anonymous:?}");
    }
    for left in (0..4).rev() {
        let presented = [("x-api-key", key), ("x-user-id", "root")];
        let response = http::get(edges[left % 2].address, "/orders", &presented).await?;
        ensure!(response.status == 200, "{left} left: {response:?}");
        ensure!(
            response.header("x-ratelimit-remaining") == Some(&*left.to_string()),
            "{response:?}"
        );
        let received = upstream.take_last()?;
        ensure!(received.headers["x-user-id"] == "ann", "{received:?}");
        ensure!(!received.headers.contains_key("x-api-key"), "{received:?}");
    }
    for edge in &edges {
        let over = http::get(edge.address, "/orders", &[("x-api-key", key)]).await?;
        ensure!(over.status == 429 && over.header("retry-after").is_some(), "{over:?}");
    }
    ensure!(upstream.received() == 4, "{} arrived", upstream.received());
    node.kill()?;
    let unknown = http::get(edges[0].address, "/orders", &[("x-api-key", key)]).await?;
    ensure!(unknown.status == 503 && unknown.header("retry-after").is_some(), "{unknown:?}");
    let forged = [("x-user-id", "root"), ("x.user.id", "root"), ("x-auth-any", "root")];
    let open = http::get(edges[0].address, "/open", &forged).await?;
    ensure!(open.status == 200 && open.header("x-ratelimit-degraded") == Some("1"), "{open:?}");
    let received = upstream.take_last()?;
    ensure!(!format!("{:?}", received.headers).contains("root"), "{received:?}");
    node.start_again().await?;
    wait::until("a decision", TIMEOUT, async || {
        match http::get(edges[0].address, "/orders", &[]).await {
            Ok(response) if response.status == 401 => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

/// Clients that reconnect only after `Connection: close`.
struct BackgroundLoad {
    clients: JoinSet<anyhow::Result<()>>,
    answered: Arc<AtomicUsize>,
    is_stopped: Arc<AtomicBool>,
}

impl BackgroundLoad {
    fn start(edge: SocketAddr) -> Self {
        let (answered, is_stopped) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        let mut clients = JoinSet::new();
        for _ in 0..CLIENTS {
            let (answered, is_stopped) = (Arc::clone(&answered), Arc::clone(&is_stopped));
            clients.spawn(async move {
                let mut stream = TcpStream::connect(edge).await?;
                while !is_stopped.load(Ordering::SeqCst) {
                    let result = tokio::time::timeout(TIMEOUT, round_trip(&mut stream)).await?;
                    if !result.context("a request has failed")? {
                        stream = TcpStream::connect(edge).await?;
                    }
                    answered.fetch_add(1, Ordering::SeqCst);
                }
                Ok(())
            });
        }
        Self { clients, answered, is_stopped }
    }

    /// Waits until they have had some more answers.
    async fn wait_responses(&mut self) -> anyhow::Result<()> {
        let expected = self.answered.load(Ordering::SeqCst) + RESPONSES;
        while self.answered.load(Ordering::SeqCst) < expected {
            if let Some(ended) = self.clients.try_join_next() {
                ended??;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn stop(mut self) -> anyhow::Result<usize> {
        self.is_stopped.store(true, Ordering::SeqCst);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(self.answered.load(Ordering::SeqCst))
    }
}

/// Sends a request, reads the response, and returns whether the connection stays open.
async fn round_trip(stream: &mut TcpStream) -> anyhow::Result<bool> {
    stream.write_all(b"GET /open HTTP/1.1\r\nhost: a\r\n\r\n").await?;
    let mut read = Vec::new();
    loop {
        ensure!(stream.read_buf(&mut read).await? > 0, "the connection ended before its answer");
        let text = String::from_utf8_lossy(&read).to_ascii_lowercase();
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        if body.len() >= length.context("no length")?.parse()? {
            ensure!(head.starts_with("http/1.1 200"), "{text}");
            return Ok(!head.contains("connection: close"));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hot_restart_fails_no_requests() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let dir = config_dir(node.decide_addr(), upstream.address())?;
    let mut edge = StandaloneEdge::start(&dir, &[]).await?;
    let mut load = BackgroundLoad::start(edge.address);
    for _ in 0..3 {
        load.wait_responses().await?;
        let next = StandaloneEdge::start(&dir, &["--take-over"]).await?;
        ensure!(next.address == edge.address, "{} and {}", next.address, edge.address);
        let exit = edge.process.wait_exit(STOP_TIMEOUT).await?;
        ensure!(exit.code() == Some(0), "{exit}\n{}", edge.process.log_tail());
        load.wait_responses().await?;
        edge = next;
    }
    // A successor that fails to start leaves the old edge serving.
    let config = fs::read_to_string(dir.path().join("edge.yaml"))?;
    fs::write(dir.path().join("edge.yaml"), config.replace("service: there", "service: nobody"))?;
    ensure!(StandaloneEdge::start(&dir, &["--take-over"]).await.is_err());
    load.wait_responses().await?;
    ensure!(edge.process.exited()?.is_none(), "{}", edge.process.log_tail());
    load.stop().await?;
    Ok(())
}

/// Whatever the file of the next edge adds, keeps or leaves out.
#[tokio::test]
async fn hot_restart_passes_every_listener() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let dir = config_dir(node.decide_addr(), upstream.address())?;
    let file = dir.path().join("edge.yaml");
    let config = fs::read_to_string(&file)?;
    let mut edge = StandaloneEdge::start(&dir, &[]).await?;
    let first = edge.address;
    let mut second = None;
    for has_second in [true, true, false] {
        let address = second.map_or("127.0.0.1:0".to_owned(), |it: SocketAddr| it.to_string());
        let others = if has_second { format!("{{address: \"{address}\"}}") } else { String::new() };
        let listener = format!("edge: {{additional_addresses: [{others}], address: \"{first}\"");
        fs::write(&file, config.replace("edge: {address: \"127.0.0.1:0\"", &listener))?;
        let next = StandaloneEdge::start(&dir, &["--take-over"]).await?;
        let exit = edge.process.wait_exit(STOP_TIMEOUT).await?;
        ensure!(exit.code() == Some(0), "{exit}\n{}", edge.process.log_tail());
        edge = next;
        let now = address_of(&edge.process, "edge_2");
        ensure!(
            now.is_some() == has_second && edge.address == first,
            "{}",
            edge.process.log_tail()
        );
        for address in [Some(first), now].into_iter().flatten() {
            let response = http::get(address, "/open", &[]).await?;
            ensure!(response.status == 200, "{address}: {response:?}");
        }
        match (second, now) {
            (Some(before), Some(now)) => ensure!(before == now, "{before} and {now}"),
            (Some(before), None) => {
                ensure!(TcpStream::connect(before).await.is_err(), "{before}");
                let log = edge.process.log_tail();
                ensure!(log.contains("hot_restart_addresses_dropped"), "{log}");
            }
            _ => second = now,
        }
    }
    Ok(())
}

#[tokio::test]
async fn failed_successor_returns_the_admin_socket() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let dir = config_dir(node.decide_addr(), upstream.address())?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    // This fails only after the new process has bound the admin socket.
    let taken = format!("edge: {{additional_addresses: [{{address: '{}'}}], ", upstream.address());
    let file = dir.path().join("edge.yaml");
    fs::write(&file, fs::read_to_string(&file)?.replace("edge: {", &taken))?;
    for _ in 0..2 {
        ensure!(StandaloneEdge::start(&dir, &["--take-over"]).await.is_err());
        wait::until("the admin socket", TIMEOUT, async || {
            match std::os::unix::net::UnixStream::connect(dir.path().join("admin.sock")) {
                Ok(_) if !startup::events(&edge.process, "hot_restart_failed").is_empty() => {
                    Probe::Ready(())
                }
                _ => Probe::NotYet(edge.process.log_tail()),
            }
        })
        .await?;
    }
    Ok(())
}

/// Two edges of one user have the same admin socket path by default.
#[tokio::test]
async fn take_over_spares_an_unrelated_edge() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let dir = config_dir(node.decide_addr(), upstream.address())?;
    let mut edge = StandaloneEdge::start(&dir, &[]).await?;
    wait::until("the hot restart socket", TIMEOUT, async || {
        match dir.path().join("admin.handover").exists() {
            true => Probe::Ready(()),
            false => Probe::NotYet(edge.process.log_tail()),
        }
    })
    .await?;
    let (file, port) = (dir.path().join("edge.yaml"), HeldPort::any()?);
    let other = dir.path().join("other.yaml");
    let listener = format!("edge: {{address: \"{}\"", port.address()?);
    let config = fs::read_to_string(&file)?.replace("edge: {address: \"127.0.0.1:0\"", &listener);
    fs::write(&other, config)?;
    let mut command = binary::command()?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    command.args(["edge", "--take-over", "--config"]).arg(other);
    let mut second = Process::start("second edge", &mut command)?;
    ensure!(!second.wait_exit(TIMEOUT).await?.success());
    let [running, configured] = [edge.address, port.address()?].map(|it| it.to_string());
    ensure!(has_values(&second.log_tail(), &[&running, &configured]), "{}", second.log_tail());
    ensure!(http::get(edge.address, "/open", &[]).await?.status == 200);
    ensure!(edge.process.exited()?.is_none(), "{}", edge.process.log_tail());
    // Its operators can still reach it.
    std::os::unix::net::UnixStream::connect(dir.path().join("admin.sock"))?;
    Ok(())
}

/// The sockets give access to clients, so even loosened file modes must not expose them to another
/// user.
#[tokio::test]
async fn another_user_is_given_no_sockets() -> anyhow::Result<()> {
    let name = "edge_apart::another_user_is_given_no_sockets";
    let curl = || {
        let mut curl = Command::new("curl");
        curl.uid(NOBODY).args(["-q", "--max-time", "5"]);
        curl
    };
    if curl().arg("--version").output().is_err() {
        skip(name, "there is no curl, or it cannot be started as another user");
        return Ok(());
    }
    let nowhere: SocketAddr = "127.0.0.1:9".parse()?;
    let dir = config_dir(nowhere, nowhere)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
    let socket = dir.path().join("admin.handover");
    wait::until("a refusal", TIMEOUT, async || {
        // It is there a moment after the edge is ready.
        let _ = fs::set_permissions(&socket, Permissions::from_mode(0o666));
        let result = curl().arg("--unix-socket").arg(&socket).arg("http://edge").output();
        match startup::events(&edge.process, "hot_restart_refused").is_empty() {
            true => Probe::NotYet(format!("{result:?}")),
            false => Probe::Ready(()),
        }
    })
    .await
}
