//! An edge apart from its nodes: it asks them, and another one can take its place while clients ask.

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
use tollgate_tests::process::Process;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, STOP_BOUND, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, launched};

/// For what has to come, on a busy machine.
const BOUND: Duration = Duration::from_secs(20);

/// Clients that ask all the time, each on a connection that it keeps.
const CLIENTS: usize = 8;

/// Answers that they must have had before something else happens.
const ANSWERS: usize = 200;

/// A user who owns nothing here.
const NOBODY: u32 = 65_534;

/// A year: a window that turns in the middle of a run admits twice.
fn sections(upstream: SocketAddr) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}}}
limits: {{plan: {{by: [client], limit: 4, window: 365d}}}}
routes:
  - {{id: orders, match: {{path: /orders}}, require: keys, limits: [plan], upstream: {{service: there}}}}
  - id: open
    match: {{path: /open}}
    require: none
    on_unavailable: allow
    upstream: {{service: there}}
upstreams:
  there: {{endpoints: [\"{upstream}\"]}}
"
    )
}

/// An edge with a folder of its own.
pub(crate) struct Apart {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
}

impl Apart {
    pub(crate) async fn start(folder: &TempDir, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut command = binary::command()?;
        command.env(ADMIN_SOCKET_VARIABLE, folder.path().join("admin.sock"));
        command.arg("edge").arg("--config").arg(folder.path().join("edge.yaml")).args(arguments);
        Self::start_by(command).await
    }

    /// Starts one by this command, which may be that of another binary.
    pub(crate) async fn start_by(mut command: Command) -> anyhow::Result<Self> {
        let mut process = Process::start("tollgate edge", &mut command)?;
        let ready = wait::until("a ready edge", BOUND, async || match process.exited() {
            Ok(None) if launched::events(&process, "ready").is_empty() => {
                Probe::NotYet(process.story())
            }
            Ok(None) => Probe::Holds(()),
            ended => Probe::Never(format!("{ended:?}\n{}", process.story())),
        });
        ready.await?;
        Ok(Self { address: address_of(&process, "edge").context("no address")?, process })
    }
}

fn address_of(process: &Process, listener: &str) -> Option<SocketAddr> {
    let listening = launched::events(process, "listening");
    let found = listening.iter().find(|event| event["listener"] == listener)?;
    found["address"].as_str()?.parse().ok()
}

/// The file of an edge that asks `node`.
fn folder(node: SocketAddr, upstream: SocketAddr) -> anyhow::Result<TempDir> {
    folder_with(node, &sections(upstream))
}

/// The same with these sections, of which `upstreams` is the last.
pub(crate) fn folder_with(node: SocketAddr, sections: &str) -> anyhow::Result<TempDir> {
    let folder = tempfile::tempdir()?;
    let config = format!(
        "listeners:
  admin: {{address: \"127.0.0.1:0\"}}
  edge: {{address: \"127.0.0.1:0\", decided_by: nodes}}
telemetry: {{log_format: json}}
{sections}  nodes: {{endpoints: [\"{node}\"], protocol: http2}}
"
    );
    fs::write(folder.path().join("edge.yaml"), config)?;
    Ok(folder)
}

#[tokio::test]
async fn edges_apart_count_with_their_nodes_and_say_when_there_is_none() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let mut node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let folders = [(); 2].map(|()| folder(node.decide_addr(), upstream.address()));
    let [first, second] = folders;
    let (first, second) = (first?, second?);
    let edges = [Apart::start(&first, &[]).await?, Apart::start(&second, &[]).await?];
    let created = node.run_json(&["keys", "create", "--client", "acme", "--user", "ann"])?;
    let key = created["key"].as_str().context("no key")?;
    for edge in &edges {
        let nobody = http::get(edge.address, "/orders", &[]).await?;
        ensure!(nobody.status == 401 && nobody.text().contains("error"), "{nobody:?}");
    }
    for left in (0..4).rev() {
        let shown = [("x-api-key", key), ("x-user-id", "root")];
        let answer = http::get(edges[left % 2].address, "/orders", &shown).await?;
        ensure!(answer.status == 200, "{left} left: {answer:?}");
        ensure!(answer.header("x-ratelimit-remaining") == Some(&*left.to_string()), "{answer:?}");
        let arrived = upstream.take_newest()?;
        ensure!(arrived.headers["x-user-id"] == "ann", "{arrived:?}");
        ensure!(!arrived.headers.contains_key("x-api-key"), "{arrived:?}");
    }
    for edge in &edges {
        let over = http::get(edge.address, "/orders", &[("x-api-key", key)]).await?;
        ensure!(over.status == 429 && over.header("retry-after").is_some(), "{over:?}");
    }
    ensure!(upstream.arrived() == 4, "{} arrived", upstream.arrived());
    node.kill()?;
    let unknown = http::get(edges[0].address, "/orders", &[("x-api-key", key)]).await?;
    ensure!(unknown.status == 503 && unknown.header("retry-after").is_some(), "{unknown:?}");
    let forged = [("x-user-id", "root"), ("x.user.id", "root"), ("x-auth-any", "root")];
    let open = http::get(edges[0].address, "/open", &forged).await?;
    ensure!(open.status == 200 && open.header("x-ratelimit-degraded") == Some("1"), "{open:?}");
    let arrived = upstream.take_newest()?;
    ensure!(!format!("{:?}", arrived.headers).contains("root"), "{arrived:?}");
    node.start_again().await?;
    wait::until("a decision", BOUND, async || {
        match http::get(edges[0].address, "/orders", &[]).await {
            Ok(answer) if answer.status == 401 => Probe::Holds(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

/// Clients that keep their connections, and take a new one only when they are told that the old one ends.
struct Asking {
    clients: JoinSet<anyhow::Result<()>>,
    answered: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
}

impl Asking {
    fn start(edge: SocketAddr) -> Self {
        let (answered, is_over) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        let mut clients = JoinSet::new();
        for _ in 0..CLIENTS {
            let (answered, is_over) = (Arc::clone(&answered), Arc::clone(&is_over));
            clients.spawn(async move {
                let mut stream = TcpStream::connect(edge).await?;
                while !is_over.load(Ordering::SeqCst) {
                    let asked = tokio::time::timeout(BOUND, ask(&mut stream)).await?;
                    if !asked.context("a request has failed")? {
                        stream = TcpStream::connect(edge).await?;
                    }
                    answered.fetch_add(1, Ordering::SeqCst);
                }
                Ok(())
            });
        }
        Self { clients, answered, is_over }
    }

    /// Waits until they have had some more answers.
    async fn more(&mut self) -> anyhow::Result<()> {
        let due = self.answered.load(Ordering::SeqCst) + ANSWERS;
        while self.answered.load(Ordering::SeqCst) < due {
            if let Some(ended) = self.clients.try_join_next() {
                ended??;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn end(mut self) -> anyhow::Result<usize> {
        self.is_over.store(true, Ordering::SeqCst);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(self.answered.load(Ordering::SeqCst))
    }
}

/// Asks, reads the whole answer, and says whether another one may follow.
async fn ask(stream: &mut TcpStream) -> anyhow::Result<bool> {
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
async fn no_request_fails_while_another_edge_takes_over() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let folder = folder(node.decide_addr(), upstream.address())?;
    let mut edge = Apart::start(&folder, &[]).await?;
    let mut asking = Asking::start(edge.address);
    for _ in 0..3 {
        asking.more().await?;
        let next = Apart::start(&folder, &["--take-over"]).await?;
        ensure!(next.address == edge.address, "{} and {}", next.address, edge.address);
        let exit = edge.process.wait_exit(STOP_BOUND).await?;
        ensure!(exit.code() == Some(0), "{exit}\n{}", edge.process.story());
        asking.more().await?;
        edge = next;
    }
    // One that does not come up takes nothing away.
    let config = fs::read_to_string(folder.path().join("edge.yaml"))?;
    fs::write(
        folder.path().join("edge.yaml"),
        config.replace("service: there", "service: nobody"),
    )?;
    ensure!(Apart::start(&folder, &["--take-over"]).await.is_err());
    asking.more().await?;
    ensure!(edge.process.exited()?.is_none(), "{}", edge.process.story());
    asking.end().await?;
    Ok(())
}

/// Whatever the file of the next edge adds, keeps or leaves out.
#[tokio::test]
async fn every_address_of_an_edge_goes_over() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections(upstream.address())).start().await?;
    let folder = folder(node.decide_addr(), upstream.address())?;
    let file = folder.path().join("edge.yaml");
    let config = fs::read_to_string(&file)?;
    let mut edge = Apart::start(&folder, &[]).await?;
    let first = edge.address;
    let mut second = None;
    for has_second in [true, true, false] {
        let address = second.map_or("127.0.0.1:0".to_owned(), |it: SocketAddr| it.to_string());
        let others = if has_second { format!("{{address: \"{address}\"}}") } else { String::new() };
        let wanted = format!("edge: {{others: [{others}], address: \"{first}\"");
        fs::write(&file, config.replace("edge: {address: \"127.0.0.1:0\"", &wanted))?;
        let next = Apart::start(&folder, &["--take-over"]).await?;
        let exit = edge.process.wait_exit(STOP_BOUND).await?;
        ensure!(exit.code() == Some(0), "{exit}\n{}", edge.process.story());
        edge = next;
        let now = address_of(&edge.process, "edge_2");
        ensure!(now.is_some() == has_second && edge.address == first, "{}", edge.process.story());
        for address in [Some(first), now].into_iter().flatten() {
            let answer = http::get(address, "/open", &[]).await?;
            ensure!(answer.status == 200, "{address}: {answer:?}");
        }
        match (second, now) {
            (Some(before), Some(now)) => ensure!(before == now, "{before} and {now}"),
            (Some(before), None) => ensure!(TcpStream::connect(before).await.is_err(), "{before}"),
            _ => second = now,
        }
    }
    Ok(())
}

/// Whoever has the sockets has the clients: modes that somebody has loosened give them to no other user.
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
    let folder = folder(nowhere, nowhere)?;
    let edge = Apart::start(&folder, &[]).await?;
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
    let socket = folder.path().join("admin.handover");
    wait::until("a refusal", BOUND, async || {
        // It is there a moment after the edge is ready.
        let _ = fs::set_permissions(&socket, Permissions::from_mode(0o666));
        let asked = curl().arg("--unix-socket").arg(&socket).arg("http://edge").output();
        match launched::events(&edge.process, "hot_restart_refused").is_empty() {
            true => Probe::NotYet(format!("{asked:?}")),
            false => Probe::Holds(()),
        }
    })
    .await
}
