//! A shell that runs the docs' commands in sequence, with their background processes.
//!
//! Its shell leads a process group, so whatever was started ends with the terminal. Commands find
//! Tollgate and a few tools, and no way beyond this machine. It knows nothing of what they should
//! print.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::binary;
use crate::held_port::HeldPort;
use crate::tollgate::ADMIN_SOCKET_VARIABLE;
use crate::wait::{self, Probe};

/// The programs on `PATH` besides Tollgate. None installs or builds anything.
const TOOLS: [&str; 11] =
    ["cat", "cp", "curl", "date", "mkdir", "mktemp", "openssl", "python3", "sed", "sleep", "tr"];

/// The timeout for one command, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The lines of each command's output that a failure message shows.
const TAIL_LINES: usize = 20;

/// Kills all children when the test dies.
const PRELUDE: &str = "trap 'kill -s KILL 0' EXIT\n";

/// A shell, and all that was started from it. Dropped, all of it is killed.
#[derive(Debug)]
pub struct Terminal {
    shell: Child,
    /// The tools, and what commands have printed.
    dir: TempDir,
    commands: usize,
    /// The proxy for all addresses of other machines: it refuses.
    _dead_proxy: HeldPort,
}

/// A tool that commands may use, and that this machine lacks.
#[must_use]
pub fn missing_tool() -> Option<&'static str> {
    TOOLS.into_iter().find(|tool| find_tool(tool).is_none())
}

impl Terminal {
    /// Opens one in this folder, where a node has its admin socket, too.
    ///
    /// # Errors
    /// When a tool is missing, or no shell can be started.
    pub fn open(at: &Path) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let tollgate = binary::command()?;
        symlink(fs::canonicalize(tollgate.get_program())?, dir.path().join("tollgate"))?;
        for tool in TOOLS {
            let file = find_tool(tool).with_context(|| format!("there is no {tool}"))?;
            symlink(file, dir.path().join(tool))?;
        }
        let dead_proxy = HeldPort::any()?;
        let proxy = format!("http://{}", dead_proxy.address()?);
        let inherited = tollgate.get_envs().filter_map(|(name, value)| Some((name, value?)));
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().envs(inherited).env("PATH", dir.path()).env("TMPDIR", dir.path());
        shell.env(ADMIN_SOCKET_VARIABLE, at.join("admin.sock"));
        shell.env("http_proxy", &proxy).env("https_proxy", &proxy);
        shell.env("no_proxy", "127.0.0.1,localhost,tollgate");
        shell.current_dir(at).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
        let shell = shell.spawn().context("cannot start a shell")?;
        let mut terminal = Self { shell, dir, commands: 0, _dead_proxy: dead_proxy };
        terminal.write_stdin(PRELUDE)?;
        Ok(terminal)
    }

    /// Runs a command to its end, and gives its standard output and then its standard error.
    ///
    /// # Errors
    /// When it fails or does not end in time: with what was printed here so far.
    pub async fn run(&mut self, command: &str) -> anyhow::Result<String> {
        self.submit(command, "")?;
        let file = self.file("ended", self.commands);
        let ended = wait::until(command, TIMEOUT, async || match fs::read_to_string(&file) {
            Ok(code) if code.ends_with('\n') => Probe::Ready(code),
            _ => Probe::NotYet("it has not ended".into()),
        });
        let code = ended.await.with_context(|| self.log_tail())?;
        let code = code.trim();
        ensure!(code == "0", "`{command}` ended with {code}\n{}", self.log_tail());
        Ok(self.output(self.commands))
    }

    /// Starts a command that goes on while others are run, as in a terminal of its own.
    ///
    /// # Errors
    /// When the shell has ended.
    pub fn start(&mut self, command: &str) -> anyhow::Result<()> {
        self.submit(command, "&")
    }

    fn submit(&mut self, command: &str, after: &str) -> anyhow::Result<()> {
        self.commands += 1;
        let [output, errors, ended] = ["stdout", "stderr", "ended"]
            .map(|what| self.file(what, self.commands).display().to_string());
        self.write_stdin(&format!(
            "( set -e\n{command}\n) >{output} 2>{errors} </dev/null {after}\necho $? >{ended}\n"
        ))
    }

    fn write_stdin(&mut self, text: &str) -> anyhow::Result<()> {
        let input = self.shell.stdin.as_mut().context("the shell has no input")?;
        input.write_all(text.as_bytes()).context("the shell has ended")
    }

    fn file(&self, what: &str, command: usize) -> PathBuf {
        self.dir.path().join(format!("{command}.{what}"))
    }

    fn output(&self, command: usize) -> String {
        // Apart, because curl draws its progress into the lines of an output that is no terminal.
        let read = |stream| fs::read(self.file(stream, command)).unwrap_or_default();
        let mut output = read("stdout");
        if !output.ends_with(b"\n") {
            output.push(b'\n');
        }
        output.extend(read("stderr"));
        String::from_utf8_lossy(&output).into_owned()
    }

    /// The last lines of every command.
    fn log_tail(&self) -> String {
        let mut log_tail = String::new();
        for command in 1..=self.commands {
            let output = self.output(command);
            let lines: Vec<_> = output.lines().collect();
            for line in lines.iter().skip(lines.len().saturating_sub(TAIL_LINES)) {
                log_tail.push_str(&format!("command {command}| {line}\n"));
            }
        }
        log_tail
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The shell is reaped only below, so its number still is that of its own group.
        let group = format!("-{}", self.shell.id());
        let kill = ["-c", "kill -s KILL -- \"$1\"", "sh", &group];
        if let Err(error) = Command::new("/bin/sh").args(kill).status() {
            eprintln!("cannot kill the group {group}: {error}");
        }
        if let Err(error) = self.shell.wait() {
            eprintln!("a shell without an end: {error}");
        }
    }
}

fn find_tool(tool: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    // The system's first: a version manager's shim needs programs that the terminal lacks.
    let dirs = std::iter::once("/usr/bin".into()).chain(std::env::split_paths(&path));
    dirs.map(|dir| dir.join(tool)).find(|file| file.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn running_commands_end_with_their_terminal() {
        if missing_tool().is_some() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let mut terminal = Terminal::open(dir.path()).unwrap();
        let output = terminal.run("cat /dev/zero >/dev/null & echo $!").await.unwrap();
        // A process that has ended has no files any more, though nobody may have reaped it.
        let process = PathBuf::from(format!("/proc/{}/fd/0", output.trim()));
        assert!(fs::read_link(&process).is_ok(), "{output}");
        drop(terminal);
        wait::until("its end", TIMEOUT, async || match fs::read_link(&process) {
            Ok(_) => Probe::NotYet("it runs".into()),
            Err(_) => Probe::Ready(()),
        })
        .await
        .unwrap();
    }

    #[tokio::test]
    async fn failure_includes_command_output() {
        if missing_tool().is_some() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let mut terminal = Terminal::open(dir.path()).unwrap();
        assert_eq!(terminal.run("echo first").await.unwrap(), "first\n");
        let failed = terminal.run("echo second; cat nothing\necho third").await.unwrap_err();
        let text = failed.to_string();
        assert!(text.contains("| second") && !text.contains("| third"), "{text}");
    }
}
