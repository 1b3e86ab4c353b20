//! The frames of a backup file.
//!
//! ```text
//! file  := magic · version u16 · header · (section · chunk*)+ · manifest · digest
//! frame := kind u8 · length u32 · crc32 of kind and payload u32 · payload      (little endian)
//! ```
//!
//! Section 0 has the records, and each other one a group of counters. The manifest comes last, so
//! that the file can be streamed. The digest is the SHA-256 of all bytes before its frame.

use std::io::{self, Read, Write};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::{Buf as _, Bytes};
use tollgate_proto::log::CHUNK_BYTES_MAX;

const MAGIC: [u8; 8] = *b"TOLLBKUP";

/// The format that this version writes, and the only one that it reads.
const VERSION: u16 = 1;

const PREFIX_LEN: usize = 9;

pub(super) const HEADER: u8 = 1;
pub(super) const SECTION: u8 = 2;
pub(super) const CHUNK: u8 = 3;
pub(super) const MANIFEST: u8 = 4;
const DIGEST: u8 = 5;
/// Ends a backup that the node could not complete, with the reason.
pub(super) const FAILURE: u8 = 6;

/// The first frame of a backup.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Header {
    /// The version of Tollgate that wrote it.
    #[prost(string, tag = "1")]
    pub version: String,
    /// Nanoseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub created: u64,
    /// The feature level that a restore needs.
    #[prost(uint32, tag = "3")]
    pub level: u32,
    /// Whether a single node had the data.
    #[prost(bool, tag = "4")]
    pub is_single: bool,
    /// Descriptions of the data that a salvaged backup lacks.
    #[prost(string, repeated, tag = "5")]
    pub losses: Vec<String>,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) secret: Vec<u8>,
    /// Present if each chunk of counters is a small shard: about how many are evictable.
    #[prost(uint64, optional, tag = "7")]
    pub(super) keys_in_shards: Option<u64>,
}

impl std::fmt::Debug for Header {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Header").field("created", &self.created).finish_non_exhaustive()
    }
}

/// The size and the content of one section.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Section {
    /// The bytes of its chunks.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// API keys, clients and other records.
    #[prost(uint64, tag = "2")]
    pub records: u64,
    /// Durable counters.
    #[prost(uint64, tag = "3")]
    pub durable: u64,
    /// Other counters.
    #[prost(uint64, tag = "4")]
    pub evictable: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Sections {
    #[prost(message, repeated, tag = "1")]
    pub(super) all: Vec<Section>,
}

/// The description of a complete backup.
#[derive(Clone, Debug, PartialEq)]
pub struct Manifest {
    /// The backup's version, time and source.
    pub header: Header,
    /// The records, and then each group of counters.
    pub sections: Vec<Section>,
    /// The size of the file.
    pub bytes: u64,
}

/// Why a backup was not read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The magic bytes are missing.
    #[error("it is not a Tollgate backup")]
    NotABackup,
    /// An unknown format or feature level.
    #[error("it is damaged, or a newer version of Tollgate wrote it ({0})")]
    Newer(String),
    /// The digest is missing.
    #[error("it is cut short after byte {0}")]
    Truncated(u64),
    /// A checksum or the structure is wrong.
    #[error("it is damaged at byte {at}: {reason}")]
    Damaged {
        /// The start of the frame.
        at: u64,
        /// The defect.
        reason: String,
    },
    /// The node could not read all of its data.
    #[error("it is incomplete: {0}")]
    Incomplete(String),
    /// The file or the connection failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(super) struct FrameWriter<'a> {
    output: &'a mut dyn Write,
    digest: Context,
    bytes: u64,
}

impl<'a> FrameWriter<'a> {
    pub(super) fn new(output: &'a mut dyn Write) -> io::Result<Self> {
        let mut writer = Self { output, digest: Context::new(&SHA256), bytes: 0 };
        writer.put(&MAGIC)?;
        writer.put(&VERSION.to_le_bytes())?;
        Ok(writer)
    }

    pub(super) fn push(&mut self, kind: u8, payload: &[u8]) -> io::Result<()> {
        if payload.len() > CHUNK_BYTES_MAX {
            return Err(io::Error::other(format!(
                "a frame of {} bytes is too long",
                payload.len()
            )));
        }
        self.put(&[kind])?;
        self.put(&(payload.len() as u32).to_le_bytes())?;
        self.put(&checksum(kind, payload).to_le_bytes())?;
        self.put(payload)
    }

    /// Writes the digest, and returns the size of the file.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        let digest = self.digest.clone().finish();
        self.push(DIGEST, digest.as_ref())?;
        self.output.flush()?;
        Ok(self.bytes)
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.digest.update(bytes);
        self.bytes += bytes.len() as u64;
        self.output.write_all(bytes)
    }
}

pub(super) struct FrameReader<'a> {
    input: &'a mut dyn Read,
    digest: Context,
    bytes: u64,
    frame_start: u64,
}

impl<'a> FrameReader<'a> {
    pub(super) fn new(input: &'a mut dyn Read) -> Result<Self, BackupError> {
        let mut reader = Self { input, digest: Context::new(&SHA256), bytes: 0, frame_start: 0 };
        if reader.take(MAGIC.len())? != MAGIC[..] {
            return Err(BackupError::NotABackup);
        }
        match reader.take(size_of::<u16>())?.get_u16_le() {
            VERSION => Ok(reader),
            other => Err(BackupError::Newer(format!("format {other}"))),
        }
    }

    /// The kind and the payload of the next frame.
    pub(super) fn next(&mut self) -> Result<(u8, Bytes), BackupError> {
        self.frame_start = self.bytes;
        let mut prefix = self.take(PREFIX_LEN)?;
        let kind = prefix.get_u8();
        let length = prefix.get_u32_le() as usize;
        if length > CHUNK_BYTES_MAX {
            return Err(self.damaged("the frame is too long"));
        }
        let payload = self.take(length)?;
        if checksum(kind, &payload) != prefix.get_u32_le() {
            return Err(self.damaged("the checksum does not match"));
        }
        match kind {
            FAILURE => Err(BackupError::Incomplete(String::from_utf8_lossy(&payload).into())),
            _ => Ok((kind, payload)),
        }
    }

    /// Checks the digest, and returns the size of the file.
    pub(super) fn finish(mut self) -> Result<u64, BackupError> {
        let expected = self.digest.clone().finish();
        let (kind, found) = self.next()?;
        if kind != DIGEST || found != *expected.as_ref() {
            return Err(self.damaged("the SHA-256 digest does not match"));
        }
        self.frame_start = self.bytes;
        match self.take(1) {
            Ok(_) => Err(self.damaged("data follows the end of the backup")),
            Err(BackupError::Truncated(bytes)) => Ok(bytes),
            Err(error) => Err(error),
        }
    }

    /// An error about the latest frame.
    pub(super) fn damaged(&self, reason: impl std::fmt::Display) -> BackupError {
        BackupError::Damaged { at: self.frame_start, reason: reason.to_string() }
    }

    fn take(&mut self, length: usize) -> Result<Bytes, BackupError> {
        let mut bytes = Vec::with_capacity(length);
        self.bytes += Read::take(&mut *self.input, length as u64).read_to_end(&mut bytes)? as u64;
        if bytes.len() < length {
            return Err(BackupError::Truncated(self.bytes));
        }
        self.digest.update(&bytes);
        Ok(bytes.into())
    }
}

fn checksum(kind: u8, payload: &[u8]) -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&[kind]);
    checksum.update(payload);
    checksum.finalize()
}
