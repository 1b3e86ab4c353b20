//! A bench's main wrapper: handles the timeout and signals, and prints the report.

use std::fmt::Display;
use std::time::Duration;

use anyhow::bail;
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

/// Waits for a report and prints it as a table or, with `is_json`, as one object on standard output
/// and the table on standard error.
///
/// # Errors
/// If measuring fails, times out or is interrupted.
pub async fn run<R: Display + Serialize>(
    measuring: impl Future<Output = anyhow::Result<R>>,
    time_max: Duration,
    is_json: bool,
) -> anyhow::Result<()> {
    if cfg!(debug_assertions) {
        eprintln!("a debug build: good for trying this out, not for figures");
    }
    let mut terminated = signal(SignalKind::terminate())?;
    // Whichever comes first, leaving here drops the servers and so ends them.
    let report = tokio::select! {
        report = measuring => report?,
        () = tokio::time::sleep(time_max) => bail!("not done after {time_max:?}"),
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminated.recv() => bail!("terminated"),
    };
    if is_json {
        eprint!("{report}");
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{report}");
    }
    Ok(())
}
