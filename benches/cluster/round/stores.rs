//! Other programs as child processes on loopback, and the two stores that replicate a hit: Redis
//! and the Raft floor.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::Process;
use tollgate_tests::wait::{self, Probe};

use super::lines::LineClient;
use super::service::{Protocol, Service};
use crate::load::program::{self, Program};
use crate::load::report::Report;

pub(crate) const REDIS: Program = Program { name: "redis-server", variable: "TOLLGATE_REDIS" };
const FLOOR: Program = Program { name: "raft-floor", variable: "TOLLGATE_RAFT_FLOOR" };

const START_TIME_MAX: Duration = Duration::from_secs(30);

/// The services that are not Tollgate; killed on drop.
pub(crate) struct Others {
    pub(crate) services: Vec<Service>,
    processes: Vec<Process>,
    pub(crate) dir: TempDir,
}

impl Others {
    /// Starts the replicated stores that this machine has, and notes the missing ones.
    pub(crate) async fn start(report: &mut Report) -> anyhow::Result<Self> {
        let dir = TempDir::with_prefix("tollgate-bench-")?;
        let mut others = Self { services: Vec::new(), processes: Vec::new(), dir };
        let (name, built) = ("Raft floor", std::env::current_exe()?.with_file_name(FLOOR.name));
        if let Some(floor) = program::or_skip(name, FLOOR.find(Some(built)), report) {
            others.start_floor(name, &floor).await?;
        }
        let name = "Redis, 2 replicas, WAIT 1";
        if let Some(redis) = program::or_skip(name, REDIS.find(None), report) {
            others.start_replicated_redis(name, &redis).await?;
        }
        Ok(others)
    }

    async fn start_floor(&mut self, name: &str, floor: &Path) -> anyhow::Result<()> {
        let (all, mut pids) = (free_addresses::<3>()?, Vec::new());
        for (id, address) in all.iter().enumerate().rev() {
            let mut command = self.command(floor);
            command.arg(id.to_string()).args(all.map(|address| address.to_string()));
            pids.push(self.spawn(name, &mut command, *address).await?);
        }
        self.add(name, String::new(), all[0], pids, Protocol::Lines(""));
        Ok(())
    }

    async fn start_replicated_redis(&mut self, name: &str, redis: &Path) -> anyhow::Result<()> {
        let [primary, replicas @ ..] = free_addresses::<3>()?;
        let at_once = ["--repl-diskless-sync-delay", "0"];
        let mut pids = vec![self.start_redis(redis, primary, &at_once).await?];
        let follow = ["--replicaof", "127.0.0.1", &primary.port().to_string()];
        for replica in replicas {
            pids.push(self.start_redis(redis, replica, &follow).await?);
        }
        LineClient::connect(primary, "").await?.send("INCR start\r\nWAIT 2 0\r\n").await?;
        let build = program::build(redis, "--version");
        self.add(name, build, primary, pids, Protocol::Lines("WAIT 1 0\r\n"));
        Ok(())
    }

    /// Starts a Redis that saves nothing, and returns its process id.
    pub(crate) async fn start_redis(
        &mut self,
        redis: &Path,
        address: SocketAddr,
        options: &[&str],
    ) -> anyhow::Result<u32> {
        let (mut command, port) = (self.command(redis), address.port().to_string());
        command.args(["--bind", "127.0.0.1", "--port", &port, "--dbfilename", &port, "--save", ""]);
        self.spawn("redis", command.args(["--logfile", "/dev/null"]).args(options), address).await
    }

    pub(crate) fn add(
        &mut self,
        name: &str,
        build: String,
        address: SocketAddr,
        pids: Vec<u32>,
        protocol: Protocol,
    ) {
        let (name, addresses) = (name.to_owned(), vec![address]);
        self.services.push(Service { name, build, addresses, pids, protocol });
    }

    /// With an empty environment, so that no variable of the shell changes what is measured.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().current_dir(self.dir.path());
        command
    }

    /// Starts a process, waits until it listens at `address`, and returns its id.
    pub(crate) async fn spawn(
        &mut self,
        name: &str,
        command: &mut Command,
        address: SocketAddr,
    ) -> anyhow::Result<u32> {
        let mut process = Process::start(name, command)?;
        let listens = wait::until(name, START_TIME_MAX, async || match process.exited() {
            Ok(None) => match TcpStream::connect(address).await {
                Ok(_) => Probe::Ready(()),
                Err(error) => Probe::NotYet(error.to_string()),
            },
            ended => Probe::Never(format!("it ended: {ended:?}")),
        });
        let listens = listens.await;
        listens.with_context(|| process.log_tail())?;
        let pid = process.pid();
        self.processes.push(process);
        Ok(pid)
    }
}

/// Different free ports of loopback. They are not held: some peers bind without `SO_REUSEADDR`.
pub(crate) fn free_addresses<const COUNT: usize>() -> anyhow::Result<[SocketAddr; COUNT]> {
    let held: Vec<_> = (0..COUNT).map(|_| HeldPort::any()).collect::<Result<_, _>>()?;
    let addresses: Vec<_> = held.iter().map(HeldPort::address).collect::<Result<_, _>>()?;
    Ok(addresses[..].try_into()?)
}
