//! Exactly-once sessions: each node's latest replies are cached, so a resent batch counts once.
//!
//! A node unsure whether its batch was executed proposes it again with the same sequence number.
//! Evicted batches are recognized by number and never re-executed. Bounded in nodes, batches per
//! node, and bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::call_result::{CallResult, weight};
use super::snapshot::SessionSnapshot;
use super::{RestoreError, Session};

/// Maximum sessions: several per member of a large group, since each restart opens a new one. The
/// least recently used is evicted.
pub const SESSIONS_MAX: usize = 64;

/// Cached batches per node: sixteen times as many as it has in flight.
pub const REPLIES_MAX: usize = 64;

/// Bytes of a node's replies, beyond which its oldest ones are dropped early.
const BYTES_MAX: usize = 4 * 1_024 * 1_024;

/// Batches that are kept whatever they weigh: twice as many as a node has in flight.
const RETAINED_MIN: usize = 8;

/// The sessions of all nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    nodes: BTreeMap<u64, Arc<NodeSession>>,
    /// A logical clock for LRU order.
    uses: u64,
}

#[derive(Clone, Debug, Default)]
struct NodeSession {
    last_used: u64,
    /// Lower sequence numbers count as executed, even if their replies are gone.
    next: u64,
    replies: BTreeMap<u64, Arc<[CallResult]>>,
    bytes: usize,
}

impl Sessions {
    /// The cached replies to this batch.
    pub(super) fn replies(&self, session: Session) -> Option<Arc<[CallResult]>> {
        self.nodes.get(&session.node)?.replies.get(&session.seq).cloned()
    }

    /// Whether this batch may have been executed and its replies evicted.
    pub(super) fn is_evicted(&self, session: Session) -> bool {
        let entry = self.nodes.get(&session.node);
        entry.is_some_and(|entry| {
            session.seq < entry.next && !entry.replies.contains_key(&session.seq)
        })
    }

    /// Caches the replies to a batch.
    pub(super) fn insert(&mut self, session: Session, replies: Arc<[CallResult]>) {
        if !self.nodes.contains_key(&session.node) && self.nodes.len() >= SESSIONS_MAX {
            let oldest = self.nodes.iter().min_by_key(|(_, entry)| entry.last_used);
            if let Some(node) = oldest.map(|(node, _)| *node) {
                self.nodes.remove(&node);
            }
        }
        self.uses += 1;
        let entry = Arc::make_mut(self.nodes.entry(session.node).or_default());
        entry.last_used = self.uses;
        entry.insert(session.seq, replies);
        entry.drop_oldest();
    }

    /// Number of sessions.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// All sessions, by node id.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = SessionSnapshot> {
        self.nodes.iter().map(|(&node, entry)| SessionSnapshot {
            node,
            last_used: entry.last_used,
            next: entry.next,
            replies: entry.replies.iter().map(|(&seq, all)| (seq, Arc::clone(all))).collect(),
        })
    }

    /// Restores the sessions.
    pub(super) fn from_snapshots(snapshots: Vec<SessionSnapshot>) -> Result<Self, RestoreError> {
        if snapshots.len() > SESSIONS_MAX {
            return Err(RestoreError::Sessions { found: snapshots.len() });
        }
        let mut sessions = Self::default();
        for SessionSnapshot { node, last_used, next, replies } in snapshots {
            if replies.len() > REPLIES_MAX {
                return Err(RestoreError::Replies { found: replies.len() });
            }
            let mut entry = NodeSession { last_used, next, ..NodeSession::default() };
            replies.into_iter().for_each(|(seq, all)| entry.insert(seq, all));
            sessions.uses = sessions.uses.max(last_used);
            if sessions.nodes.insert(node, Arc::new(entry)).is_some() {
                return Err(RestoreError::Duplicate);
            }
        }
        Ok(sessions)
    }
}

impl NodeSession {
    fn insert(&mut self, seq: u64, replies: Arc<[CallResult]>) {
        self.bytes += bytes(&replies);
        self.replies.insert(seq, replies);
    }

    fn drop_oldest(&mut self) {
        let is_over_budget = |entry: &Self| {
            let count = entry.replies.len();
            count > REPLIES_MAX || (entry.bytes > BYTES_MAX && count > RETAINED_MIN)
        };
        while is_over_budget(self) {
            let Some((seq, replies)) = self.replies.pop_first() else { break };
            self.bytes = self.bytes.saturating_sub(bytes(&replies));
            self.next = self.next.max(seq.saturating_add(1));
        }
    }
}

fn bytes(replies: &[CallResult]) -> usize {
    replies.iter().map(weight).sum()
}
