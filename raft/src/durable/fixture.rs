//! An in-memory directory that simulates power loss, and helpers to open groups in it.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::time::{ManualClock, Wall};

use super::dir::{Dir, WritableFile};
use super::{Durability, GroupStorage, RecoveryError, StorageOptions, open_in};
use crate::log::Retention;
use crate::machine::NoopWatcher;
use crate::meta::{ClusterId, META_GROUP};
use crate::snapshot::{BlockingExecutor, GroupRef};

/// The disk's unit of atomic writes.
const SECTOR: usize = 512;

/// Small, so that a few entries fill one.
pub(super) const SEGMENT: u64 = 8 << 10;

pub(super) const OWNER: GroupRef = GroupRef { cluster: ClusterId(7), group: META_GROUP };

pub(super) fn options(durability: Durability) -> StorageOptions {
    StorageOptions {
        owner: OWNER,
        durability,
        retention: Retention { bytes_max: 4 << 10, ..Retention::default() },
        clock: Arc::new(ManualClock::starting_at(Wall::default())),
        watcher: Arc::new(NoopWatcher),
        executor: BlockingExecutor::Inline,
    }
}

/// The fake directory. Clones share its state.
#[derive(Clone, Default)]
pub(super) struct FaultyDir(Arc<Mutex<Disk>>);

#[derive(Default)]
struct Disk {
    names: BTreeMap<String, usize>,
    synced_names: BTreeMap<String, usize>,
    /// Directory operations since the last sync.
    pending_ops: Vec<DirOp>,
    files: Vec<Content>,
    /// Calls that still succeed.
    calls_left: Option<u64>,
    /// The size of the volume, if it tells.
    capacity: Option<u64>,
    /// Draws what a loss of power leaves behind.
    rng: u64,
}

#[derive(Default)]
struct Content {
    current: Vec<u8>,
    synced: Vec<u8>,
}

#[derive(Clone)]
enum DirOp {
    Create(String, usize),
    Rename(String, String),
    Remove(String),
}

impl FaultyDir {
    pub(super) fn open(&self, durability: Durability) -> Result<GroupStorage, RecoveryError> {
        open_in(Arc::new(self.clone()), &options(durability), SEGMENT)
    }

    /// Crashes after this many more calls. The failing call may still take effect.
    pub(super) fn fail_after(&self, calls: u64) {
        self.0.lock().calls_left = Some(calls);
    }

    pub(super) fn set_capacity(&self, bytes: u64) {
        self.0.lock().capacity = Some(bytes);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.0.lock().is_dead()
    }

    /// Calls succeed again, and nothing is lost: only the process ended.
    pub(super) fn recover(&self) {
        self.0.lock().calls_left = None;
    }

    /// Randomly keeps or drops each unsynced sector.
    pub(super) fn lose_power(&self, seed: u64) {
        let mut disk = self.0.lock();
        disk.rng = seed;
        disk.calls_left = None;
        let pending_ops = std::mem::take(&mut disk.pending_ops);
        let survived = disk.draw(pending_ops.len() + 1);
        let mut names = disk.synced_names.clone();
        pending_ops[..survived].iter().for_each(|dir_op| dir_op.apply(&mut names));
        disk.synced_names.clone_from(&names);
        disk.names = names;
        for file in 0..disk.files.len() {
            let Content { current, synced } = std::mem::take(&mut disk.files[file]);
            let len = if disk.draw(2) == 0 { current.len() } else { synced.len() };
            let mut left = vec![0; len];
            for at in (0..len).step_by(SECTOR) {
                let from = if disk.draw(2) == 0 { &current } else { &synced };
                let end = (at + SECTOR).min(len).min(from.len());
                if at < end {
                    left[at..end].copy_from_slice(&from[at..end]);
                }
            }
            disk.files[file] = Content { current: left.clone(), synced: left };
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.0.lock().names.keys().cloned().collect()
    }

    pub(super) fn content(&self, name: &str) -> Vec<u8> {
        let disk = self.0.lock();
        disk.files[disk.names[name]].current.clone()
    }

    /// Another folder with the same files.
    pub(super) fn deep_clone(&self) -> Self {
        let copy = Self::default();
        self.names().iter().for_each(|name| copy.put(name, self.content(name)));
        copy
    }

    pub(super) fn put(&self, name: &str, current: Vec<u8>) {
        let mut disk = self.0.lock();
        let file = disk.files.len();
        disk.files.push(Content { synced: current.clone(), current });
        disk.names.insert(name.to_owned(), file);
        disk.synced_names.insert(name.to_owned(), file);
    }

    pub(super) fn delete(&self, name: &str) {
        let mut disk = self.0.lock();
        disk.names.remove(name);
        disk.synced_names.remove(name);
    }
}

impl Disk {
    fn draw(&mut self, end: usize) -> usize {
        // Knuth's MMIX constants; the low bits are poor.
        self.rng = self
            .rng
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.rng >> 33) as usize % end
    }

