//! Writes of records: whoever leads group 0 puts them into its log, and any node hands them there.

use std::time::Duration;

use bytes::Bytes;

use super::fresh::has_index;
use super::resident::Resident;
use super::running::Running;
use crate::group::{Committed, NotProposed};
use crate::meta::{LEVEL_OF_RECORDS, META_GROUP, Meta, Refused, Write, answered};

/// Longest wait for a leader and its answer.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often it is looked whether this node has what was written, for a second each.
const LOOKS: usize = 5;

/// Between two tries while nobody leads.
const TRY_PERIOD: Duration = Duration::from_millis(20);

/// Why writes were not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotWritten {
    /// A record is not as it was expected: it was changed meanwhile.
    #[error("record {which} is of revision {revision}, which was not expected")]
    Refused {
        /// The place of the write whose expectation failed, from zero.
        which: usize,
        /// The record's revision; zero if there is none.
        revision: u64,
    },
    /// A key, a value or all of them together are beyond their bounds, or a key stands twice.
    #[error("a key, a value or all of them together are too long, or a key appears twice")]
    TooLong,
    /// Not all members know of records yet.
    #[error("not all nodes of the cluster know of records yet: upgrade them")]
    TooOldLevel,
    /// There is no room for more records.
    #[error("the record store is full")]
    Full,
    /// This node is no member of its cluster any more.
    #[error("this node is no member of its cluster any more: `tollgate status` says what helps")]
    Removed,
    /// No leader was reached, or nobody knows what became of it.
    #[error("no leader answered: whether it was written is not known")]
    Unheard,
}

/// Makes these writes, here or at the leader.
pub(super) async fn write(resident: &Resident, writes: Vec<Write>) -> Result<u64, NotWritten> {
    if !Write::check(&writes) {
        return Err(NotWritten::TooLong);
    }
    if resident.is_removed() {
        return Err(NotWritten::Removed);
    }
    let running = resident.running().ok_or(NotWritten::Unheard)?;
    if running.roster.spec().level() < LEVEL_OF_RECORDS {
        return Err(NotWritten::TooOldLevel);
    }
    let committed = tokio::time::timeout(WRITE_TIMEOUT, commit(&running, Meta::writing(&writes)));
    let Ok(Some(Committed { index, reply })) = committed.await else {
        return Err(NotWritten::Unheard);
    };
    // Whoever wrote something finds it here, and whoever was refused finds what was there before it.
    let meta = running.groups.first().ok_or(NotWritten::Unheard)?;
    let mut is_here = false;
    for _ in 0..LOOKS {
        is_here = is_here || has_index(meta, index).await;
    }
    let revision = written(&reply)?;
    is_here.then_some(revision).ok_or(NotWritten::Unheard)
}

/// What the group's answer to an entry of writes says: their revision.
///
/// # Errors
///
/// [`NotWritten`].
pub fn written(answer: &[u8]) -> Result<u64, NotWritten> {
    answered(answer).ok_or(NotWritten::TooOldLevel)?.map_err(|refused| match refused {
        Refused::Unexpected { which, revision } => NotWritten::Refused { which, revision },
        Refused::Full => NotWritten::Full,
    })
}

/// Has whoever leads put an entry into the log; nothing if nobody knows whether it is there.
async fn commit(running: &Running, entry: Bytes) -> Option<Committed> {
    let meta = running.groups.first()?;
    loop {
        let committed = match meta.leader() {
            Some((leader, term)) if leader == running.id => meta.propose(term, entry.clone()).await,
            Some((leader, _)) => running.forwarder.forward(leader, META_GROUP, entry.clone()).await,
            None => Err(NotProposed::NotLeader(None)),
        };
        match committed {
            Ok(committed) => return Some(committed),
            Err(NotProposed::Unknown) => return None,
            // It is surely in no log.
            Err(NotProposed::NotLeader(_)) => tokio::time::sleep(TRY_PERIOD).await,
        }
    }
}

/// Takes the writes of another node.
///
/// # Errors
///
/// If this node does not lead group 0, or it is no entry of writes.
pub(super) async fn take(resident: &Resident, entry: Bytes) -> Result<Committed, NotProposed> {
    let elsewhere = NotProposed::NotLeader(None);
    let running = resident.running().ok_or(elsewhere)?;
    let meta = running.groups.first().ok_or(elsewhere)?;
    let term = meta.is_leader().filter(|_| Meta::is_writing(entry.clone())).ok_or(elsewhere)?;
    meta.propose(term, entry).await
}
