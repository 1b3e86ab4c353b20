//! Starts the new process of a hot restart within a systemd unit, on SIGUSR2.
//!
//! Only a descendant has the unit's environment, sandbox and control group. systemd does not wait
//! for a main process that is another's child, so a shell starts it and exits at once.

use std::io::{self, BufRead as _, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tollgate_runtime::systemd;

use crate::events::{self, log};

const TAKE_OVER: &str = "--take-over";

/// Its standard input is a socket, which gets the new process's ID and closes with that process.
const DETACH: &str = r#"exec 3<&0; "$@" & echo $! >&3"#;

/// The process that this edge starts to replace itself.
#[derive(Debug)]
pub(super) struct Successor {
    requests: Signal,
    process: Option<Detached>,
}

#[derive(Debug)]
struct Detached {
    pid: u32,
    socket: tokio::net::UnixStream,
}

impl Successor {
    /// Installs the signal's handler. Must be called in a runtime.
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self { requests: signal(SignalKind::user_defined2())?, process: None })
    }

    /// Starts a process at the next signal, unless one runs, and returns if it fails. Cancel safe.
    pub(super) async fn supervise(&mut self) {
        let error = match self.run().await {
            Ok(()) => "it has exited".to_owned(),
            Err(error) => error.to_string(),
        };
        self.process = None;
        log!(
            events::HOT_RESTART_FAILED,
            %error,
            "hot restart failed: the new edge did not start; this edge keeps serving"
        );
    }

    /// Makes the process that has taken over the unit's main process, if this edge started it.
    pub(super) fn promote(&self, pid: u32) {
        if self.process.as_ref().is_some_and(|process| process.pid == pid) {
            systemd::hand_over(pid);
        }
    }

    async fn run(&mut self) -> io::Result<()> {
        let process = match &mut self.process {
            Some(process) => process,
            none => {
                self.requests.recv().await;
                none.insert(spawn()?)
            }
        };
        process.socket.read_to_end(&mut Vec::new()).await.map(drop)
    }
}

/// Logs each signal to a process that can have no successor. Never returns.
pub(super) async fn refuse_requests() {
    if let Ok(mut requests) = signal(SignalKind::user_defined2()) {
        while requests.recv().await.is_some() {
            log!(
                events::HOT_RESTART_FAILED,
                "ignoring SIGUSR2: only `tollgate edge` supports a hot restart"
            );
        }
    }
    std::future::pending::<()>().await;
}

fn spawn() -> io::Result<Detached> {
    if !systemd::is_supervised() {
        let message = "SIGUSR2 needs a unit with `Type=notify`; run `tollgate edge --take-over`";
        return Err(io::Error::other(message));
    }
    let (ours, theirs) = UnixStream::pair()?;
    Command::new("/bin/sh")
        .args(["-c", DETACH, "sh"])
        // After an upgrade, `current_exe` would name the previous binary.
        .args(std::env::args_os().filter(|it| it != TAKE_OVER))
        .arg(TAKE_OVER)
        // The variable reserves the watchdog for this process.
        .env_remove("WATCHDOG_PID")
        .stdin(OwnedFd::from(theirs))
        .status()?;
    ours.set_nonblocking(true)?;
    let mut line = String::new();
    BufReader::new(&ours).read_line(&mut line)?;
    let pid = line.trim().parse().map_err(|_| io::Error::other("/bin/sh started no process"))?;
    Ok(Detached { pid, socket: tokio::net::UnixStream::from_std(ours)? })
}
