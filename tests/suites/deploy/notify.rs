//! What a process reports to systemd's `NOTIFY_SOCKET`.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::net::UnixDatagram;
use tollgate_tests::binary;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};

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
