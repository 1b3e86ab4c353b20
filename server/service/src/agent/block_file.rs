//! Keeps an agent's blocks in a file, for a restart while no node responds.
//!
//! Other records need none: a request whose key, client or revocation is not cached is rejected.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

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
    /// The digest of the blocks in the file.
    saved: u64,
}

impl BlockFile {
    /// Reads the file into `blocks`, if it exists.
    pub(super) fn load(path: Option<PathBuf>, blocks: &Arc<BlockTable>) -> Self {
        match path.as_deref().map(read) {
            Some(Ok(saved)) => blocks.apply_changes(&saved),
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => log!(
                events::AGENT_BLOCKS_NOT_KEPT,
                %error,
                "cannot read the saved blocks; none apply until the agent reaches a node"
            ),
            _ => {}
        }
        Self { path, blocks: Arc::clone(blocks), saved: blocks.digest() }
    }

    /// Writes the blocks whenever they change. Never returns.
    pub(super) async fn keep_current(mut self) {
        let mut is_failing = false;
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            let digest = self.blocks.digest();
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
                    "cannot save the blocks; after a restart, the agent needs a node to apply them"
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
        let written = file.write_all(&self.blocks.export().encode_to_vec());
        let saved =
            written.and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
        // A part of it would keep a small volume full.
        saved.inspect_err(|_| drop(fs::remove_file(&temporary)))
    }
}

fn read(path: &Path) -> io::Result<ReadBlocksResponse> {
    let file = open_regular(path)?;
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("the file is larger than {FILE_BYTES_MAX} bytes")));
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    ReadBlocksResponse::decode(&*bytes).map_err(io::Error::other)
}
