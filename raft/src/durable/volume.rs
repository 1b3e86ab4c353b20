//! How much of a volume a log may take before it is compacted.

use std::io;
use std::path::Path;

/// Each log may take this fraction of the spare room. The room shrinks as logs grow, so any number
/// of them leave some: 6 logs take about a quarter of it, and 64 take four fifths.
const SHARES: u64 = 16;

/// A shorter log is not worth a compaction.
const LOG_BYTES_MIN: u64 = 128 << 10;

/// The bytes that this process can still write to the volume of `dir`.
///
/// # Errors
///
/// If the file system does not tell.
pub fn available_bytes(dir: &Path) -> io::Result<u64> {
    let volume = rustix::fs::statvfs(dir)?;
    if volume.f_blocks == 0 {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(volume.f_bavail.saturating_mul(volume.f_frsize))
}

/// The bytes of log beside a stored state of `state` bytes, such that the next state still fits if
/// it is twice as large.
pub fn log_allowance(available: u64, state: u64) -> u64 {
    let spare = available.saturating_sub(state.saturating_mul(2));
    // Without spare room, a large state must not be written for every few entries.
    (spare / SHARES).max(state / SHARES.pow(2)).max(LOG_BYTES_MIN)
}
