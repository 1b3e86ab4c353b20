//! Starts the new process of a hot restart within a systemd unit, on SIGUSR2.
//!
//! Only a child has the unit's environment, sandbox and control group. Without a service manager
//! to tell of the new main process, the signal is not handled.

use std::io;

use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tollgate_runtime::systemd;

use crate::events::{self, log};

const TAKE_OVER: &str = "--take-over";

/// The process that this edge starts to replace itself.
#[derive(Debug)]
pub(super) struct Successor {
    requests: Option<Signal>,
    child: Option<Child>,
}

impl Successor {
    /// Installs the signal's handler. Must be called in a runtime.
    pub(super) fn listen() -> io::Result<Self> {
        let requests = systemd::is_supervised().then(|| signal(SignalKind::user_defined2()));
        Ok(Self { requests: requests.transpose()?, child: None })
    }

    /// Starts a process at the next signal, unless one runs, and returns if it fails. Cancel safe.
    pub(super) async fn supervise(&mut self) {
        let error = match self.run().await {
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        self.child = None;
        log!(
            events::HOT_RESTART_FAILED,
            %error,
            "hot restart failed: the new edge did not start; this edge keeps serving"
        );
    }

    /// Makes the process that has taken over the unit's main process, if this edge started it.
    pub(super) fn promote(&self, pid: u32) {
        if self.child.as_ref().and_then(Child::id) == Some(pid) {
            systemd::hand_over(pid);
        }
    }

    async fn run(&mut self) -> io::Result<std::process::ExitStatus> {
        match (&mut self.child, &mut self.requests) {
            (Some(child), _) => child.wait().await,
            (child, Some(requests)) => {
                requests.recv().await;
                child.insert(spawn()?).wait().await
            }
            (None, None) => std::future::pending().await,
        }
    }
}

fn spawn() -> io::Result<Child> {
    let mut arguments = std::env::args_os();
    // After an upgrade, `current_exe` would name the previous binary.
    let mut command = Command::new(arguments.next().unwrap_or_default());
    command.args(arguments.filter(|it| it != TAKE_OVER)).arg(TAKE_OVER);
    // The variable reserves the watchdog for this process.
    command.env_remove("WATCHDOG_PID").spawn()
}
