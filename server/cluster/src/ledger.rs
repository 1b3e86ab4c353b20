//! The replicated ledger: adapts the cluster for the decider.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::{BoxFuture, try_join_all};
use tollgate_admin::{ClusterAdmin, InspectFn};
use tollgate_admin_api::view::ClusterView;
use tollgate_core::command::{Call, HashSlot};
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::replica::{self, Replica, Selection};
use tollgate_core::time::{Monotonic, Now};
use tollgate_raft::gateway::{self, CallError, Gateway};
use tollgate_raft::group::{Group, GroupId, GroupSlot};
use tollgate_raft::machine::StateView;
use tollgate_raft::meta::{LEVEL_FLOOR, LEVEL_MAX, LEVEL_OF_SAFE_COUNTING, META_GROUP};
use tollgate_raft::node::{ChangeError, Cluster, ClusterChange, Inspection, Settings};
use tollgate_raft::status::ClusterStatus;
use tollgate_service::ledger::{
    Groups, LedgerError, LedgerReply, ReplicatedClock, ReplicatedStore,
};
use tollgate_telemetry::statistics::Totals;

use super::clock::ClusterClock;
use super::inspect::Inspector;
use super::reader::GroupReader;
use super::room::LoadMeter;
use super::status_log::StatusLog;
use super::{levels, telemetry, view};

/// The cluster's counters, accessed through this node.
pub struct ReplicatedLedger {
    cluster: Cluster,
    gateway: Arc<Gateway>,
    secret: KeySecret,
    /// The counter groups, from 1 on.
    groups: Vec<Arc<GroupSlot>>,
    /// A reader for each counter group.
    readers: Vec<GroupReader>,
    clock: ClusterClock,
    /// The cluster's feature level, as it was a second ago.
    level: AtomicU32,
    status_log: StatusLog,
    load: LoadMeter,
}

impl ReplicatedLedger {
    /// `None` until this node is a member.
    pub(super) fn new(cluster: Cluster, gateway: Arc<Gateway>, load: LoadMeter) -> Option<Self> {
        let spec = cluster.spec()?;
        let groups: Vec<_> =
            (1..=spec.groups()).map(|id| cluster.slot(id)).collect::<Option<_>>()?;
        let readers = groups.iter().cloned().map(GroupReader::new).collect();
        let clock = ClusterClock::new(cluster.clone(), Arc::clone(&gateway), groups.clone());
        let level = AtomicU32::new(spec.level());
        let (secret, status_log) = (spec.key_secret(), StatusLog::default());
        Some(Self { cluster, gateway, secret, groups, readers, clock, level, status_log, load })
    }

    /// Refreshes the cluster's time, metrics, load and feature level. Called once a second.
    pub fn tick(&self) {
        self.clock.refresh();
        telemetry::refresh(self);
        self.cluster.set_room(self.load.read(self.gateway.clock().monotonic()));
        if let Some(spec) = self.cluster.spec() {
            self.level.store(spec.level(), Ordering::Relaxed);
        }
        if !self.is_removed() {
            let status = self.status();
            self.status_log.log_quorum_change(&status);
            self.status_log.log_new_leadership(&status);
        }
    }

    /// Whether the cluster has removed this node.
    pub fn is_removed(&self) -> bool {
        self.cluster.is_removed()
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.cluster.is_fenced()
    }

    /// Whether the cluster has removed this node, and admits it again after a restart.
    pub fn needs_restart(&self) -> bool {
        self.cluster.needs_restart()
    }

    /// Whether this member should get calls, or no other would do better.
    pub fn is_ready(&self) -> bool {
        self.cluster.unready_reason().is_none()
    }

    /// Tells the other members that this one is about to stop.
    pub fn start_draining(&self) {
        self.cluster.start_draining();
    }

    /// Whether this node was the counters' first leader, and so started them empty.
    pub fn cold_started_here(&self) -> bool {
        self.gateway.stats().cold_starts.total() > 0
    }

    pub(super) fn key_secret(&self) -> KeySecret {
        self.secret
    }

