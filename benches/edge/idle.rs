//! A proxy's memory per idle connection.

use std::io::ErrorKind;

use anyhow::ensure;
use serde::Serialize;
use tokio::net::TcpStream;
use tollgate_runtime::files;

use super::load;
use super::servers::Case;

/// Edge clients get three tenths of Tollgate's file limit, less this reserve.
const FILES_RESERVED: usize = 200;

/// A proxy's memory with idle connections.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct IdleMemory {
    /// Total resident memory.
    pub(crate) resident_mib: f64,
    /// The growth per connection.
    pub(crate) kib_per_connection: f64,
}

/// Raises the open-file limit, also for later children, and returns how many of the requested
/// connections every proxy can hold.
pub(crate) fn feasible_count(requested: usize) -> usize {
    requested.min((files::raise() / 10 * 3).saturating_sub(FILES_RESERVED))
}

/// Opens so many, each for one request, and reads the proxy's memory before and after.
pub(crate) async fn measure(case: &Case, count: usize) -> anyhow::Result<IdleMemory> {
    let before = case.resident_mib()?;
    let mut streams = Vec::with_capacity(count);
    for _ in 0..count {
        streams.push(load::connect(case).await?);
    }
    let resident_mib = case.resident_mib()?;
    // A proxy that closed them would look better than it is.
    let closed = streams.iter().filter(|stream| is_closed(stream)).count();
    ensure!(closed == 0, "{}: {closed} of {count} idle connections did not stay", case.name);
    let kib_per_connection = (resident_mib - before) * 1024.0 / count as f64;
    Ok(IdleMemory { resident_mib, kib_per_connection })
}

fn is_closed(stream: &TcpStream) -> bool {
    !matches!(stream.try_read(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
}
