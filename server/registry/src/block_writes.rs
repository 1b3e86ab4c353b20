//! Creates and deletes the records of blocks.

use std::collections::BTreeMap;

use tollgate_core::time::Wall;
use tollgate_raft::node::WriteError;

use crate::Registry;
use crate::blocks::{Block, BlockId};
use crate::tables::BLOCKS;

/// Blocks at once. Every node and agent holds all of them, at about 250 bytes each.
pub const BLOCKS_MAX: usize = if cfg!(test) { 50_000 } else { 500_000 };

/// Ended blocks that one write deletes. Others wait for the next.
const SWEEP_MAX: usize = 2_000;

/// Why blocks were not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    /// There are too many.
    #[error("there are already {BLOCKS_MAX} blocks; delete some, or block larger networks")]
    Full,
    /// The records could not be written.
    #[error(transparent)]
    NotWritten(#[from] WriteError),
}

impl Registry {
    /// Stores all of these blocks or none, each in place of an earlier one of its target.
    ///
    /// # Errors
    /// [`BlockError`].
    pub async fn block(&self, blocks: &[Block], now: Wall) -> Result<(), BlockError> {
        self.sweep_blocks(now, false).await;
        let by_id: BTreeMap<_, _> = blocks.iter().map(|block| (block.target.id(), block)).collect();
        let added = || by_id.keys().filter(|id| self.blocks().find(**id).is_none()).count();
        while self.blocks().len() + added() > BLOCKS_MAX {
            let before = self.blocks().len();
            self.sweep_blocks(now, true).await;
            if self.blocks().len() >= before {
                return Err(BlockError::Full);
            }
        }
        let write = |(id, block): (BlockId, &Block)| {
            let mut block = block.clone();
            if let Some(earlier) = self.blocks().find(id).filter(|it| it.is_active(now)) {
                block.scope.extend(&earlier.scope);
            }
            BLOCKS.put(&id.0, &block)
        };
        self.write(by_id.into_iter().map(write).collect()).await?;
        Ok(())
    }

    /// Deletes the blocks with these IDs, which must differ.
    ///
    /// # Errors
    /// [`WriteError`].
    pub async fn unblock(&self, ids: &[BlockId]) -> Result<(), WriteError> {
        let writes = ids.iter().map(|id| BLOCKS.delete(&id.0)).collect();
        self.write(writes).await.map(drop)
    }

    /// Deletes ended blocks. That only frees memory, so a failure does not matter.
    async fn sweep_blocks(&self, now: Wall, needs_room: bool) {
        let has_passed = self.expiry_test(now, needs_room);
        let is_over =
            |block: &Block| block.until.is_some_and(|until| has_passed(block.created, until));
        let ended = self.blocks().list(None, SWEEP_MAX, is_over);
        let records = self.records();
        let stored = ended.iter().filter_map(|it| BLOCKS.read(&records, &it.target.id().0));
        // The record may be newer than the table was.
        let writes: Vec<_> =
            stored.filter(|it| is_over(&it.value)).map(|it| it.deletion()).collect();
        if !writes.is_empty() {
            let _ = self.write(writes).await;
        }
    }
}
