//! A single node or a cluster that keeps its ports, so that it can start from copied directories.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::UnixStream;
use tollgate_tests::binary::command_for;
use tollgate_tests::cluster::{NAMES, SECRET};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http::{HttpResponse, post, send_over};
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::wait::{self, Probe};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Enough that each group has some.
const CLIENTS: u64 = 12;

const LIMITS: &str = "telemetry: {log_format: json}
limits:
  credits: {by: [client], limit: 0, window: never, metered: true}
  metered: {by: [client], limit: 1000000000, window: year, metered: true}
";

pub(super) struct Site {
    pub(super) dir: TempDir,
    pub(super) nodes: Vec<Node>,
    _ports: Vec<HeldPort>,
}

pub(super) struct Node {
    pub(super) data: PathBuf,
    /// `None` for a single node.
    member: Option<&'static str>,
    pub(super) config: PathBuf,
    socket: PathBuf,
    home: Option<PathBuf>,
    http: SocketAddr,
}

impl Site {
    /// Three members with this durability, or else a single node.
    pub(super) fn new(durability: Option<&str>) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("secret"), SECRET)?;
        let mut ports = Vec::new();
        let mut address = || {
            ports.push(HeldPort::any()?);
            ports.last().context("no port")?.address()
        };
        let mut own = "data_dir: data/a}\n".to_owned();
        if let Some(durability) = durability {
            own = format!(
                "}}\ncluster:\n  secret: ${{file:secret}}\n  data_dir: data\n  groups: 2\n  \
                 durability: {durability}\n  heartbeat_interval: 60ms\n  election_timeout: 300ms\n  members:\n"
            );
            for name in NAMES {
                own += &format!("    {name}: {{address: '{}'}}\n", address()?);
            }
        }
        let mut nodes = Vec::new();
        for name in NAMES.into_iter().take(durability.map_or(1, |_| NAMES.len())) {
            let node = Node {
                data: dir.path().join("data").join(name),
                member: durability.map(|_| name),
                config: dir.path().join(format!("{name}.yaml")),
                socket: dir.path().join(format!("{name}.sock")),
                home: None,
                http: address()?,
            };
            let config = format!(
                "node: {{workers: 1, shutdown_delay: 0s, {own}listeners:\n  grpc: {{address: 'off'}}\n  \
                 admin: {{address: '127.0.0.1:0'}}\n  http: {{address: '{}'}}\n{LIMITS}",
                node.http
            );
            fs::write(&node.config, config)?;
            nodes.push(node);
        }
        Ok(Self { dir, nodes, _ports: ports })
    }

    /// Replaces a text in every node's file.
    pub(super) fn edit(&self, old: &str, new: &str) -> anyhow::Result<()> {
        for node in &self.nodes {
            let config = fs::read_to_string(&node.config)?;
            ensure!(config.contains(old), "no {old:?} in {config}");
            fs::write(&node.config, config.replace(old, new))?;
        }
        Ok(())
    }

    /// Gives the nodes a home directory, in which they leave their marks.
    pub(super) fn with_home(mut self) -> Self {
        for node in &mut self.nodes {
            node.home = Some(self.dir.path().join("home"));
        }
        self
    }

    pub(super) fn launch(&self) -> anyhow::Result<Vec<Process>> {
        self.nodes.iter().map(Node::launch).collect()
    }

    /// Starts all nodes, and waits until each has the first `sales`.
    pub(super) async fn start(&self, sales: u64) -> anyhow::Result<Vec<Process>> {
        let processes = self.launch()?;
        for node in &self.nodes {
            node.expect_sales(sales).await?;
        }
        Ok(processes)
    }

    /// Replaces a folder of the site by a copy of another.
    pub(super) fn copy(&self, from: &str, to: &str) -> anyhow::Result<()> {
        copy(&self.dir.path().join(from), &self.dir.path().join(to))
    }
}

impl Node {
    pub(super) fn command(&self, binary: Option<&Path>) -> anyhow::Result<Command> {
        let mut command = command_for(binary)?;
        command.env("TOLLGATE_ADMIN_SOCKET", &self.socket);
        if let Some(home) = &self.home {
            command.env("HOME", home);
        }
        Ok(command)
    }

    pub(super) fn serve(&self, binary: Option<&Path>) -> anyhow::Result<Command> {
        let mut command = self.command(binary)?;
        command.args(["serve", "--config"]).arg(&self.config);
        command.args(self.member.map(|name| format!("--node={name}")));
        Ok(command)
    }

    pub(super) fn launch(&self) -> anyhow::Result<Process> {
        Process::start(self.member.unwrap_or("node"), &mut self.serve(None)?)
    }

