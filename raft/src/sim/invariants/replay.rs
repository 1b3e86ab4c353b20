//! Replays the log on a fault-free reference replica, whose responses and state every node must
//! match.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::command::{Command, CommandError, Reply};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::Quota;
use tollgate_core::replica::{Batch, CallResult, Replica, Session};
use tollgate_core::time::Now;
use tollgate_proto::log::decode_batch;

use super::super::bugs;
use super::super::history::{History, Violation};
use super::report;
use crate::group::GroupId;
use crate::machine::StateView;

/// An entry of a group of counters.
pub(super) struct Entry {
    pub(super) group: GroupId,
    pub(super) index: u64,
    pub(super) batch: Batch,
    pub(super) responses: Arc<[CallResult]>,
    /// When the entry was executed, in the ledger's time.
    pub(super) at: Now,
    /// When the leader stamped the entry, in true time.
    pub(super) stamped: Duration,
    /// False for a duplicate batch.
    pub(super) is_executed: bool,
    /// The state after the entry of every key that an admission has asked to hold.
    pub(super) counts: Vec<(Key, Count)>,
}

/// The hits of a key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) held: u64,
    pub(super) spent: u64,
}

pub(super) struct ReplayedLog {
    /// By group and index.
    pub(super) entries: BTreeMap<(GroupId, u64), Entry>,
    /// Each batch's responses on its first execution.
    firsts: BTreeMap<(GroupId, Session), Arc<[CallResult]>>,
}

impl ReplayedLog {
    pub(super) fn new(history: &History, violations: &mut Vec<Violation>) -> Self {
        let mut all = Self { entries: BTreeMap::new(), firsts: BTreeMap::new() };
        let groups: BTreeSet<_> = history.logs.keys().map(|(group, _)| *group).collect();
        for group in groups.into_iter().filter(|group| *group > 0) {
            all.replay(group, history, violations);
        }
        all
    }

    fn replay(&mut self, group: GroupId, history: &History, violations: &mut Vec<Violation>) {
        let mut replica = Replica::new();
        let mut quotas = BTreeMap::new();
        let mut next = None;
        let mut before = None;
        for (&(_, index), logged) in history.logs.range((group, 0)..=(group, u64::MAX)) {
            if next.is_some_and(|next| next != index) {
                report(violations, "one log", format!("group {group} has no entry before {index}"));
            }
            next = Some(index + 1);
            bugs::forget_sessions(&mut replica, before.replace(logged.id), logged.id);
            if let Ok(batch) = decode_batch(&logged.data) {
                let executed = bugs::mishandle_updates(&mut replica, batch.clone());
                let responses = replica.apply(&executed);
                let counts = counts(&replica, &batch, &mut quotas);
                let at = replica.latest();
                let is_executed = self.is_executed(group, batch.session, &responses);
                let stamped = history.stamped.get(&(group, logged.data.clone())).copied();
                let Some(stamped) = stamped else {
                    report(violations, "one log", format!("nobody proposed {index} of {group}"));
                    continue;
                };
                let entry =
                    Entry { group, index, batch, responses, at, stamped, is_executed, counts };
                self.entries.insert((group, index), entry);
            }
            if let Some(digest) = history.digests.get(&(group, index))
                && digest.hash != StateView::Counters(Box::new(replica.view())).digest()
            {
                let who = super::super::history::host_name(digest.host);
                let detail = format!("group {group}: {who} is not what its log makes at {index}");
                report(violations, "equal replicas", detail);
                return;
            }
        }
    }

    /// A duplicate returns the same allocation, or "forgotten"; neither was executed.
    fn is_executed(
        &mut self,
        group: GroupId,
        session: Option<Session>,
        responses: &Arc<[CallResult]>,
    ) -> bool {
        let Some(session) = session else { return true };
        match self.firsts.entry((group, session)) {
            btree_map::Entry::Vacant(entry) => {
                entry.insert(Arc::clone(responses));
                true
            }
            btree_map::Entry::Occupied(first) => {
                let forgotten = Reply::Failed(CommandError::ReplyExpired);
                let is_forgotten = responses.iter().all(|response| response.reply == forgotten);
                !is_forgotten && !Arc::ptr_eq(first.get(), responses)
            }
        }
    }
}

/// Adds the keys that `batch` holds to `quotas`, and reads all of them.
fn counts(
    replica: &Replica,
    batch: &Batch,
    quotas: &mut BTreeMap<Key, Quota>,
) -> Vec<(Key, Count)> {
    for call in &batch.calls {
        if let Command::Admit { holds, .. } = &call.command {
            quotas.extend(holds.iter().map(|hold| (hold.op.key, hold.op.quota)));
        }
    }
    let count = |(key, quota): (&Key, &Quota)| {
        let (mut bucket, held) = replica.inspect(*key, quota);
        let spent = bucket.charge(quota, Charge::Hits(0), replica.latest()).before;
        (*key, Count { held: held.total(), spent })
    };
    quotas.iter().map(count).collect()
}
