//! A server as a child process: started, awaited until it announces its address, and killed on
//! drop.
//!
//! It is killed by pid, also when the bench fails, without a graceful shutdown: it has no state
//! worth keeping, except for a [profile](PROFILE_VARIABLE). If the bench itself is killed, it is left behind.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context as _, bail};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;

use super::clock::Stopwatch;

/// A longer line is taken in pieces: no announcement is that long.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// Lines between the reading thread and the starter; a full queue makes the reader wait.
const LINES_QUEUED_MAX: usize = 64;

/// How many of a server's last lines an error repeats.
const TAIL_LINES_MAX: usize = 10;

/// Enough for a start under callgrind on a busy machine.
pub(crate) const START_TIME_MAX: Duration = Duration::from_secs(60);

/// Enough for an instrumented server to drain and save its profile.
const STOP_TIME_MAX: Duration = Duration::from_secs(60);

const STOP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Names the file in which an instrumented binary saves its profile, if it exits normally.
const PROFILE_VARIABLE: &str = "LLVM_PROFILE_FILE";

const ADMIN_SOCKET: &str = "admin.sock";

/// A running server; dropping it kills it.
#[derive(Debug)]
pub(crate) struct ServerProcess {
    child: KilledOnDrop,
    address: SocketAddr,
    dir: TempDir,
    /// The time from the start of the process until it was ready.
    pub(crate) startup: Duration,
}

impl ServerProcess {
    /// Starts `command` and reads its standard error until `ready` finds the address in a line.
    /// The admin socket is in `dir`, so that servers do not contend for the default one.
    pub(crate) fn start(
        mut command: Command,
        dir: TempDir,
        time_max: Duration,
        ready: impl FnMut(&str) -> Option<SocketAddr>,
    ) -> anyhow::Result<Self> {
        let starting = format!("starting {}", command.get_program().display());
        command.env(ADMIN_SOCKET_VARIABLE, dir.path().join(ADMIN_SOCKET));
        command.envs(env::var_os(PROFILE_VARIABLE).map(|file| (PROFILE_VARIABLE, file)));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let stopwatch = Stopwatch::start();
        let mut child = KilledOnDrop(command.spawn().context(starting.clone())?);
        let stderr = child.0.stderr.take().context("no standard error")?;
        let (sender, lines) = sync_channel(LINES_QUEUED_MAX);
        thread::spawn(move || read_lines(BufReader::new(stderr), &sender));
        let address = wait(&lines, time_max, ready).context(starting)?;
        Ok(Self { child, address, dir, startup: stopwatch.elapsed() })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.0.id()
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn admin_socket(&self) -> PathBuf {
        self.dir.path().join(ADMIN_SOCKET)
    }
}

#[derive(Debug)]
struct KilledOnDrop(Child);

impl KilledOnDrop {
    /// Sends SIGINT, and returns whether the process has ended within `time_max`.
    fn interrupt(&mut self, time_max: Duration) -> bool {
        let _ = kill_process(Pid::from_child(&self.0), Signal::INT);
        let stopwatch = Stopwatch::start();
        while let Ok(None) = self.0.try_wait() {
            if stopwatch.elapsed() >= time_max {
                return false;
            }
            thread::sleep(STOP_POLL_INTERVAL);
        }
        true
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        if env::var_os(PROFILE_VARIABLE).is_some() && !self.interrupt(STOP_TIME_MAX) {
            eprintln!("warning: a server still runs {STOP_TIME_MAX:?} after SIGINT; killing it");
        }
        // A child that has already ended cannot be killed, and that is as good.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Passes lines on until nobody wants them, then empties the stream so that the server never
/// waits for a full pipe.
fn read_lines(mut stream: BufReader<ChildStderr>, lines: &SyncSender<String>) {
    let mut line = Vec::new();
    loop {
        line.clear();
        match stream.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
        if lines.send(String::from_utf8_lossy(&line).trim_end().to_owned()).is_err() {
            break;
        }
    }
    // Ends with the server; what it says by then is of no use to a measurement.
    let _ = io::copy(&mut stream, &mut io::sink());
}

fn wait(
    lines: &Receiver<String>,
    time_max: Duration,
    mut ready: impl FnMut(&str) -> Option<SocketAddr>,
) -> anyhow::Result<SocketAddr> {
    let stopwatch = Stopwatch::start();
    let mut last = VecDeque::with_capacity(TAIL_LINES_MAX);
    let problem = loop {
        match lines.recv_timeout(time_max.saturating_sub(stopwatch.elapsed())) {
            Ok(line) => {
                if let Some(address) = ready(&line) {
                    return Ok(address);
                }
                if last.len() == TAIL_LINES_MAX {
                    last.pop_front();
                }
                last.push_back(line);
            }
            Err(RecvTimeoutError::Timeout) => break format!("was not ready after {time_max:?}"),
            Err(RecvTimeoutError::Disconnected) => break "ended before it was ready".to_owned(),
        }
    };
    bail!("it {problem}; its last lines:\n{}", Vec::from(last).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME_MAX: Duration = Duration::from_secs(10);

    fn start(script: &str, time_max: Duration) -> anyhow::Result<ServerProcess> {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec >&2; {script}")]);
        let ready = |line: &str| line.strip_prefix("listening ")?.parse().ok();
        ServerProcess::start(command, tempfile::tempdir()?, time_max, ready)
    }

    #[test]
    fn reads_address_and_kills_on_drop() {
        let script = "echo hello; echo listening 127.0.0.1:7; exec tail -f /dev/null";
        let server = start(script, TIME_MAX).unwrap();
        assert_eq!(server.address(), "127.0.0.1:7".parse().unwrap());
        let process = PathBuf::from(format!("/proc/{}", server.pid()));
        assert!(process.exists());
        drop(server);
        assert!(!process.exists());
    }

    #[test]
    fn wait_after_ignored_interrupt_is_bounded() {
        let script = "trap '' INT; echo listening 127.0.0.1:7; exec tail -f /dev/null";
        assert!(!start(script, TIME_MAX).unwrap().child.interrupt(Duration::ZERO));
    }

    #[test]
    fn early_exit_reports_last_lines() {
        let script = "for i in 1 2 3 4 5 6 7 8 9 10 11 12; do echo line $i; done";
        let message = format!("{:#}", start(script, TIME_MAX).unwrap_err());
        assert!(message.contains("line 12") && message.contains("line 3\n"), "{message}");
        assert!(!message.contains("line 2\n"), "{message}");
    }

    #[test]
    fn unready_server_times_out() {
        let error = start("exec tail -f /dev/null", Duration::from_millis(50)).unwrap_err();
        assert!(format!("{error:#}").contains("was not ready after 50ms"), "{error:#}");
    }
}
