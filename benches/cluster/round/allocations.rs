//! Counts the allocations of running servers, with hardware breakpoints on mimalloc's entries.
//!
//! The breakpoints slow the servers, so no other figure is taken meanwhile.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use crate::load::outcome::Outcome;

/// The functions behind `GlobalAlloc::alloc`.
const ENTRIES: [&str; 3] = [" mi_wmalloc_small", " mi_malloc", " mi_malloc_aligned"];

/// The allocations of these processes for each call of `run`. `None` without `perf`, `nm` or the
/// permission to trace, and for a binary that lacks the symbol.
pub(super) async fn per_call(
    pids: &[u32],
    run: impl Future<Output = anyhow::Result<Outcome>>,
) -> anyhow::Result<Option<f64>> {
    let counters: Option<Vec<_>> = pids.iter().map(|pid| attach(*pid)).collect();
    let Some(counters) = counters else { return Ok(None) };
    let calls = run.await?.completed() as f64;
    let count = |perf: Child| {
        let printed = String::from_utf8(perf.wait_with_output().ok()?.stderr).ok()?;
        printed.lines().map(|line| line.split(',').next()?.parse::<f64>().ok()).sum::<Option<f64>>()
    };
    Ok(counters.into_iter().map(count).sum::<Option<f64>>().map(|total| total / calls))
}

/// Starts a `perf` that counts until its input is closed.
fn attach(pid: u32) -> Option<Child> {
    let hex = |text: &str| u64::from_str_radix(text.split([' ', '-']).next()?, 16).ok();
    let binary = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
    let symbols = Command::new("nm").arg("--no-sort").arg(&binary).output();
    let symbols = String::from_utf8(symbols.ok()?.stdout).ok()?;
    let entries = symbols.lines().filter(|line| ENTRIES.iter().any(|name| line.ends_with(name)));
    let (maps, binary) = (fs::read_to_string(format!("/proc/{pid}/maps")).ok()?, binary.to_str()?);
    let base = hex(maps.lines().find(|line| line.ends_with(binary))?)?;
    let events = entries.filter_map(hex).map(|offset| format!("mem:{:#x}:x", base + offset));
    let events = events.reduce(|all, next| format!("{all},{next}"))?;
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", &events, "-p", &pid.to_string()]);
    perf.args(["--", "sh", "-c", "echo; exec cat"]);
    let mut perf =
        perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;
    BufReader::new(perf.stdout.as_mut()?).lines().next();
    Some(perf)
}
