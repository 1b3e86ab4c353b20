//! Writes a backup in small steps, and holds one chunk at a time.

use std::io::{self, Write};

use bytes::Bytes;
use prost::Message as _;
use tollgate_core::bill::Bills;
use tollgate_core::key::KeySecret;
use tollgate_core::replica::View;
use tollgate_core::store::ShardSnapshot;
use tollgate_core::time::Wall;
use tollgate_proto::log::{SavedPart, chunks};

use super::Backup;
use super::format::{self, BackupError, FrameWriter, Header, Manifest, Section, Sections};
use crate::meta::{MetaChunks, MetaState};

/// Bytes of counters in a chunk. Other threads get the core after each one.
const CHUNK_BYTES: usize = 16 << 10;

/// The most losses that a file lists.
const LOSSES_MAX: usize = 1_000;

/// The data of a backup, which is read as it is written.
pub struct Source {
    /// The secret that the counters' keys are hashed with.
    pub secret: KeySecret,
    /// Group 0, with the records.
    pub meta: MetaState,
    /// The counters, by group or by shard.
    pub counters: Counters,
    /// Whether a single node has the data.
    pub is_single: bool,
    /// Descriptions of the data that is missing or may be stale.
    pub losses: Vec<String>,
}

/// The counters of a [`Source`]. The iterators may block.
pub enum Counters {
    /// Each group, or why it cannot be read.
    Groups(Box<dyn Iterator<Item = Result<View, String>> + Send>),
    /// A running single node's counters, a few at a time.
    Shards {
        /// About how many are evictable.
        keys: usize,
        /// Small shards that have each counter once.
        parts: Box<dyn Iterator<Item = ShardSnapshot> + Send>,
        /// The bills of the same instant.
        bills: Bills,
    },
}

impl From<Backup> for Source {
    fn from(Backup { secret, meta, groups, is_single, losses }: Backup) -> Self {
        let counters = Counters::Groups(Box::new(groups.into_iter().map(Ok)));
        Self { secret, meta, counters, is_single, losses }
    }
}

impl Source {
    /// Writes the backup, which began at `now`.
    ///
    /// # Errors
    ///
    /// If `output` fails, or a group cannot be read. Every reader then rejects what was written.
    pub fn write(self, now: Wall, output: &mut dyn Write) -> Result<Manifest, BackupError> {
        let header = self.header(now);
        let mut frames = FrameWriter::new(output)?;
        frames.push(format::HEADER, &header.encode_to_vec())?;
        let bytes = write_section(&mut frames, MetaChunks::new(&self.meta))?;
        let records = self.meta.records().len() as u64;
        let mut all = vec![Section { bytes, records, ..Section::default() }];
        match self.counters {
            Counters::Shards { parts, bills, .. } => {
                all.push(write_shards(&mut frames, parts, &bills)?);
            }
            Counters::Groups(groups) => {
                for group in groups {
                    match group {
                        Ok(view) => all.push(write_group(&mut frames, view)?),
                        Err(reason) => {
                            frames.push(format::FAILURE, reason.as_bytes())?;
                            frames.finish()?;
                            return Err(BackupError::Incomplete(reason));
                        }
                    }
                }
            }
        }
        let sections = Sections { all };
        frames.push(format::MANIFEST, &sections.encode_to_vec())?;
        Ok(Manifest { header, sections: sections.all, bytes: frames.finish()? })
    }

    fn header(&self, now: Wall) -> Header {
        let mut losses: Vec<_> = self.losses.iter().take(LOSSES_MAX).cloned().collect();
        if self.losses.len() > LOSSES_MAX {
            losses.push(format!("and {} more", self.losses.len() - LOSSES_MAX));
        }
        Header {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            created: now.as_nanos(),
            level: self.meta.spec().map_or(0, |spec| spec.level()),
            is_single: self.is_single,
            losses,
            secret: self.secret.to_bytes().to_vec(),
            keys_in_shards: match self.counters {
                Counters::Groups(_) => None,
                Counters::Shards { keys, .. } => Some(keys as u64),
            },
        }
    }
}

fn write_group(frames: &mut FrameWriter<'_>, view: View) -> io::Result<Section> {
    let totals = view.totals();
    let bytes = write_section(frames, chunks(view).with_size(CHUNK_BYTES))?;
    Ok(Section { bytes, records: 0, durable: totals.durable as u64, evictable: totals.keys as u64 })
}

fn write_shards(
    frames: &mut FrameWriter<'_>,
    parts: impl Iterator<Item = ShardSnapshot>,
    bills: &Bills,
) -> io::Result<Section> {
    let mut section = Section::default();
    let encode = |part: ShardSnapshot| {
        section.durable += part.accounts.len() as u64;
        section.evictable += part.cells.len() as u64;
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        SavedPart::encode_shard(part, &mut chunk);
        Bytes::from(chunk)
    };
    let bills = bills.iter().map(|bill| SavedPart::encode_bill(bill).into());
    let bytes = write_section(frames, parts.map(encode).chain(bills))?;
    Ok(Section { bytes, ..section })
}

/// Returns the bytes of the chunks.
fn write_section(
    frames: &mut FrameWriter<'_>,
    chunks: impl Iterator<Item = Bytes>,
) -> io::Result<u64> {
    frames.push(format::SECTION, &[])?;
    let mut bytes = 0;
    for chunk in chunks {
        frames.push(format::CHUNK, &chunk)?;
        bytes += chunk.len() as u64;
        std::thread::yield_now();
    }
    Ok(bytes)
}
