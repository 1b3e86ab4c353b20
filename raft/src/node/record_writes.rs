//! Record writes: any node forwards them to group 0's leader, which appends them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::ping::{meta_applied, ping};
use crate::group::{Committed, ProposeError};
use crate::meta::{
    META_GROUP, MetaState, Precondition, RecordWrite, WriteRejection, decode_result,
};

/// Longest wait for a leader and its answer.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest wait of a reader, which outlasts an election.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// One-second waits for the write to be applied locally.
const APPLY_WAITS: usize = 5;

/// Retry interval while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Longest wait for the other members to apply a write, on a fast network.
const SPREAD_TIMEOUT: Duration = Duration::from_millis(250);

/// The pause before a member is asked again whether it has applied a write.
const SPREAD_INTERVAL: Duration = Duration::from_millis(1);

/// Why writes were not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// A precondition failed: the record changed meanwhile.
    #[error("record {which} was changed concurrently and is now at revision {revision}; try again")]
    Conflict {
        /// The zero-based index of the failed write.
        which: usize,
        /// The record's revision; zero if there is none.
        revision: u64,
    },
    /// A key, a value or all of them together are beyond their bounds, or a key is duplicated.
    #[error("the change is too large to store, or writes the same record twice")]
    TooLong,
    /// There is no room for more records.
    #[error(
        "the store for API keys, admin tokens, revocations and rollouts is full; delete \
             unused ones"
    )]
    Full,
    /// This node is no member of its cluster any more.
    #[error(
        "this node was removed from the cluster or is fenced; use another member, or see \
         `tollgate status` for what to do"
    )]
    Removed,
    /// This node cannot write to its data directory.
    #[error("this node cannot write to its data directory; repair the disk, or use another member")]
    DiskFault,
    /// The disk failed during the write, which the node retries.
    #[error(
        "this node cannot write to its data directory; the change may still apply once the disk \
         is repaired"
    )]
    WaitingForDisk,
    /// No leader was reached, or the outcome is unknown.
    #[error("no cluster leader responded, so the change may or may not have been saved")]
    NoResponse,
}

impl WriteError {
    /// Whether the writes may be applied despite the error.
    pub const fn is_in_doubt(&self) -> bool {
        matches!(self, Self::WaitingForDisk | Self::NoResponse)
    }
}

/// Makes these writes, here or at the leader.
pub(super) async fn write(node: &NodeInner, writes: Vec<RecordWrite>) -> Result<u64, WriteError> {
    if !RecordWrite::are_valid(&writes) {
        return Err(WriteError::TooLong);
    }
    if node.is_fenced() {
        return Err(WriteError::Removed);
    }
    let running = node.running().ok_or(WriteError::NoResponse)?;
    let meta = &running.meta;
    if meta.disk.fault().is_some() {
        return Err(WriteError::DiskFault);
    }
    let in_doubt = || match meta.disk.fault() {
        Some(_) => WriteError::WaitingForDisk,
        None => WriteError::NoResponse,
    };
    let committed =
        tokio::time::timeout(WRITE_TIMEOUT, commit(&running, MetaState::write_entry(&writes)));
    let Ok(Some(Committed { index, reply })) = committed.await else {
        return Err(in_doubt());
    };
    // Read your writes: the caller sees its write, or the record it conflicted with.
    let mut is_applied = false;
    for _ in 0..APPLY_WAITS {
        is_applied = is_applied || meta.wait_applied(index).await;
    }
    let revision = parse_write_reply(&reply)?;
    is_applied.then_some(revision).ok_or_else(in_doubt)
}

/// Waits briefly until the members that respond have applied what this node has. Otherwise a new
/// API key that is used at once could reach a member that does not know it yet.
pub(super) async fn spread(node: &NodeInner) {
    let Some(running) = node.running().filter(|_| !node.is_single()) else { return };
    let (index, spec) = (meta_applied(&running), running.membership.spec());
    let others = spec.members().iter().filter(|other| other.id != running.id);
    let waits = others.map(async |other| {
        let peer = node.peers.member(&other.member);
        while !peer.is_silent()
            && let Ok(report) = ping(node, &other.member.name, &peer.connections()).await
            && report.meta_applied.is_some_and(|applied| applied < index)
        {
            tokio::time::sleep(SPREAD_INTERVAL).await;
        }
    });
    let _ =
        tokio::time::timeout(running.meta.timing.timeout(SPREAD_TIMEOUT), join_all(waits)).await;
}

/// Waits until this node has every write that any member has acknowledged; false if it cannot know.
///
/// It commits a write whose precondition fails, which changes nothing.
pub(super) async fn catch_up(node: &NodeInner) -> bool {
    let Some(running) = node.running().filter(|_| !node.is_fenced()) else { return false };
    if node.is_single() {
        return true;
    }
    let precondition = Precondition::Revision(u64::MAX);
    let barrier = RecordWrite { key: Bytes::from_static(b"barrier"), value: None, precondition };
    let entry = MetaState::write_entry(&[barrier]);
    let applied = async {
        loop {
            if let Some(Committed { index, .. }) = commit(&running, entry.clone()).await
                && running.meta.wait_applied(index).await
            {
                return;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::time::timeout(CATCH_UP_TIMEOUT, applied).await.is_ok()
}

/// Decodes the group's reply to a write entry into the new revision.
///
/// # Errors
///
/// [`WriteError`].
pub fn parse_write_reply(reply: &[u8]) -> Result<u64, WriteError> {
    decode_result(reply).ok_or(WriteError::TooLong)?.map_err(|refused| match refused {
        WriteRejection::Conflict { which, revision } => WriteError::Conflict { which, revision },
        WriteRejection::Full => WriteError::Full,
    })
}

/// Commits an entry through the leader; `None` if the outcome is unknown.
async fn commit(running: &RunningGroups, entry: Bytes) -> Option<Committed> {
    let meta = &running.meta;
    loop {
        let committed = match meta.known_leader() {
            Some((leader, term)) if leader == running.id => meta.propose(term, entry.clone()).await,
            Some((leader, _)) => running.forwarder.forward(leader, META_GROUP, entry.clone()).await,
            None => Err(ProposeError::NotLeader(None)),
        };
        match committed {
            Ok(committed) => return Some(committed),
            Err(ProposeError::Unknown) => return None,
            // Definitely not appended, so it is safe to retry.
            Err(ProposeError::NotLeader(_)) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Handles writes forwarded by another node.
///
/// # Errors
///
/// If this node does not lead group 0, or it is no entry of writes.
pub(super) async fn handle_forwarded(
    node: &NodeInner,
    entry: Bytes,
) -> Result<Committed, ProposeError> {
    let not_leader = ProposeError::NotLeader(None);
    let running = node.running().ok_or(not_leader)?;
    let meta = &running.meta;
    let term =
        meta.is_leader().filter(|_| MetaState::is_write_entry(entry.clone())).ok_or(not_leader)?;
    meta.propose(term, entry).await
}
