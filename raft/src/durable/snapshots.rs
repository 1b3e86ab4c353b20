//! On-disk snapshots: a group's newest durable state, from which its log continues.
//!
//! A file holds the frames a follower would receive, each length-prefixed. It is written under a
//! temporary name and renamed once synced; only then is what it covers deleted.

use std::io::{self, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::dir::{Dir, TEMP_SUFFIX};
use super::segments::{Segments, log_lost};
use super::{RecoveryError, TailWatch, WrittenFile};
use crate::disk_health::{DiskOperation, RETRY_INTERVAL};
use crate::machine::SnapshotStore;
use crate::snapshot::partial::PartialSnapshot;
use crate::snapshot::{
    BlockingExecutor, FRAME_BYTES_MAX, GroupRef, SnapshotData, SnapshotDecoder, SnapshotEncoder,
    SnapshotError,
};
use crate::types::{LogId, SnapshotMeta};

const SUFFIX: &str = ".snapshot";

/// Bytes between syncs. Syncing a whole snapshot at once would stall the log, which shares the
/// disk.
const SYNC_EVERY: u64 = 8 << 20;

const LEN: usize = size_of::<u32>();

/// The newest snapshot on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SnapshotInfo {
    /// The last entry that the snapshot covers.
    pub(super) last: LogId,
    pub(super) bytes: u64,
}

/// The snapshots of a group, on the disk.
pub struct SnapshotFiles {
    segments: Arc<Segments>,
    owner: GroupRef,
    executor: BlockingExecutor,
    latest: Mutex<Option<SnapshotInfo>>,
    /// Whether another program has deleted or overwritten that one.
    is_lost: AtomicBool,
    /// Held while one is written or checked.
    writing: Arc<tokio::sync::Mutex<TailWatch>>,
}

impl SnapshotFiles {
    pub(super) fn new(
        segments: Arc<Segments>,
        owner: GroupRef,
        executor: BlockingExecutor,
        latest: Option<SnapshotInfo>,
    ) -> Self {
        let writing = Arc::default();
        Self {
            segments,
            owner,
            executor,
            latest: Mutex::new(latest),
            is_lost: false.into(),
            writing,
        }
    }