    fn call(&mut self) -> io::Result<()> {
        match &mut self.calls_left {
            Some(0) => Err(io::Error::other("no power")),
            Some(left) => {
                *left -= 1;
                if *left == 0 { Err(io::Error::other("the power fails")) } else { Ok(()) }
            }
            None => Ok(()),
        }
    }

    fn is_dead(&self) -> bool {
        self.calls_left == Some(0)
    }

    fn record_op(&mut self, dir_op: DirOp) -> io::Result<()> {
        if !self.is_dead() {
            dir_op.apply(&mut self.names);
            self.pending_ops.push(dir_op);
        }
        self.call()
    }
}

impl DirOp {
    fn apply(&self, names: &mut BTreeMap<String, usize>) {
        match self {
            Self::Create(name, file) => {
                names.insert(name.clone(), *file);
            }
            Self::Rename(from, to) => {
                if let Some(file) = names.remove(from) {
                    names.insert(to.clone(), file);
                }
            }
            Self::Remove(name) => {
                names.remove(name);
            }
        }
    }
}

impl Dir for FaultyDir {
    fn available_bytes(&self) -> Option<u64> {
        let disk = self.0.lock();
        let used: usize = disk.names.values().map(|&file| disk.files[file].current.len()).sum();
        Some(disk.capacity?.saturating_sub(used as u64))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(Self::names(self))
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(Cursor::new(self.content(name))))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WritableFile>> {
        let mut disk = self.0.lock();
        let file = disk.files.len();
        disk.files.push(Content::default());
        disk.record_op(DirOp::Create(name.to_owned(), file))?;
        Ok(Arc::new(MemoryFile { disk: self.clone(), file }))
    }

    fn sync_file(&self, name: &str) -> io::Result<()> {
        let file = self.0.lock().names[name];
        MemoryFile { disk: self.clone(), file }.sync()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.lock().record_op(DirOp::Rename(from.to_owned(), to.to_owned()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.lock().record_op(DirOp::Remove(name.to_owned()))
    }

    fn sync(&self) -> io::Result<()> {
        let mut disk = self.0.lock();
        disk.call()?;
        disk.synced_names = disk.names.clone();
        disk.pending_ops.clear();
        Ok(())
    }
}

struct MemoryFile {
    disk: FaultyDir,
    file: usize,
}

impl MemoryFile {
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let mut disk = self.disk.0.lock();
        if !disk.is_dead() {
            change(&mut disk.files[self.file].current);
        }
        disk.call()
    }
}

impl WritableFile for MemoryFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let at = usize::try_from(at).expect("small");
        self.change(|current| {
            let end = at + bytes.len();
            current.resize(current.len().max(end), 0);
            current[at..end].copy_from_slice(bytes);
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|current| current.resize(usize::try_from(len).expect("small"), 0))
    }

    fn sync(&self) -> io::Result<()> {
        let mut disk = self.disk.0.lock();
        disk.call()?;
        let file = &mut disk.files[self.file];
        file.synced.clone_from(&file.current);
        Ok(())
    }
}
