//! Snapshots on the disk: a group's newest state that is surely kept, after which its log goes on.
//!
//! A file is the frames that a follower would be sent, each after its length. It is written beside the
//! old one and gets its name when all of it is on the disk; only then may go what it covers.

use std::io::{self, BufReader, Read};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::folder::{Folder, UNFINISHED};
use super::segments::Segments;
use crate::machine::SnapshotStore;
use crate::snapshot::{BadSnapshot, FRAME_BYTES_MAX, Packer, SnapshotData, Unpacker, Whose, Work};
use crate::types::{LogId, SnapshotMeta};

const SUFFIX: &str = ".snapshot";

/// Bytes that are written before the disk has to have them: a snapshot that is handed over at once
/// holds up the log, which waits for the same disk.
const SYNC_EVERY: u64 = 8 << 20;

const LEN: usize = size_of::<u32>();

/// The newest snapshot on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kept {
    /// The last entry that it covers.
    pub(super) last: LogId,
    pub(super) bytes: u64,
}

/// The snapshots of a group, on the disk.
pub struct Snapshots {
    segments: Arc<Segments>,
    whose: Whose,
    work: Work,
    latest: Mutex<Option<Kept>>,
    /// Held while one is written.
    writing: Arc<tokio::sync::Mutex<()>>,
}

impl Snapshots {
    pub(super) fn new(
        segments: Arc<Segments>,
        whose: Whose,
        work: Work,
        latest: Option<Kept>,
    ) -> Self {
        let writing = Arc::default();
        Self { segments, whose, work, latest: Mutex::new(latest), writing }
    }

    pub(super) fn latest(&self) -> Option<Kept> {
        *self.latest.lock()
    }

    /// Writes a snapshot where it disturbs nobody, and returns when it is on the disk. Then what it
    /// covers is gone from there: the snapshot before it, and the log's segments.
    pub(crate) async fn write(
        self: &Arc<Self>,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        let turn = Arc::clone(&self.writing).lock_owned().await;
        let this = Arc::clone(self);
        let write = move || {
            // Whoever waits may give up; the work goes on, and the next one waits for it.
            let _turn = turn;
            this.write_now(&meta, data)
        };
        self.work.run(write).await
    }

    fn write_now(&self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        let before = self.latest();
        let last = meta.last_log_id.ok_or_else(|| io::Error::other("a snapshot of nothing"))?;
        if before.is_none_or(|before| before.last.index < last.index) {
            let folder = &*self.segments.folder;
            let name = name(last);
            let unfinished = format!("{name}{UNFINISHED}");
            let frames = Packer::new(self.whose, meta, data.into_view());
            let written = write_frames(folder, &unfinished, frames);
            let bytes = written.inspect_err(|_| {
                // Room for the log is worth more than half a snapshot.
                let _ = folder.remove(&unfinished);
            })?;
            folder.rename(&unfinished, &name)?;
            folder.sync()?;
            *self.latest.lock() = Some(Kept { last, bytes });
            if let Some(before) = before {
                folder.remove(&self::name(before.last))?;
            }
        }
        self.segments.forget(last)
    }
}

impl SnapshotStore for Snapshots {
    fn save(
        self: Arc<Self>,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move { self.write(meta, data).await })
    }
}

fn write_frames(folder: &dyn Folder, name: &str, frames: Packer) -> io::Result<u64> {
    let file = folder.create(name)?;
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

/// Why a file is no snapshot of ours.
#[derive(Debug, thiserror::Error)]
pub enum BadFile {
    /// What it says cannot be taken.
    #[error(transparent)]
    Snapshot(#[from] BadSnapshot),
    /// It cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What a snapshot's file tells of, if all of it is right.
pub(super) fn read(
    folder: &dyn Folder,
    name: &str,
    whose: Whose,
) -> Result<(Kept, SnapshotMeta, SnapshotData), BadFile> {
    let mut file = BufReader::new(folder.read(name)?);
    let mut unpacker = Unpacker::new(whose);
    let mut bytes = 0;
    while let Some(frame) = read_frame(&mut file)? {
        bytes += (LEN + frame.len()) as u64;
        unpacker.push(&frame)?;
    }
    let (meta, data) = unpacker.finish()?;
    let last = meta.last_log_id.ok_or(BadSnapshot::Early)?;
    Ok((Kept { last, bytes }, meta, data))
}

fn read_frame(file: &mut impl Read) -> Result<Option<Bytes>, BadFile> {
    let mut len = [0; LEN];
    if file.read(&mut len[..1])? == 0 {
        return Ok(None);
    }
    file.read_exact(&mut len[1..])?;
    let len = u32::from_le_bytes(len) as usize;
    if len > FRAME_BYTES_MAX {
        return Err(BadSnapshot::Length(len).into());
    }
    let mut frame = vec![0; len];
    file.read_exact(&mut frame)?;
    Ok(Some(frame.into()))
}

/// The name of the snapshot that goes up to this entry.
pub(super) fn name(last: LogId) -> String {
    format!("{:020}{SUFFIX}", last.index)
}

/// The last entry that the snapshot of this name covers.
pub(super) fn index(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}
