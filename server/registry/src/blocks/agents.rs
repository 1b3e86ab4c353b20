//! Copies blocks from a node to its agents.
//!
//! An agent needs every block, because asking for each new client address would put the network
//! back on its path. It compares digests, so it needs no history of changes and can switch nodes.

use std::sync::atomic::Ordering;

use tollgate_proto::agent::{BlockPartition, ReadBlocksRequest, ReadBlocksResponse};

use super::table::Blocks;
use super::{Block, BlockTable};

/// A response ends after the partition that exceeds this size, well within a gRPC message.
const RESPONSE_BYTES_MAX: usize = 512 << 10;

impl BlockTable {
    /// Equal on two processes if they have the same blocks.
    pub fn digest(&self) -> u64 {
        self.read().digests.iter().fold(0, |all, one| all ^ one)
    }

    /// Whether an agent has had a whole list. Until then, any caller may be blocked.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// An agent's request for the blocks that it lacks.
    pub fn changes_request(&self) -> ReadBlocksRequest {
        ReadBlocksRequest { digests: self.read().digests.into() }
    }

    /// A node's response to [`Self::changes_request`].
    pub fn changes(&self, request: &ReadBlocksRequest) -> ReadBlocksResponse {
        let (blocks, mut response) = (self.read(), ReadBlocksResponse::default());
        let differs = |index: &u8| {
            request.digests.get(usize::from(*index)) != blocks.digests.get(usize::from(*index))
        };
        let mut bytes = 0;
        for index in (0..=u8::MAX).filter(differs) {
            response.has_more = bytes > RESPONSE_BYTES_MAX;
            if response.has_more {
                break;
            }
            let partition = encode_partition(&blocks, index);
            bytes += partition.blocks.iter().map(Vec::len).sum::<usize>();
            response.partitions.push(partition);
        }
        response
    }

    /// All blocks, as changes to an empty table.
    pub fn export(&self) -> ReadBlocksResponse {
        let partitions = (0..=u8::MAX).map(|index| encode_partition(&self.read(), index));
        ReadBlocksResponse { partitions: partitions.collect(), has_more: false }
    }

    /// Replaces an agent's partitions with those of a node's response.
    pub fn apply_changes(&self, response: &ReadBlocksResponse) {
        for BlockPartition { index, blocks: encoded } in &response.partitions {
            let Ok(index) = u8::try_from(*index) else { continue };
            self.update(|blocks| {
                let old: Vec<_> = blocks.partition(index).map(|(id, _)| id).collect();
                old.into_iter().for_each(|id| blocks.remove(id));
                encoded.iter().filter_map(|it| Block::decode(it)).for_each(|it| blocks.insert(it));
            });
        }
        self.is_loaded.fetch_or(!response.has_more, Ordering::Release);
    }
}

fn encode_partition(blocks: &Blocks, index: u8) -> BlockPartition {
    let encode = |(_, block): (_, &Block)| Block { reason: "".into(), ..block.clone() }.encode();
    BlockPartition { index: index.into(), blocks: blocks.partition(index).map(encode).collect() }
}