    pub(super) fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    pub(super) fn status(&self) -> ClusterStatus {
        self.cluster.status()
    }

    /// The totals of a group.
    pub(super) fn totals_of(&self, id: GroupId) -> replica::Totals {
        self.cluster.slot(id).map(|group| group.totals()).unwrap_or_default()
    }

    /// This node's replicas of these groups.
    fn replicas(&self, groups: Groups) -> impl Iterator<Item = Arc<Group>> {
        self.readers(groups).filter_map(GroupReader::local)
    }

    fn readers(&self, groups: Groups) -> impl Iterator<Item = &GroupReader> {
        let all = self.readers.iter().enumerate();
        all.filter_map(move |(at, reader)| groups.contains(at).then_some(reader))
    }

    /// Passes on the settings that a running cluster can adopt.
    pub(super) fn set_settings(&self, settings: Settings) {
        self.cluster.set_settings(settings);
    }

    /// A group's last applied index and its state hash.
    pub(super) fn hash_of(&self, id: GroupId) -> Option<(u64, u64)> {
        let (applied, view) = self.cluster.group(id)?.machine().view_at();
        Some((applied?.index, view.digest()))
    }
}

fn with_replica<T>(group: &Group, with_replica: impl FnOnce(&Replica) -> T) -> Option<T> {
    group.machine().read(|machine| machine.counters().map(with_replica))
}

impl ClusterAdmin for ReplicatedLedger {
    fn refresh_metrics(&self) {
        telemetry::refresh(self);
    }

    fn store_bounds(&self) -> Option<(usize, usize)> {
        self.cluster.store_bounds()
    }

    fn view(&self, with_hashes: bool) -> ClusterView {
        view::cluster(self, with_hashes)
    }

    fn check(&self, change: &ClusterChange) -> Result<(), String> {
        self.cluster.spec().map_or(Ok(()), |spec| change.validate(&spec))
    }

    fn change(&self, change: ClusterChange) -> BoxFuture<'static, Result<(), ChangeError>> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.change(change).await })
    }

    fn snapshot(&self, dir: PathBuf) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        Box::pin(self.cluster.snapshot(dir))
    }

    fn begin_backup(&self) -> BoxFuture<'_, Result<tollgate_raft::backup::Source, String>> {
        Box::pin(async {
            let each: Vec<_> = self.readers.iter().map(|it| it.catch_up(&self.gateway)).collect();
            let barrier = try_join_all(each).await.map_err(|error| match error {
                LedgerError::Unreadable(id) => {
                    format!("this node reaches no quorum of Raft group {id}")
                }
                other => other.to_string(),
            })?;
            self.cluster.begin_backup(barrier).await
        })
    }

    fn inspect_peers(&self, query: String) -> BoxFuture<'static, Vec<Inspection>> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.inspect_peers(query).await })
    }

    fn serve_inspections(&self, answer: InspectFn) {
        self.cluster.set_inspect_handler(Arc::new(Inspector::new(answer)));
    }
}

