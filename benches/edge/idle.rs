//! Connections that only stay: what a proxy keeps for each.

use std::io::ErrorKind;

use anyhow::ensure;
use serde::Serialize;
use tokio::net::TcpStream;
use tollgate_runtime::files;

use super::load;
use super::servers::Case;

/// Of what Tollgate may open, three tenths are for clients of its edge, less what it needs otherwise.
const FILES_BESIDE: usize = 200;

/// A proxy with connections that stay.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Idle {
    /// All of its memory.
    pub(crate) resident_mib: f64,
    /// What was added.
    pub(crate) kib_per_connection: f64,
}

/// Raises the limit of open files as far as it goes, also for what is started from now on, and says how many of
/// the wanted connections every proxy can take.
pub(crate) fn possible(wanted: usize) -> usize {
    wanted.min((files::raise() / 10 * 3).saturating_sub(FILES_BESIDE))
}

/// Opens so many, each for one request, and reads the proxy's memory before and after.
pub(crate) async fn measure(case: &Case, count: usize) -> anyhow::Result<Idle> {
    let before = case.resident_mib()?;
    let mut streams = Vec::with_capacity(count);
    for _ in 0..count {
        streams.push(load::connect(case).await?);
    }
    let resident_mib = case.resident_mib()?;
    // Whoever ends them would look small.
    let ended = streams.iter().filter(|stream| has_ended(stream)).count();
    ensure!(ended == 0, "{}: {ended} of {count} idle connections did not stay", case.name);
    let kib_per_connection = (resident_mib - before) * 1024.0 / count as f64;
    Ok(Idle { resident_mib, kib_per_connection })
}

fn has_ended(stream: &TcpStream) -> bool {
    !matches!(stream.try_read(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
}
