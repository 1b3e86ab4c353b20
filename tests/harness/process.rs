//! A child process that cannot outlive the test which started it.
//!
//! It is signalled and killed by its own pid only, and is reaped here and nowhere else, so the pid
//! cannot have passed to a stranger. It knows nothing of what it runs.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use crate::output_capture::CapturedLines;
use crate::wait::{self, Probe};

/// Lines of each stream in a failure message.
const TAIL_LINES: usize = 40;

/// The signals that the suites send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// SIGTERM: an orchestrator's request to end.
    Terminate,
    /// SIGINT: a person's Ctrl-C.
    Interrupt,
    /// SIGHUP: read your files again.
    Hangup,
    /// SIGSTOP: suspends the process.
    Stop,
    /// SIGCONT: resumes the process.
    Continue,
}

impl Signal {
    fn name(self) -> &'static str {
        match self {
            Self::Terminate => "TERM",
            Self::Interrupt => "INT",
            Self::Hangup => "HUP",
            Self::Stop => "STOP",
            Self::Continue => "CONT",
        }
    }
}

/// One child process, its output, and its end.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    exit: Option<ExitStatus>,
    stdout: CapturedLines,
    stderr: CapturedLines,
}

impl Process {
    /// Starts `command` without standard input; `name` is for messages.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(name: &str, command: &mut Command) -> anyhow::Result<Self> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("cannot start {name}"))?;
        let stdout = child.stdout.take().map(CapturedLines::collect).unwrap_or_default();
        let stderr = child.stderr.take().map(CapturedLines::collect).unwrap_or_default();
        Ok(Self { name: name.to_owned(), child, exit: None, stdout, stderr })
    }

    /// The process id, also after its end.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The captured standard output.
    #[must_use]
    pub fn stdout(&self) -> &CapturedLines {
        &self.stdout
    }

    /// The captured standard error.
    #[must_use]
    pub fn stderr(&self) -> &CapturedLines {
        &self.stderr
    }

    /// The exit status, if it has ended and its output is captured.
    ///
    /// # Errors
    /// When the system does not say.
    pub fn exited(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let exit = self.reap()?;
        Ok(exit.filter(|_| self.stdout.ended() && self.stderr.ended()))
    }

    /// Sends a signal; the process must still run. After [`Signal::Stop`], no thread of it runs.
    ///
    /// # Errors
    /// When it has ended, or the signal cannot be sent.
    pub fn signal(&mut self, signal: Signal) -> anyhow::Result<()> {
        if let Some(exit) = self.reap()? {
            bail!("{} has ended: {exit}\n{}", self.name, self.log_tail());
        }
        // The shell's own `kill`: a slim image has no other.
        let status = Command::new("sh")
            .args(["-c", "kill -s \"$1\" \"$2\"", "sh", signal.name(), &self.pid().to_string()])
            .status()
            .context("cannot run sh")?;
        ensure!(status.success(), "kill -s {} {}: {status}", signal.name(), self.pid());
        if signal == Signal::Stop {
            // One thread takes the signal, and the others serve on until it has been scheduled.
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(Pid::from_child(&self.child)), options)
                .with_context(|| format!("cannot wait for {} to stop", self.name))?;
        }
        Ok(())
    }

    /// The loopback address of a server that prints its port as a line.
    ///
    /// # Errors
    /// When it prints none in time.
    pub async fn wait_port(&mut self, bound: Duration) -> anyhow::Result<SocketAddr> {
        wait::until("a server's port", bound, async || {
            match self.stdout().all().iter().find_map(|line| line.parse().ok()) {
                Some(port) => Probe::Ready(SocketAddr::from((Ipv4Addr::LOCALHOST, port))),
                None if matches!(self.exited(), Ok(None)) => Probe::NotYet(self.log_tail()),
                None => Probe::Never(self.log_tail()),
            }
        })
        .await
    }

    /// Waits for the end, at most for `bound`.
    ///
    /// # Errors
    /// When it still runs then.
    pub async fn wait_exit(&mut self, bound: Duration) -> anyhow::Result<ExitStatus> {
        let what = format!("the end of {} (pid {})", self.name, self.pid());
        let ended = wait::until(&what, bound, async || match self.exited() {
            Ok(Some(exit)) => Probe::Ready(exit),
            Ok(None) => Probe::NotYet("still running".into()),
            Err(error) => Probe::Never(format!("{error:#}")),
        })
        .await;
        ended.with_context(|| self.log_tail())
    }

    /// Ends it at once, with SIGKILL, and reaps it.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if self.reap()?.is_none() {
            self.child.kill().with_context(|| format!("cannot kill {}", self.name))?;
            self.exit = Some(self.child.wait()?);
        }
        Ok(())
    }

    /// The exit status, if there is one: from then on the pid is not ours any more.
    fn reap(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        if self.exit.is_none() {
            self.exit = self.child.try_wait().with_context(|| format!("state of {}", self.name))?;
        }
        Ok(self.exit)
    }

    /// The last lines of both streams, for a failure message.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let mut log_tail = String::new();
        for (stream, lines) in [("stdout", &self.stdout), ("stderr", &self.stderr)] {
            for line in lines.last(TAIL_LINES) {
                log_tail.push_str(&format!("{} {stream}| {line}\n", self.name));
            }
        }
        if log_tail.is_empty() { format!("{} wrote nothing", self.name) } else { log_tail }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("{error:#}");
        }
        // The test runner shows this for a failed test only.
        if [&self.stdout, &self.stderr].iter().any(|lines| !lines.last(1).is_empty()) {
            eprintln!("{}", self.log_tail());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn shell(script: &str) -> Process {
        Process::start("shell", Command::new("sh").args(["-c", script])).unwrap()
    }

    #[tokio::test]
    async fn captures_exit_code_and_output() {
        let mut process = shell("echo out; echo err >&2; exit 3");
        assert_eq!(process.wait_exit(TIMEOUT).await.unwrap().code(), Some(3));
        let log_tail = process.log_tail();
        assert!(log_tail.contains("stdout| out") && log_tail.contains("stderr| err"), "{log_tail}");
    }

    #[tokio::test]
    async fn a_signal_reaches_the_process() {
        // The shell says when its handler is in place.
        let mut process =
            shell("trap 'exit 7' TERM; echo set; while :; do read -r x < /dev/null; done");
        wait::until("the trap", TIMEOUT, async || match process.stdout().all().is_empty() {
            false => Probe::Ready(()),
            true => Probe::NotYet("no line".into()),
        })
        .await
        .unwrap();
        process.signal(Signal::Terminate).unwrap();
        assert_eq!(process.wait_exit(TIMEOUT).await.unwrap().code(), Some(7));
        let refused = process.signal(Signal::Interrupt).unwrap_err().to_string();
        assert!(refused.contains("has ended"), "{refused}");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn stop_takes_effect_before_returning() {
        // With the lowest priority, it takes a signal late on a busy machine.
        let mut process = shell("exec nice -n 19 sh -c 'while :; do :; done'");
        let path = format!("/proc/{}/status", process.pid());
        for _ in 0..20 {
            // The second signal finds it stopped, and must not wait forever.
            for _ in 0..2 {
                process.signal(Signal::Stop).unwrap();
                let status = std::fs::read_to_string(&path).unwrap();
                assert!(status.contains("State:\tT"), "{status}");
            }
            process.signal(Signal::Continue).unwrap();
        }
    }

    #[tokio::test]
    async fn wait_timeout_reports_process_state() {
        let mut process = shell("echo stuck; exec tail -f /dev/null");
        let waited = process.wait_exit(Duration::from_millis(300)).await.unwrap_err();
        assert!(format!("{waited:#}").contains("still running"), "{waited:#}");
        process.kill().unwrap();
        assert!(process.reap().unwrap().is_some());
    }
}