impl ReplicatedStore for ReplicatedLedger {
    fn submit(
        &self,
        mut call: Call,
        deadline: Option<Monotonic>,
    ) -> BoxFuture<'static, Result<LedgerReply, LedgerError>> {
        if self.is_fenced() {
            return Box::pin(std::future::ready(Err(LedgerError::Removed)));
        }
        if self.level.load(Ordering::Relaxed) < LEVEL_MAX {
            // The level may have risen within the last second.
            let level = self.cluster.spec().map_or(LEVEL_FLOOR, |spec| spec.level());
            levels::downgrade(level, &mut call.command);
        }
        let time_of = |slot| self.clock.guessed_range(self.group_of(slot));
        if self.clock.may_be_guessed()
            && let Err(error) = crate::dates::check(&mut call.command, time_of)
        {
            return Box::pin(std::future::ready(Err(error)));
        }
        let reply = Arc::clone(&self.gateway).execute_boxed(call, deadline);
        Box::pin(async move {
            let reply = reply.await.map_err(map_unavailable)?;
            let gateway::CallResponse { response, at, is_replay, .. } = reply;
            Ok(LedgerReply { reply: response, at, is_replay })
        })
    }

    fn reservation_id(&self, slots: &[HashSlot]) -> ReservationId {
        self.gateway.reservation_id(slots)
    }

    fn invites_calls(&self) -> bool {
        self.load.has_room_for_calls() && self.cluster.leads_all_groups()
    }

    fn pays_bills_once(&self) -> bool {
        self.cluster.spec().is_none_or(|spec| spec.level() >= LEVEL_OF_SAFE_COUNTING)
    }

    fn voters(&self) -> u32 {
        // Read on each use: an outdated, smaller number would make the shares exceed the limit.
        let members = self.cluster.spec().map(|spec| spec.members().len());
        members.and_then(|members| u32::try_from(members).ok()).unwrap_or(u32::MAX)
    }

    fn now(&self) -> Now {
        self.clock.now()
    }

    fn clock(&self) -> Option<&dyn ReplicatedClock> {
        Some(&self.clock)
    }

    fn group_count(&self) -> usize {
        self.groups.len()
    }

    fn totals(&self) -> Totals {
        let mut all = Totals::default();
        for group in &self.groups {
            all += group.totals();
        }
        all
    }

    fn remote_groups(&self) -> Groups {
        let readers = self.readers.iter().enumerate();
        readers.filter(|(_, reader)| reader.local().is_none()).map(|(at, _)| at).collect()
    }

    fn group_of(&self, slot: HashSlot) -> usize {
        self.cluster.spec().map_or(0, |spec| spec.group(slot) as usize - 1)
    }

    fn member(&self) -> u64 {
        self.cluster.id()
    }

    fn leader_of(&self, slot: HashSlot) -> Option<u64> {
        let group = self.groups.get(self.group_of(slot))?;
        group.leader().map(|(leader, _)| leader)
    }

    fn copy(
        &self,
        group: usize,
        selection: Selection,
    ) -> BoxFuture<'_, Result<Replica, LedgerError>> {
        Box::pin(async move {
            let reader = self.readers.get(group).ok_or(LedgerError::NoLeader)?;
            reader.copy(&self.cluster, selection).await
        })
    }

    fn any_replica(&self, groups: Groups, test: &mut dyn FnMut(&Replica) -> bool) -> bool {
        self.replicas(groups).any(|group| with_replica(&group, &mut *test) == Some(true))
    }

    fn visit_copies(&self, groups: Groups, visit: &mut dyn FnMut(&Replica)) {
        for group in self.replicas(groups) {
            if let StateView::Counters(view) = group.machine().view() {
                visit(&Replica::from_view(*view));
            }
        }
    }

    fn catch_up(&self, groups: Groups) -> BoxFuture<'_, Result<(), LedgerError>> {
        if self.is_fenced() {
            return Box::pin(std::future::ready(Err(LedgerError::Removed)));
        }
        let each: Vec<_> = self.readers(groups).map(|it| it.catch_up(&self.gateway)).collect();
        Box::pin(async move { try_join_all(each).await.map(drop) })
    }

    fn is_coordinator(&self) -> bool {
        self.cluster.group(META_GROUP).is_some_and(|group| group.is_leader().is_some())
    }
}

fn map_unavailable(unavailable: CallError) -> LedgerError {
    match unavailable {
        CallError::Overloaded => LedgerError::Overloaded,
        CallError::NoLeader => LedgerError::NoLeader,
        CallError::NotExecuted => LedgerError::NotSent,
        CallError::TimedOut => LedgerError::TimedOut,
        CallError::Rejected(not_done) => LedgerError::Rejected(not_done),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_deadline_has_its_own_reason() {
        for (unavailable, reason) in [
            (CallError::Overloaded, "overloaded"),
            (CallError::NoLeader, "no_leader"),
            (CallError::NotExecuted, "deadline_exceeded"),
            (CallError::TimedOut, "timed_out"),
        ] {
            assert_eq!(
                tollgate_service::decide::DecideError::from(map_unavailable(unavailable)).reason(),
                reason
            );
        }
    }
}
