//! A host's disk: a real directory, with simulated power loss.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use tempfile::TempDir;

use crate::durable::{Durability, LogEnd, remove};
use crate::node::DataOptions;

/// Files in memory, where there are any: runs sync a lot.
const IN_MEMORY: &str = "/dev/shm";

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

    /// Overwrites a byte of a group's log; false if there is none.
    pub(super) fn damage(&self, group: u32) -> bool {
        let dir = self.data().dir.join(format!("groups/{group}"));
        let Ok(end) = LogEnd::read(&dir) else { return false };
        let file = fs::File::options().write(true).open(segment(&dir, end.synced.segment));
        // The first byte of the frame's format.
        file.unwrap().write_all_at(b"?", 12).unwrap();
        true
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

/// Loses all that a log has not synced.
fn lose_unsynced(group: &Path) -> io::Result<()> {
    let Ok(LogEnd { written, synced, .. }) = LogEnd::read(group) else { return Ok(()) };
    for number in synced.segment + 1..=written.segment {
        fs::remove_file(segment(group, number))?;
    }
    let last = fs::File::options().write(true).open(segment(group, synced.segment))?;
    let len = last.metadata()?.len();
    last.set_len(synced.offset)?;
    last.set_len(len)?;
    // Nothing syncs this file, so it may show no loss.
    LogEnd::rewind(group)
}

fn segment(group: &Path, number: u64) -> PathBuf {
    group.join(format!("{number:016}.log"))
}
