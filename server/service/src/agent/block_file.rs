//! Keeps an agent's blocks in a file, for a restart while no node responds.
//!
//! Other records need none: a request whose key, client or revocation is not cached is rejected.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message as _;
use tokio::task::spawn_blocking;
use tollgate_proto::agent::ReadBlocksResponse;
use tollgate_registry::BlockTable;
use tollgate_runtime::files::open_regular;
use tollgate_runtime::private_fs;

use crate::events::{self, log};

/// Room for as many blocks as a node stores, with long names.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The pause between two writes, so that an import does not cause one for each batch.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The file with an agent's last known blocks.
#[derive(Clone)]
pub(super) struct BlockFile {
    /// `None` if the agent has no directory to write to.
    path: Option<PathBuf>,
    blocks: Arc<BlockTable>,
    /// The digest of the blocks in the file, if there is one.
    saved: Option<u64>,
}

/// Follows the blocks in the file, as a field that their message does not have.
#[derive(prost::Message)]
struct Checksum {
    /// SHA-256 of the blocks' bytes. Files of older versions have none.
    #[prost(bytes, optional, tag = "15")]
    sha256: Option<Vec<u8>>,
}

impl Checksum {
    fn of(bytes: &[u8]) -> Self {
        Self { sha256: Some(digest(&SHA256, bytes).as_ref().to_vec()) }
    }
}

impl BlockFile {
    /// Reads the file into `blocks`, if it exists.
    pub(super) fn load(path: Option<PathBuf>, blocks: &Arc<BlockTable>) -> Self {
        match path.as_deref().map(read) {
            Some(Ok(saved)) => blocks.apply_changes(&saved),
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => log!(
                events::AGENT_BLOCKS_NOT_KEPT,
                %error,
                "cannot read the saved blocks; routes return 503 until the agent reaches a node"
            ),
            _ => {}
        }
        Self { path, blocks: Arc::clone(blocks), saved: loaded_digest(blocks) }
    }

    /// Writes the blocks whenever they change. Never returns.
    pub(super) async fn keep_current(mut self) {
        let mut is_failing = false;
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            let digest = loaded_digest(&self.blocks);
            if digest == self.saved {
                continue;
            }
            let file = self.clone();
            let result = spawn_blocking(move || file.write()).await;
            let result = result.unwrap_or_else(|error| Err(error.into()));
            match &result {
                Ok(()) => self.saved = digest,
                Err(_) if is_failing => {}
                Err(error) => log!(
                    events::AGENT_BLOCKS_NOT_KEPT,
                    %error,
                    "cannot save the blocks; after a restart, routes return 503 until the agent reaches a node"
                ),
            }
            is_failing = result.is_err();
        }
    }

    fn write(&self) -> io::Result<()> {
        let Some(path) = &self.path else {
            return Err(io::Error::other("the admin socket is not in a writable directory"));
        };
        let temporary = path.with_added_extension("new");
        // A crash may have left it.
        let _ = fs::remove_file(&temporary);
        let mut file = private_fs::create_new(&temporary)?;
        let mut bytes = self.blocks.export().encode_to_vec();
        bytes.extend(Checksum::of(&bytes).encode_to_vec());
        let written = file.write_all(&bytes);
        let saved =
            written.and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
        // A part of it would keep a small volume full.
        saved.inspect_err(|_| drop(fs::remove_file(&temporary)))
    }
}

fn loaded_digest(blocks: &BlockTable) -> Option<u64> {
    blocks.is_loaded().then(|| blocks.digest())
}

fn read(path: &Path) -> io::Result<ReadBlocksResponse> {
    let file = open_regular(path)?;
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("the file is larger than {FILE_BYTES_MAX} bytes")));
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let saved = ReadBlocksResponse::decode(&*bytes).map_err(io::Error::other)?;
    let stored = Checksum::decode(&*bytes).map_err(io::Error::other)?.sha256;
    if stored.is_some() && stored != Checksum::of(&saved.encode_to_vec()).sha256 {
        return Err(io::Error::other("the file is damaged"));
    }
    let is_whole = saved.partitions.last().is_some_and(|last| last.index == u32::from(u8::MAX));
    is_whole.then_some(saved).ok_or_else(|| io::Error::other("the file is truncated"))
}
