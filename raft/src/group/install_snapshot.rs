//! Installs a leader's snapshot on a follower, around two defects of openraft 0.10.0-alpha.37.

use openraft::alias::SnapshotOf;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::Group;
use crate::snapshot::SnapshotData;
use crate::types::{RaftVote, TypeConfig};

impl Group {
    /// Installs a snapshot unless the log has all of its entries, and returns this node's vote.
    pub(crate) async fn install_snapshot(
        &self,
        vote: RaftVote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
    ) -> Result<RaftVote, RaftError<TypeConfig>> {
        let commit = |last| {
            let request = AppendEntriesRequest {
                vote,
                prev_log_id: last,
                entries: Vec::new(),
                leader_commit: last,
            };
            self.raft.append_entries(request)
        };
        // A follower whose responses were lost may have more than the snapshot. Installing it would
        // move openraft's write position back.
        let mut response = commit(snapshot.meta.last_log_id).await?;
        if response.is_conflict() {
            self.raft.install_full_snapshot(vote, snapshot).await?;
            // If late entries have made the snapshot redundant, openraft returns before they are on
            // disk. It answers an empty append only after all earlier writes.
            response = commit(None).await?;
        }
        Ok(match response {
            AppendEntriesResponse::HigherVote(higher) => higher,
            _ => vote,
        })
    }
}
