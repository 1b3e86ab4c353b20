//! A run's history: calls and responses, executed entries, and an event log for debugging failures.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::Hasher as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use siphasher::sip::SipHasher13;
use tollgate_core::command::Call;

use super::replicas::ReplicaHistory;
use crate::gateway::{CallError, CallResponse};
use crate::group::GroupId;
use crate::meta::ClusterId;
use crate::types::{LogId, NodeId, RaftVote};

/// Events that are kept; the last ones tell most.
const EVENTS_MAX: usize = 20_000;

/// An invariant violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    /// The invariant.
    pub(super) invariant: &'static str,
    pub(super) detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// A call, as its caller saw it.
#[derive(Clone, Debug)]
pub(super) struct Op {
    pub(super) call: Call,
    /// True time.
    pub(super) invoked: Duration,
    /// The true completion time and the result; `None` while pending.
    pub(super) response: Option<(Duration, Result<CallResponse, CallError>)>,
}

/// An entry, as the first node executed it.
#[derive(Clone, Debug)]
pub(super) struct LoggedEntry {
    pub(super) id: LogId,
    pub(super) data: Bytes,
    /// The host that executed the entry first.
    pub(super) host: usize,
}

/// The state after an entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Digest {
    pub(super) hash: u64,
    /// The host that reported the digest first.
    pub(super) host: usize,
}

/// The record of a run.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) ops: Vec<Op>,
    /// By group and index.
    pub(super) logs: BTreeMap<(GroupId, u64), LoggedEntry>,
    /// States after some entries, by group and index.
    pub(super) digests: BTreeMap<(GroupId, u64), Digest>,
    /// When a leader stamped an entry, in true time, by group and data.
    pub(super) stamped: BTreeMap<(GroupId, Bytes), Duration>,
    /// Dead incarnations, which must never act again.
    pub(super) dead: BTreeSet<NodeId>,
    /// True times at which so many processes stopped that elapsed time may have to come from wall
    /// clocks.
    pub(super) stops: Vec<Duration>,
    /// Whether a recovery may have rewritten the logs, which were checked up to then.
    pub(super) is_log_ended: bool,
    /// The cluster that these groups are of.
    cluster: Option<ClusterId>,
    /// Each incarnation's last vote, by group.
    votes: BTreeMap<(NodeId, GroupId), RaftVote>,
    pub(super) replicas: ReplicaHistory,
    /// Statistics of earlier clusters.
    past: [usize; 3],
    /// Violations detected during the run.
    pub(super) violations: Vec<Violation>,
    events: Vec<(Duration, String)>,
    trace: u64,
}

pub(super) type SharedHistory = Arc<Mutex<History>>;

impl History {
    /// Notes an event for people, and for the comparison of two runs.
    pub(super) fn event(&mut self, what: String) {
        let at = turmoil::sim_elapsed().unwrap_or_default();
        let mut hasher = SipHasher13::new_with_keys(self.trace, 0);
        hasher.write_u128(at.as_nanos());
        hasher.write(what.as_bytes());
        self.trace = hasher.finish();
        if self.events.len() < EVENTS_MAX {
            self.events.push((at, what));
        }
    }

    pub(super) fn record_violation(&mut self, invariant: &'static str, detail: String) {
        self.event(format!("BROKEN {invariant}: {detail}"));
        self.violations.push(Violation { invariant, detail });
    }

    /// Resets after a permitted total loss; what follows belongs to a new cluster.
    pub(super) fn reset(&mut self) {
        self.event("all is lost".to_owned());
        self.past = self.stats();
        self.cluster = None;
        self.is_log_ended = false;
        self.ops.clear();
        self.logs.clear();
        self.digests.clear();
        self.stamped.clear();
        self.stops.clear();
    }

    /// Calls, those that were answered, and entries.
    pub(super) fn stats(&self) -> [usize; 3] {
        let is_ok = |op: &&Op| matches!(op.response, Some((_, Ok(_))));
        let succeeded = self.ops.iter().filter(is_ok).count();
        let [ops, past_succeeded, logs] = self.past;
        [ops + self.ops.len(), past_succeeded + succeeded, logs + self.logs.len()]
    }

    /// Records a membership and checks that there is only one cluster.
    pub(super) fn record_member(&mut self, host: usize, cluster: ClusterId) {
        self.event(format!("{} is a member", host_name(host)));
        let first = *self.cluster.get_or_insert(cluster);
        if first != cluster {
            let detail = format!("{} is a member of {cluster}, others of {first}", host_name(host));
            self.record_violation("one cluster", detail);
        }
    }

    /// Records a vote. An incarnation votes once per term and never in an earlier one; only an
    /// elected leader overrides its vote.
    pub(super) fn record_vote(&mut self, host: usize, id: NodeId, group: GroupId, vote: RaftVote) {
        // It has no vote before it has loaded its log.
        if vote.leader_id.term == 0 {
            return;
        }
        let Some(before) = self.votes.insert((id, group), vote) else { return };
        let is_valid = match vote.leader_id.term.cmp(&before.leader_id.term) {
            Ordering::Less => false,
            Ordering::Equal if vote.leader_id == before.leader_id => true,
            Ordering::Equal => vote.committed && !before.committed,
            Ordering::Greater => true,
        };
        if !is_valid {
            let detail =
                format!("{} voted {before} in group {group}, and then {vote}", host_name(host));
            self.record_violation("one vote", detail);
        }
    }

    /// A hash of all events, for comparing runs.
    pub(super) fn trace(&self) -> u64 {
        self.trace
    }

    pub(super) fn take_events(&mut self) -> Vec<(Duration, String)> {
        std::mem::take(&mut self.events)
    }

    /// A node executed an entry. Others must have executed the same.
    pub(super) fn record_applied(&mut self, host: usize, group: GroupId, id: LogId, data: &Bytes) {
        match self.logs.get(&(group, id.index)) {
            None => {
                self.event(format!("{} applies {group}/{id}", host_name(host)));
                self.logs.insert((group, id.index), LoggedEntry { id, data: data.clone(), host });
            }
            Some(logged) if logged.id == id && logged.data == *data => {}
            Some(logged) => {
                let first = host_name(logged.host);
                let detail = format!(
                    "entry {} of group {group}: {} executed {id}, {first} executed {}",
                    id.index,
                    host_name(host),
                    logged.id
                );
                self.record_violation("one log", detail);
            }
        }
    }

    /// A node has this state after an entry. Others must have the same.
    pub(super) fn record_digest(&mut self, host: usize, group: GroupId, index: u64, hash: u64) {
        let first = *self.digests.entry((group, index)).or_insert(Digest { hash, host });
        if first.hash != hash {
            let detail = format!(
                "group {group} after entry {index}: {} is not as {}",
                host_name(host),
                host_name(first.host)
            );
            self.record_violation("equal replicas", detail);
        }
    }
}

/// The name of a node.
pub(super) fn host_name(host: usize) -> &'static str {
    ["a", "b", "c", "d", "e", "f", "g", "h", "i"][host]
}
