//! A host's disk: a real directory, with simulated power loss.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use tempfile::TempDir;

use crate::durable::{Durability, remove};
use crate::node::DataOptions;

/// Files in memory, where there are any: runs sync a lot.
const IN_MEMORY: &str = "/dev/shm";

/// The disk's unit of atomic writes. A segment's first frame is shorter.
const SECTOR: usize = 512;

/// Which data survives a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survives {
    /// Everything that the process wrote.
    Written,
    /// Only synced data: the machine lost power.
    Synced,
    /// Nothing: the machine is another one.
    Nothing,
}

/// The disk of a host.
pub(super) struct Disk {
    dir: TempDir,
    durability: Durability,
    /// Number of boots.
    boots: AtomicU64,
}

impl Disk {
    pub(super) fn new(durability: Durability) -> Self {
        let memory = Path::new(IN_MEMORY);
        let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
        Self { dir: dir.unwrap(), durability, boots: AtomicU64::new(1) }
    }

    pub(super) fn data(&self) -> DataOptions {
        DataOptions { dir: self.dir.path().join("data"), durability: self.durability }
    }

    /// The current boot id.
    pub(super) fn boot(&self) -> String {
        self.boots.load(Ordering::Relaxed).to_string()
    }

    /// Changes the boot id.
    pub(super) fn reboot(&self) {
        self.boots.fetch_add(1, Ordering::Relaxed);
    }

    /// Applies the data loss of a process exit.
    pub(super) fn on_exit(&self, survives: Survives) {
        let data = self.data().dir;
        match survives {
            Survives::Written => {}
            Survives::Nothing => remove(&data).unwrap(),
            Survives::Synced => {
                self.reboot();
                // With `disk` there is nothing to lose: here, no process ends between a write and
                // its sync. What a log makes of such an end is in the tests of `durable`.
                if self.durability == Durability::Os {
                    let groups = fs::read_dir(data.join("groups")).into_iter().flatten();
                    let groups = groups.map(|group| group.unwrap().path());
                    // Group 0 is synced whatever counters are.
                    let counters = groups.filter(|group| group.is_dir() && !group.ends_with("0"));
                    counters.for_each(|group| lose_unsynced(&group).unwrap());
                }
            }
        }
    }
}

/// Loses the second half of a log's last segment, as if it had come to no disk.
fn lose_unsynced(group: &Path) -> io::Result<()> {
    let files =
        fs::read_dir(group)?.map(|file| Ok(file?.path())).collect::<io::Result<Vec<_>>>()?;
    let logs = files.into_iter().filter(|file| file.extension().is_some_and(|of| of == "log"));
    let Some(last) = logs.max() else { return Ok(()) };
    crate::durable::LogEnd::rewind(group)?;
    let written = fs::read(&last)?;
    let end = written.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let intact = (end / 2).next_multiple_of(SECTOR);
    let zeros = vec![0; end.saturating_sub(intact)];
    fs::File::options().write(true).open(last)?.write_all_at(&zeros, intact as u64)
}
