//! Runs other programs, echoing each command on stderr and in errors.
//!
//! Children inherit stdin, stdout and stderr unless their output is captured.

use std::ffi::OsStr;
use std::fs;
use std::io::{Read as _, Write as _};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};

/// Bytes of output that are passed on at a time.
const BUFFER_BYTES: usize = 16 << 10;

const INCREMENTAL: &str = "CARGO_PROFILE_DEV_INCREMENTAL";

/// Cargo's options for the quickest single build.
pub(crate) const UNOPTIMIZED: [&str; 5] = [
    "--config=profile.dev.opt-level=0",
    "--config=profile.dev.package.'*'.opt-level=0",
    "--config=profile.dev.debug=false",
    "--config=profile.dev.debug-assertions=false",
    "--config=profile.dev.incremental=false",
];

/// The cargo that runs us, so that nested calls use the same toolchain.
pub(crate) fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    if std::env::var_os(INCREMENTAL).is_none() && !has_incremental_state() {
        cargo.env(INCREMENTAL, "false");
    }
    cargo
}

/// Incremental state slows a first build and takes gigabytes. It pays only for someone who edits
/// the code, and whose own calls of cargo have left some.
fn has_incremental_state() -> bool {
    let Ok(xtask) = std::env::current_exe() else { return true };
    let Ok(crates) = fs::read_dir(xtask.with_file_name("incremental")) else { return false };
    crates.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with("tollgate"))
}

/// The compiler that it uses.
pub(crate) fn rustc() -> Command {
    Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()))
}

/// Runs to the end; an exit status other than 0 is an error.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let display = command_line(command);
    eprintln!("xtask:   $ {display}");
    let status = command.status().with_context(|| format!("cannot start `{display}`"))?;
    check_status(status, &display)
}

/// The same, and returns what went to stdout beside the outcome. A program that prints nothing for
/// `silence_max` is killed.
///
/// # Errors
/// When it cannot be started, or its output cannot be passed on.
pub(crate) fn run_tee(
    command: &mut Command,
    silence_max: Duration,
) -> Result<(Result<()>, String)> {
    let display = command_line(command);
    eprintln!("xtask:   $ {display}");
    let start = command.stdout(Stdio::piped()).spawn();
    let mut child = start.with_context(|| format!("cannot start `{display}`"))?;
    let mut stdout = child.stdout.take().context("the program has no stdout")?;
    let (sender, printed) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = [0; BUFFER_BYTES];
        while let Ok(read @ 1..) = stdout.read(&mut buffer)
            && sender.send(buffer[..read].to_vec()).is_ok()
        {}
    });
    let mut copy = Vec::new();
    let outcome = loop {
        match printed.recv_timeout(silence_max) {
            Ok(bytes) => {
                std::io::stdout().write_all(&bytes)?;
                std::io::stdout().flush()?;
                copy.extend(bytes);
            }
            Err(RecvTimeoutError::Disconnected) => break check_status(child.wait()?, &display),
            Err(RecvTimeoutError::Timeout) => {
                child.kill()?;
                child.wait()?;
                break Err(anyhow!("`{display}` printed nothing for {silence_max:?}"));
            }
        }
    };
    Ok((outcome, String::from_utf8_lossy(&copy).into_owned()))
}

fn check_status(status: ExitStatus, display: &str) -> Result<()> {
    if !status.success() {
        bail!("`{display}` failed ({status})");
    }
    Ok(())
}

/// Runs quietly to the end and returns stdout. What goes to stderr is part of the error, unless the
/// caller has sent it elsewhere.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let display = command_line(command);
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot start `{display}`"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let why = format!("`{display}` failed ({}): {}", output.status, stderr.trim());
        bail!("{}", why.trim_end_matches([':', ' ']));
    }
    String::from_utf8(output.stdout).with_context(|| format!("`{display}` did not print UTF-8"))
}

/// The command as one would type it: variables set for it, program, arguments.
pub(crate) fn command_line(command: &Command) -> String {
    let program = std::path::Path::new(command.get_program());
    let name = program.file_name().unwrap_or(program.as_os_str());
    let set = command
        .get_envs()
        .filter_map(|(key, value)| Some(format!("{}={}", key.to_string_lossy(), quoted(value?))));
    set.chain([quoted(name)]).chain(command.get_args().map(quoted)).collect::<Vec<_>>().join(" ")
}

fn quoted(word: &OsStr) -> String {
    let word = word.to_string_lossy();
    if word.contains(char::is_whitespace) || word.is_empty() {
        format!("\"{word}\"")
    } else {
        word.into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::{command_line, output, run_tee};
    use std::process::Command;
    use std::time::Duration;

    #[test]
    fn silent_program_is_killed() {
        let mut silent = Command::new("tail");
        let (outcome, _) = run_tee(silent.args(["-f", "/dev/null"]), Duration::ZERO).unwrap();
        assert!(outcome.unwrap_err().to_string().contains("printed nothing"));
    }

    #[test]
    fn command_line_is_quoted() {
        let mut command = Command::new("bin/tool");
        command.env("FLAGS", "-D warnings").args(["--all", "a b"]);
        assert_eq!(command_line(&command), "FLAGS=\"-D warnings\" tool --all \"a b\"");
    }

    #[test]
    fn a_missing_program_is_named() {
        let error = output(&mut Command::new("no-such-program-here")).unwrap_err();
        assert!(error.to_string().contains("no-such-program-here"), "{error:#}");
    }
}
