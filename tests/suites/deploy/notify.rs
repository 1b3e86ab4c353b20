//! What a process reports to systemd's `NOTIFY_SOCKET`.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{self, Pid, kill_process};
use tempfile::TempDir;
use tokio::net::UnixDatagram;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const TIMEOUT: Duration = Duration::from_secs(30);
const WATCHDOG_MICROSECONDS: &str = "400000";

/// systemd's end of the socket.
struct Manager {
    dir: TempDir,
    socket: UnixDatagram,
}

impl Manager {
    fn bind() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        Ok(Self { socket: UnixDatagram::bind(dir.path().join("notify"))?, dir })
    }

    fn path(&self) -> String {
        self.dir.path().join("notify").display().to_string()
    }

    /// Skips to the next message that has `text`, and returns it.
    async fn expect(&self, text: &str) -> anyhow::Result<String> {
        let next = async {
            let mut buffer = [0; 1_024];
            loop {
                let length = self.socket.recv(&mut buffer).await?;
                let message = String::from_utf8_lossy(&buffer[..length]).into_owned();
                if message.contains(text) {
                    return Ok(message);
                }
            }
        };
        tokio::time::timeout(TIMEOUT, next).await.with_context(|| format!("no {text}"))?
    }

    /// Starts the member `a` of a cluster whose other members never start.
    fn start_member(&self, ports: &[HeldPort; 3], http: &str) -> anyhow::Result<Process> {
        let [a, b, c] = ports.each_ref().map(HeldPort::address);
        let config = format!(
            "listeners: {{grpc: {{address: '127.0.0.1:0'}}, http: {{address: '{http}'}}, \
             admin: {{address: '127.0.0.1:0'}}}}\n\
             cluster: {{secret: '${{env:SECRET}}', members: {{a: {{address: '{}'}}, \
             b: {{address: '{}'}}, c: {{address: '{}'}}}}}}\n",
            a?, b?, c?
        );
        let file = self.dir.path().join("tollgate.yaml");
        fs::write(&file, config)?;
        let mut command = binary::command()?;
        command.args(["serve", "--node", "a", "--config"]).arg(file);
        command.env("SECRET", "the secret of nodes under test");
        command.env("NOTIFY_SOCKET", self.path()).env("WATCHDOG_USEC", WATCHDOG_MICROSECONDS);
        command.env(ADMIN_SOCKET_VARIABLE, self.dir.path().join("admin.sock"));
        Process::start("a", &mut command)
    }
}

fn ports() -> anyhow::Result<[HeldPort; 3]> {
    Ok([HeldPort::any()?, HeldPort::any()?, HeldPort::any()?])
}

#[tokio::test]
async fn node_reports_start_reload_and_stop() -> anyhow::Result<()> {
    let manager = Manager::bind()?;
    let builder = Tollgate::builder().env("NOTIFY_SOCKET", &manager.path());
    let starting = builder.env("WATCHDOG_USEC", WATCHDOG_MICROSECONDS).start();
    let (mut node, serving) = tokio::try_join!(starting, manager.expect("READY=1"))?;
    manager.expect("WATCHDOG=1").await?;

    node.replace_config("limits: 7")?;
    node.process().signal(Signal::Hangup)?;
    ensure!(manager.expect("RELOADING=1").await?.contains("MONOTONIC_USEC="));
    ensure!(manager.expect("READY=1").await? != serving, "the status hides the invalid file");

    tokio::try_join!(node.stop(), manager.expect("STOPPING=1")).map(drop)
}

/// An edge that another edge has started. Dropped, it is killed.
struct Successor(Pid);

impl Drop for Successor {
    fn drop(&mut self) {
        let _ = kill_process(self.0, process::Signal::KILL);
    }
}

