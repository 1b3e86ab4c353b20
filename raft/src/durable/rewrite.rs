//! Replaces all segments of a closed log from memory.
//!
//! A running group waits until a snapshot covers its failed segments. A stopped one cannot, because
//! its last entries may never be committed. A crash meanwhile can leave a gap, so this is only for a
//! log that has lost a file anyway.

use std::io;
use std::sync::Arc;

use super::LogEnd;
use super::record::LogRecord;
use super::segments::Segments;
use super::writer::{LogTail, SEGMENT_BYTES, SegmentWriter, WriteOptions};
use crate::log::MemoryLog;
use crate::types::LogId;

/// Writes one segment with the vote and the entries after the durable `snapshot`.
pub(super) fn rewrite(
    segments: &Arc<Segments>,
    memory: &MemoryLog,
    snapshot: Option<LogId>,
) -> io::Result<()> {
    segments.check_in_place()?;
    if memory.stats().purged > snapshot {
        return Err(io::Error::other("the Raft log in memory does not continue the snapshot"));
    }
    let entries = LogRecord::Append(memory.range(snapshot.map_or(0, |last| last.index + 1)..));
    let tail = LogTail { last: snapshot, vote: memory.vote(), committed: snapshot };
    let options = WriteOptions { is_synced: true, segment_bytes: SEGMENT_BYTES };
    let LogEnd { owner, written, .. } = segments.end();
    SegmentWriter::resume_after(
        written,
        Arc::clone(segments),
        owner,
        options,
        tail,
        Some(&entries),
    )?;
    segments.sync_with_end()?;
    segments.remove_while(|list| list.len() > 1)
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

    use super::super::dir::DiskDir;
    use super::super::fixture::options;
    use super::super::segments::segment_name;
    use super::super::{Durability, open_in};
    use super::*;
    use crate::types::{Entry, RaftVote, log_id};

    #[tokio::test]
    async fn stop_keeps_the_vote_and_uncommitted_entries() {
        for committed in [None, Some(log_id(1, 2)), Some(log_id(1, 4))] {
            let dir = tempfile::tempdir().unwrap();
            let open = || {
                let dir = Arc::new(DiskDir::open(dir.path()).unwrap().unwrap());
                open_in(dir, &options(Durability::Os), SEGMENT_BYTES).unwrap()
            };
            let vote = RaftVote::new(2, 7);
            let entry = |index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank };
            {
                let mut storage = open();
                storage.log.blocking_append((0..5).map(entry)).await.unwrap();
                storage.log.save_committed(committed).await.unwrap();
                storage.log.save_vote(&vote).await.unwrap();
            }
            {
                let storage = open();
                drop(storage.log);
                storage.maintenance.closed().await.unwrap();
                std::fs::remove_file(dir.path().join(segment_name(1))).unwrap();
                storage.maintenance.repair().await.unwrap();
            }
            let storage = open();
            assert_eq!(storage.machine.applied(), committed);
            assert_eq!(storage.memory.stats().last, Some(log_id(1, 4)));
            assert_eq!(storage.memory.vote(), Some(vote));
        }
    }
}