    pub(super) fn latest(&self) -> Option<SnapshotInfo> {
        *self.latest.lock()
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    /// Checks the newest snapshot's file, unless it is being replaced. Blocks on the disk.
    pub(super) fn check_file(&self) {
        let Ok(mut watch) = self.writing.try_lock() else { return };
        let latest = self.latest().filter(|_| !self.is_lost());
        let file = self.segments.own_path().zip(latest).map(|(dir, it)| WrittenFile {
            path: dir.join(name(it.last.index)),
            range: it.bytes..it.bytes,
            checksum: 0,
        });
        if let Some(file) = watch.find_lost(file) {
            log_lost(&file);
            self.is_lost.store(true, Ordering::Relaxed);
        }
    }

    /// Writes a snapshot in the background and waits until it is durable. The previous snapshot and
    /// the covered segments are then deleted.
    pub(crate) async fn write(
        self: &Arc<Self>,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let guard = Arc::clone(&self.writing).lock_owned().await;
        let this = Arc::clone(self);
        let write = move || {
            // Hold the lock here: the write continues even if the caller gives up.
            let _guard = guard;
            this.write_blocking(&meta, data)
        };
        self.executor.run(write).await
    }

    fn write_blocking(&self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        self.segments.check_in_place()?;
        let previous = self.latest().map(|file| file.last.index);
        let last = meta.last_log_id.ok_or_else(|| {
            io::Error::other("cannot write a snapshot that covers no Raft log entries")
        })?;
        if previous < Some(last.index) || previous == Some(last.index) && self.is_lost() {
            let dir = &*self.segments.folder;
            let name = name(last.index);
            let temp = format!("{name}{TEMP_SUFFIX}");
            let frames = SnapshotEncoder::new(self.owner, meta, data.into_view());
            let written = write_frames(dir, &temp, frames);
            // A power loss must not leave a snapshot without the votes that came before it.
            let written = written.and_then(|bytes| self.segments.sync().map(|()| bytes));
            let bytes = written.inspect_err(|_| {
                // Free the space for the log.
                let _ = dir.remove(&temp);
            })?;
            dir.rename(&temp, &name)?;
            dir.sync()?;
            *self.latest.lock() = Some(SnapshotInfo { last, bytes });
            self.is_lost.store(false, Ordering::Relaxed);
            if let Some(previous) = previous.filter(|index| *index < last.index) {
                dir.remove_if_exists(&self::name(previous))?;
            }
            self.segments.set_snapshot(last.index)?;
        }
        self.segments.remove_covered(last)
    }
}

impl SnapshotStore for SnapshotFiles {
    fn save(
        self: Arc<Self>,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            loop {
                let result = self.write(meta.clone(), data.clone()).await;
                self.segments.health.record(DiskOperation::Install, &result);
                if result.is_ok() || !self.segments.health.is_retrying() {
                    return result;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        })
    }
}

fn write_frames(dir: &dyn Dir, name: &str, frames: SnapshotEncoder) -> io::Result<u64> {
    let file = dir.create(name)?;
    let (mut at, mut synced) = (0, 0);
    for frame in frames {
        let len = u32::try_from(frame.len()).map_err(io::Error::other)?;
        file.write_at(&len.to_le_bytes(), at)?;
        file.write_at(&frame, at + LEN as u64)?;
        at += LEN as u64 + u64::from(len);
        if at - synced >= SYNC_EVERY {
            file.sync()?;
            synced = at;
        }
    }
    file.sync()?;
    Ok(at)
}

/// Why a snapshot file could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotFileError {
    /// The file's content is invalid.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Reads and validates the snapshot that goes up to the entry `index`.
pub(super) fn read(
    dir: &dyn Dir,
    index: u64,
    owner: GroupRef,
) -> Result<(SnapshotInfo, SnapshotMeta, SnapshotData), RecoveryError> {
    let file = name(index);
    match read_file(dir, &file, owner) {
        Ok(read) if read.0.last.index == index => Ok(read),
        Ok(_) => Err(RecoveryError::Corrupt { file, at: 0 }),
        Err(reason) => Err(RecoveryError::Snapshot { file, reason }),
    }
}

/// Reads the intact records of a damaged snapshot of group 0.
pub(super) fn read_records(dir: &dyn Dir, index: u64, owner: GroupRef) -> Option<PartialSnapshot> {
    let mut file = BufReader::new(dir.read(&name(index)).ok()?);
    PartialSnapshot::decode(std::iter::from_fn(|| read_frame(&mut file).ok()?), owner)
}

fn read_file(
    dir: &dyn Dir,
    name: &str,
    owner: GroupRef,
) -> Result<(SnapshotInfo, SnapshotMeta, SnapshotData), SnapshotFileError> {
    let mut file = BufReader::new(dir.read(name)?);
    let mut decoder = SnapshotDecoder::new(owner);
    let mut bytes = 0;
    while let Some(frame) = read_frame(&mut file)? {
        bytes += (LEN + frame.len()) as u64;
        decoder.push(&frame)?;
    }
    let (meta, data) = decoder.finish()?;
    let last = meta.last_log_id.ok_or(SnapshotError::Truncated)?;
    Ok((SnapshotInfo { last, bytes }, meta, data))
}

fn read_frame(file: &mut impl Read) -> Result<Option<Bytes>, SnapshotFileError> {
    let mut len = [0; LEN];
    if file.read(&mut len[..1])? == 0 {
        return Ok(None);
    }
    file.read_exact(&mut len[1..])?;
    let len = u32::from_le_bytes(len) as usize;
    if len > FRAME_BYTES_MAX {
        return Err(SnapshotError::Length(len).into());
    }
    let mut frame = vec![0; len];
    file.read_exact(&mut frame)?;
    Ok(Some(frame.into()))
}

/// The name of the snapshot that goes up to this entry.
pub(super) fn name(index: u64) -> String {
    format!("{index:020}{SUFFIX}")
}

/// The last entry that the snapshot of this name covers.
pub(super) fn index(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}
