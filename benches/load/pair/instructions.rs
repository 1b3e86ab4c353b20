//! Instructions per request, which machine noise does not affect.
//!
//! callgrind counts all threads. The count is reset after warm-up and read after a known number of
//! requests, so startup is excluded.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::report::Row;
use super::{Load, Pair, start};
use crate::process::ServerProcess;

/// Requests before the count: afterwards nothing is done for the first time.
const WARM_UP: u64 = 500;

/// Requests that are counted. What is done once a second is a small part of them.
const REQUESTS: u64 = 2_000;

/// Counts of each binary.
const ROUNDS: u32 = 3;

/// Counts both under one load.
pub(crate) async fn count<L: Load>(
    load: &L,
    pair: Pair<'_>,
    profiles: Option<&Path>,
) -> anyhow::Result<Row> {
    let name = load.name();
    let save_path =
        |side: &str| profiles.map(|dir| dir.join(format!("{side}-{}.out", file_safe(&name))));
    let (this_path, against_path) = (save_path("this"), save_path("against"));
    let mut rounds = Vec::new();
    for round in 0..ROUNDS {
        eprintln!("{name}: count {} of {ROUNDS}", round + 1);
        let this = count_one(load, pair.this, this_path.as_deref()).await?;
        rounds.push([this, count_one(load, pair.against, against_path.as_deref()).await?]);
    }
    Ok(Row::from_rounds(&name, "instructions/request", &rounds))
}

/// Instructions of a request to this binary. The profile is kept where `save_path` says.
async fn count_one<L: Load>(
    load: &L,
    binary: &Path,
    save_path: Option<&Path>,
) -> anyhow::Result<f64> {
    let dir = tempfile::tempdir()?;
    let profile = dir.path().join("callgrind.out");
    let server = start(L::LISTENER, under_callgrind(&load.command(binary), &profile), &dir);
    let server = server.context("valgrind has to be on PATH: apt-get install valgrind")?;
    load.send_sequential(&server, WARM_UP).await?;
    control(&server, "zero")?;
    load.send_sequential(&server, REQUESTS).await?;
    control(&server, "dump")?;
    // The first requested profile; the one at the end would have no number.
    let text =
        fs::read_to_string(profile.with_extension("out.1")).context("callgrind's profile")?;
    if let Some(save_path) = save_path {
        fs::write(save_path, &text).with_context(|| save_path.display().to_string())?;
    }
    Ok(total(&text)? as f64 / REQUESTS as f64)
}

/// The same command, run by callgrind.
fn under_callgrind(command: &Command, profile: &Path) -> Command {
    let mut callgrind = valgrind_tool("valgrind");
    callgrind.arg("--tool=callgrind");
    callgrind.arg(format!("--callgrind-out-file={}", profile.display()));
    callgrind.arg(command.get_program()).args(command.get_args());
    callgrind
}

/// Sends a command to callgrind and waits for it.
fn control(server: &ServerProcess, what: &str) -> anyhow::Result<()> {
    let mut vgdb = valgrind_tool("vgdb");
    let output = vgdb.arg(format!("--pid={}", server.pid())).arg(what).output().context("vgdb")?;
    ensure!(output.status.success(), "vgdb {what}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// A program of valgrind's. They find each other by their environments, which have to be the same.
fn valgrind_tool(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

/// The sum over all threads.
fn total(profile: &str) -> anyhow::Result<u64> {
    let totals = profile.lines().filter_map(|line| line.strip_prefix("totals: "));
    let counts = totals.map(|count| count.trim().parse::<u64>().context("callgrind's totals"));
    let sum = counts.sum::<anyhow::Result<u64>>()?;
    ensure!(sum > 0, "callgrind counted nothing");
    Ok(sum)
}

/// A load's name as a part of a file's.
fn file_safe(load: &str) -> String {
    let sanitize = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '-' };
    load.chars().map(sanitize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_without_totals_is_rejected() {
        assert_eq!(total("events: Ir\nfn=(1) a\n1 7\ntotals: 7\n").unwrap(), 7);
        assert!(total("events: Ir\n").is_err());
    }
}