#[tokio::test]
async fn edge_hands_its_unit_to_successor() -> anyhow::Result<()> {
    let routes = "routes: [{id: a, auth: none, direct_response: {body: ok}}]\n";
    let node = Tollgate::builder().sections(routes).start().await?;
    let dir = config_dir_with(node.decide_addr(), &format!("{routes}upstreams:\n"))?;
    let (manager, file) = (Manager::bind()?, dir.path().join("edge.yaml"));
    let mut command = binary::command()?;
    command.args(["edge", "--take-over", "--config"]).arg(&file);
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    command.env("NOTIFY_SOCKET", manager.path());
    let mut edge = StandaloneEdge::start_with(command).await?;
    let first = Pid::from_raw(edge.process.pid().try_into()?).context("no process")?;

    let config = fs::read(&file)?;
    fs::write(&file, "limits: 7")?;
    kill_process(first, process::Signal::USR2)?;
    wait::until("the failure", TIMEOUT, async || {
        match startup::events(&edge.process, "hot_restart_failed").is_empty() {
            true => Probe::NotYet(edge.process.log_tail()),
            false => Probe::Ready(()),
        }
    })
    .await?;

    fs::write(&file, config)?;
    kill_process(first, process::Signal::USR2)?;
    let message = manager.expect("MAINPID=").await?;
    let pid = message.lines().find_map(|line| line.strip_prefix("MAINPID=")?.parse().ok());
    let successor = Successor(pid.and_then(Pid::from_raw).context(message)?);
    // systemd would kill the child of another process without a drain.
    let status = fs::read_to_string(format!("/proc/{}/status", successor.0.as_raw_nonzero()))?;
    ensure!(!status.contains(&format!("PPid:\t{}\n", edge.process.pid())), "{status}");
    edge.process.kill()?;
    ensure!(successor.0 != first);
    ensure!(http::get(edge.address, "/", &[]).await?.status == 200);
    Ok(())
}

#[tokio::test]
async fn node_refuses_a_hot_restart() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().start().await?;
    let pid = Pid::from_raw(node.process().pid().try_into()?).context("no process")?;
    wait::until("the refusal", TIMEOUT, async || {
        let sent = kill_process(pid, process::Signal::USR2);
        match startup::events(node.process(), "hot_restart_failed").is_empty() {
            true => Probe::NotYet(format!("{sent:?}")),
            false => Probe::Ready(()),
        }
    })
    .await
}

#[tokio::test]
async fn stopping_node_reports_no_reload() -> anyhow::Result<()> {
    let manager = Manager::bind()?;
    let builder = Tollgate::builder().env("NOTIFY_SOCKET", &manager.path());
    let mut node = builder.shutdown_delay("10m").start().await?;
    node.process().signal(Signal::Terminate)?;
    manager.expect("STOPPING=1").await?;

    node.replace_config("limits: 7")?;
    node.process().signal(Signal::Hangup)?;
    node.wait_events("config_rejected", 1).await?;
    node.kill()?;
    UnixDatagram::unbound()?.send_to(b"END=1", manager.path()).await?;
    let next = manager.expect("=1").await?;
    ensure!(next == "END=1", "{next}");
    Ok(())
}

#[tokio::test]
async fn waiting_member_is_ready_and_survives_reload() -> anyhow::Result<()> {
    let (manager, ports) = (Manager::bind()?, ports()?);
    let mut process = manager.start_member(&ports, "127.0.0.1:0")?;
    manager.expect("READY=1").await?;
    process.signal(Signal::Hangup)?;
    manager.expect("WATCHDOG=1").await?;
    process.signal(Signal::Terminate)?;
    ensure!(process.wait_exit(TIMEOUT).await?.success(), "{}", process.log_tail());
    Ok(())
}

#[tokio::test]
async fn member_with_taken_port_fails_at_once() -> anyhow::Result<()> {
    let (manager, ports) = (Manager::bind()?, ports()?);
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let mut process = manager.start_member(&ports, &taken.local_addr()?.to_string())?;
    ensure!(process.wait_exit(TIMEOUT).await?.code() == Some(1), "{}", process.log_tail());
    Ok(())
}