    /// Calls the admin API: POST with a body, and otherwise GET.
    pub(super) async fn admin(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<HttpResponse> {
        let stream = UnixStream::connect(&self.socket).await?;
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let body = body.map(Value::to_string).unwrap_or_default();
        send_over(
            stream,
            self.http,
            method,
            path,
            &[("content-type", "application/json")],
            body.into(),
        )
        .await
    }

    pub(super) async fn decide(&self, path: &str, body: &Value) -> anyhow::Result<HttpResponse> {
        post(self.http, path, &[], body.to_string()).await
    }

    /// Adds credits exactly once.
    pub(super) async fn top_up(&self, client: &str, amount: u64, id: u64) -> anyhow::Result<()> {
        let body =
            json!({"limit": "credits", "client": client, "amount": amount, "id": id.to_string()});
        retry("a top-up", async || parse(&self.admin("/v1/credits", Some(&body)).await?).map(drop))
            .await
    }

    pub(super) async fn balance(&self, client: &str) -> anyhow::Result<u64> {
        let reply = parse(&self.decide("/v1/peek", &charge("credits", client, 0)).await?)?;
        reply["statuses"][0]["remaining"].as_u64().with_context(|| reply.to_string())
    }

    /// Writes one record, and adds 9 credits to each client's balance: 10 bought, and 1 spent.
    pub(super) async fn sell(&self, sale: u64) -> anyhow::Result<()> {
        let record = json!({"name": format!("sale-{sale}")});
        retry("a record", async || {
            let response = self.admin("/v1/clients", Some(&record)).await?;
            if response.status == 409 { Ok(()) } else { parse(&response).map(drop) }
        })
        .await?;
        for client in (0..CLIENTS).map(|number| format!("c{number}")) {
            self.top_up(&client, 10, sale).await?;
            let mut body = charge("credits", &client, 1);
            body["idempotency_key"] = json!(format!("{client}-{sale}"));
            retry("a hit", async || parse(&self.decide("/v1/check", &body).await?)).await?;
        }
        Ok(())
    }

    /// Ready if the node has exactly the first `sales`, and never if any answer says otherwise.
    pub(super) async fn probe_sales(&self, sales: u64) -> Probe<()> {
        let mut failure = None;
        let balances = (0..CLIENTS).map(async |number| self.balance(&format!("c{number}")).await);
        for balance in futures_util::future::join_all(balances).await {
            match balance {
                Ok(found) if found == 9 * sales => {}
                Ok(found) => {
                    return Probe::Never(format!("a balance of {found} after {sales} sales"));
                }
                Err(error) => failure = Some(error),
            }
        }
        let records = self.admin("/v1/clients", None).await.and_then(|it| parse(&it));
        match (records, failure) {
            (Ok(found), _) if found["clients"].as_array().map(Vec::len) != Some(sales as usize) => {
                Probe::Never(format!("{found} after {sales} sales"))
            }
            (Err(error), _) | (_, Some(error)) => Probe::NotYet(format!("{error:#}")),
            (Ok(_), None) => Probe::Ready(()),
        }
    }

    /// Cheaper than a probe.
    pub(super) fn is_listening(&self) -> bool {
        std::net::TcpStream::connect(self.http).is_ok()
    }

    pub(super) async fn expect_sales(&self, sales: u64) -> anyhow::Result<()> {
        wait::until("all sales", TIMEOUT, async || match self.is_listening() {
            true => self.probe_sales(sales).await,
            false => Probe::NotYet("no listener".into()),
        })
        .await
    }
}

/// Stops nodes in order.
pub(super) async fn stop(mut processes: Vec<Process>) -> anyhow::Result<()> {
    processes.iter_mut().try_for_each(|process| process.signal(Signal::Terminate))?;
    for process in &mut processes {
        ensure!(process.wait_exit(TIMEOUT).await?.success(), "{}", process.log_tail());
    }
    Ok(())
}

/// What a process has printed when it refuses to start.
pub(super) async fn refusal(process: &mut Process) -> anyhow::Result<String> {
    let exit = process.wait_exit(TIMEOUT).await?;
    ensure!(!exit.success(), "{}", process.log_tail());
    Ok(process.log_tail())
}

pub(super) fn charge(limit: &str, client: &str, hits: u64) -> Value {
    json!({"subject": {"limit": {"name": limit, "values": {"client": client}}}, "hits": hits})
}

pub(super) fn parse(response: &HttpResponse) -> anyhow::Result<Value> {
    ensure!(response.status.is_success(), "{}: {}", response.status, response.text());
    Ok(serde_json::from_slice(&response.body)?)
}

pub(super) async fn retry<T>(
    what: &str,
    mut call: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    wait::until(what, TIMEOUT, async || match call().await {
        Ok(value) => Probe::Ready(value),
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}

pub(super) fn remove(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        fs::remove_dir_all(path)?;
    } else if path.exists() {
        fs::remove_file(path)?;
    }
    Ok(())
}

/// Replaces a file or folder. `cp` keeps the segments sparse.
pub(super) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    remove(to)?;
    ensure!(
        Command::new("cp").arg("-Rp").args([from, to]).status()?.success(),
        "cannot copy {}",
        from.display()
    );
    Ok(())
}
