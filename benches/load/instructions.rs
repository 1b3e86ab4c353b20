//! Instructions per request, which vary far less than times.
//!
//! callgrind counts all threads. The count is reset after warm-up and read after a known number of
//! requests, so startup is excluded.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::node::NodeSpec;
use super::process::ServerProcess;

/// Requests before the count: afterwards nothing is done for the first time.
const WARM_UP: u64 = 500;

/// Requests that are counted. What is done once a second is a small part of them.
const REQUESTS: u64 = 2_000;

/// The instructions of one of the requests that `send` makes. Keeps the profile at `save_path`.
pub(super) async fn count(
    node: &NodeSpec,
    binary: &Path,
    send: impl AsyncFn(&ServerProcess, u64) -> anyhow::Result<()>,
    save_path: Option<&Path>,
) -> anyhow::Result<f64> {
    let dir = tempfile::tempdir()?;
    let profile = dir.path().join("callgrind.out");
    let mut callgrind = valgrind_tool("valgrind");
    callgrind.arg("--tool=callgrind");
    callgrind.arg(format!("--callgrind-out-file={}", profile.display())).arg(binary);
    let server = node.start_with(callgrind);
    let server = server.context("valgrind has to be on PATH: apt-get install valgrind")?;
    send(&server, WARM_UP).await?;
    control(&server, "zero")?;
    send(&server, REQUESTS).await?;
    control(&server, "dump")?;
    // The first requested profile; the one at the end would have no number.
    let text =
        fs::read_to_string(profile.with_extension("out.1")).context("callgrind's profile")?;
    if let Some(save_path) = save_path {
        let write = || {
            save_path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(save_path, &text)
        };
        write().with_context(|| format!("cannot write {}", save_path.display()))?;
    }
    Ok(total(&text)? as f64 / REQUESTS as f64)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_without_totals_is_rejected() {
        assert_eq!(total("events: Ir\nfn=(1) a\n1 7\ntotals: 7\n").unwrap(), 7);
        assert!(total("events: Ir\n").is_err());
    }
}
