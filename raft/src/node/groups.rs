//! A member's groups, from startup to shutdown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tollgate_core::time::{Clock, Monotonic, saturating_nanos};
use tollgate_proto::peer as message;

use super::inner::NodeInner;
use super::leader_choice::LeaderChoice;
use super::replicas::{ReplicaTasks, STOP_TIMEOUT, start_replica};
use crate::disk_health::RETRY_INTERVAL;
use crate::durable::{GroupStorage, Tombstone};
use crate::events::{self, log};
use crate::group::{Group, GroupId, GroupSlot};
use crate::heartbeats::Heartbeats;
use crate::machine::ClusterMembership;
use crate::meta::{ClusterId, ClusterSpec, META_GROUP};
use crate::network::{Forwarder, NetworkFactory};
use crate::task::spawn_until;
use crate::types::{LogId, Member, NodeId};

/// Longest wait for what the groups wrote to be on the disk.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A member's groups.
pub(super) struct RunningGroups {
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) membership: ClusterMembership,
    /// Group 0, of which every member has a replica.
    pub(super) meta: Arc<Group>,
    /// Indexed by group id.
    pub(super) slots: Arc<[Arc<GroupSlot>]>,
    pub(super) forwarder: Arc<Forwarder>,
    /// The network to the other members.
    pub(super) factory: NetworkFactory,
    pub(super) heartbeats: Arc<Heartbeats>,
    pub(super) leader_choice: Arc<LeaderChoice>,
    /// Why this member should get no calls; `None` while it is ready.
    pub(super) unready: Mutex<Option<String>>,
    /// The last entry that group 0 had before this cluster, if it goes on from another one.
    pub(super) starts_after: Option<LogId>,
    pub(super) started_at: Monotonic,
    /// The groups whose logs are old copies.
    pub(super) outdated_groups: Mutex<Vec<GroupId>>,
    /// The revision of the spec whose replicas this node runs, and no others.
    pub(super) acted_on: Mutex<Option<u64>>,
    pub(super) time_guess: super::clocks::TimeGuess,
    pub(super) tombstones: Mutex<BTreeMap<GroupId, Tombstone>>,
    pub(super) replica_tasks: Mutex<BTreeMap<GroupId, ReplicaTasks>>,
    /// Cancelled once peers reach this node's groups.
    pub(super) opened: CancellationToken,
    pub(super) shutdown: CancellationToken,
}

/// The stored replicas and tombstones that a member starts with.
#[derive(Default)]
pub(super) struct StoredGroups {
    pub(super) replicas: BTreeMap<GroupId, GroupStorage>,
    pub(super) tombstones: BTreeMap<GroupId, Tombstone>,
}

impl RunningGroups {
    /// Starts the groups of the member `id`, which were opened. Peers cannot reach them before
    /// [`RunningGroups::open`].
    pub(super) async fn start(
        node: &NodeInner,
        id: NodeId,
        spec: ClusterSpec,
        starts_after: Option<LogId>,
        StoredGroups { mut replicas, tombstones }: StoredGroups,
    ) -> Result<Arc<Self>, String> {
        let (cluster, shutdown) = (spec.cluster(), node.shutdown.child_token());
        let cancel_on_error = shutdown.clone().drop_guard();
        let (peers, executor) = (Arc::clone(&node.peers), node.executor);
        let factory = NetworkFactory { peers, cluster, group: META_GROUP, from: id, executor };
        let meta = replicas.remove(&META_GROUP);
        let meta = meta.ok_or("the cluster metadata (Raft group 0) is missing")?;
        let (meta, tasks) = start_replica(node, factory.clone(), meta, None, &shutdown).await?;
        let slots = (META_GROUP..=spec.groups()).map(|group| Arc::new(GroupSlot::new(group, id)));
        let slots: Arc<[_]> = slots.collect();
        let membership = ClusterMembership::new(Arc::new(spec), meta.machine().clone());
        let forwarder = Forwarder::new(
            Arc::clone(&node.peers),
            membership.clone(),
            id,
            node.tasks.clone(),
            shutdown.clone(),
        );
        let heartbeats = Arc::new(Heartbeats {
            factory: factory.clone(),
            membership: membership.clone(),
            slots: Arc::clone(&slots),
            session: node.session,
            clock: Arc::clone(&node.clock),
            fresh: Mutex::default(),
            links: Mutex::default(),
        });
        let running = Self {
            id,
            cluster,
            leader_choice: Arc::new(LeaderChoice::new(node, id, Arc::clone(&slots))),
            membership,
            meta: Arc::clone(&meta),
            slots,
            forwarder: Arc::new(forwarder),
            factory,
            heartbeats: Arc::clone(&heartbeats),
            starts_after,
            started_at: node.clock.monotonic(),
            outdated_groups: Mutex::default(),
            unready: Mutex::default(),
            acted_on: Mutex::default(),
            time_guess: Default::default(),
            tombstones: Mutex::new(tombstones),
            replica_tasks: Mutex::default(),
            opened: CancellationToken::new(),
            shutdown: shutdown.clone(),
        };
        running.install(node, meta, tasks);
        for (group, storage) in replicas {
            running.add_replica(node, group, storage).await?;
        }
        if !node.is_single() {
            let heartbeats = heartbeats.run(node.tasks.clone(), shutdown.clone());
            spawn_until(&node.tasks, shutdown, Box::pin(heartbeats));
        }
        cancel_on_error.disarm();
        Ok(Arc::new(running))
    }

    /// Lets peers reach the groups: from now on they vote, acknowledge and stand for election.
    pub(super) fn open(&self) {
        self.opened.cancel();
    }

    pub(super) fn is_open(&self) -> bool {
        self.opened.is_cancelled()
    }

    pub(super) fn slot(&self, id: GroupId) -> Option<&Arc<GroupSlot>> {
        self.slots.get(usize::try_from(id).ok()?)
    }

    /// This node's replica of a group.
    pub(super) fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        self.slot(id)?.replica()
    }

    /// This node's replicas, beginning with group 0.
    pub(super) fn replicas(&self) -> impl Iterator<Item = Arc<Group>> {
        self.slots.iter().filter_map(|slot| slot.replica())
    }

    /// This node's replicas of counter groups.
    pub(super) fn counter_replicas(&self) -> impl Iterator<Item = Arc<Group>> {
        self.replicas().filter(|group| group.id() != META_GROUP)
    }

    /// Whether group 0 lists this incarnation, as far as this node knows.
    pub(super) fn is_listed(&self, id: NodeId) -> bool {
        self.membership.spec().member(id).is_some()
    }

    /// Whether this incarnation may take part in a group, or in any. A counter group may have made
    /// it a voter before this node has its join entry in group 0.
    pub(super) fn has_member(&self, group: Option<GroupId>, id: NodeId) -> bool {
        let matches = |other: &Group| group.is_none_or(|group| other.id() == group);
        self.is_listed(id) || self.counter_replicas().any(|it| matches(&it) && it.has_voter(id))
    }

    /// Whether some group has no leader that this node knows of.
    pub(super) fn is_leaderless(&self) -> bool {
        !self.meta.has_leader() || !self.slots.iter().all(|slot| slot.has_leader())
    }

    /// Whether this node has caught up in all groups that can go on, and one of them has counters.
    pub(super) fn can_serve(&self, node: &NodeInner) -> bool {
        let is_stalled = |group| node.recovery.lock().is_stalled(group);
        self.is_caught_up(node, is_stalled)
            && !self.slots.iter().skip(1).all(|slot| is_stalled(slot.id()))
    }

    /// Whether this node has caught up in group 0, and votes in every group that it holds. Until a
    /// move has ended, its predecessor may still have a vote there.
    pub(super) fn is_caught_up(
        &self,
        node: &NodeInner,
        is_skipped: impl Fn(GroupId) -> bool,
    ) -> bool {
        let (spec, name) = (self.membership.spec(), &node.options.name);
        let is_caught_up = |slot: &Arc<GroupSlot>| match slot.id() {
            META_GROUP if !self.leader_choice.votes(&spec, META_GROUP, name) => {
                self.meta.is_following()
            }
            group if !spec.is_holder(name, group) || group != META_GROUP && is_skipped(group) => {
                true
            }
            _ => slot.replica().is_some_and(|group| group.is_caught_up()),
        };
        self.slots.iter().all(is_caught_up)
    }

    /// Why some group cannot write to the data directory.
    pub(super) fn disk_fault(&self) -> Option<String> {
        self.replicas().find_map(|group| group.disk.fault())
    }

    /// The last entry that this incarnation has acknowledged in a group.
    pub(super) fn last_acked(&self, group: GroupId) -> Option<LogId> {
        let deleted = || self.tombstones.lock().get(&group)?.last;
        self.group(group).map_or_else(deleted, |replica| replica.last_acked())
    }

    /// The members at bootstrap, in openraft's form. Every node initializes groups with these,
    /// regardless of later joins.
    pub(super) fn initial_members(&self) -> BTreeMap<NodeId, Member> {
        let stored = self.meta.machine().read(|it| Some(Arc::clone(it.meta()?.initial_members())));
        let stored = stored.filter(|stored| !stored.is_empty());
        let initial_members =
            stored.as_deref().unwrap_or_else(|| self.membership.initial().members());
        initial_members.iter().map(|start| (start.id, start.member.clone())).collect()
    }

    /// The time that this node last observed in each group.
    pub(super) fn times(&self, clock: &dyn Clock) -> Vec<message::GroupTime> {
        let now = clock.monotonic();
        let observed = |group: Arc<Group>| {
            let stamp = group.log().observed_stamp()?;
            Some(message::GroupTime {
                group: group.id(),
                log: stamp.at.log.as_nanos(),
                epoch: stamp.at.epoch.as_nanos(),
                elapsed: saturating_nanos(now.since(stamp.received)),
            })
        };
        self.replicas().filter_map(observed).collect()
    }

    /// Stops the groups. True if everything they acknowledged is durable.
    pub(super) async fn stop(&self) -> bool {
        self.shutdown.cancel();
        if self.disk_fault().is_some() {
            // The disk may be repaired by now, and one more attempt then makes the stop clean.
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let groups: Vec<_> = self.replicas().collect();
        groups.iter().for_each(|group| group.disk.set_retrying(false));
        let stopped = join_all(groups.iter().map(|group| group.raft().shutdown()));
        if tokio::time::timeout(STOP_TIMEOUT, stopped).await.is_err() {
            log!(events::GROUPS_NOT_STOPPED, "timed out stopping the Raft groups");
            return false;
        }
        let tasks: Vec<_> = self.replica_tasks.lock().values().cloned().collect();
        let closed = join_all(tasks.iter().map(|tasks| tasks.maintenance.closed()));
        match tokio::time::timeout(CLOSE_TIMEOUT, closed).await {
            Ok(closed) => closed.iter().all(Result::is_ok),
            Err(_) => false,
        }
    }

    /// Replaces the files that stopped groups have lost.
    pub(super) async fn repair(&self) {
        let all: Vec<_> = self.replica_tasks.lock().values().cloned().collect();
        for tasks in all {
            if let Err(error) = tasks.maintenance.repair().await {
                log!(events::SNAPSHOT_NOT_WRITTEN, %error, "cannot replace a lost file in the data directory");
            }
        }
    }

    /// Snapshots group 0 if the next start would be slow otherwise. After [`RunningGroups::stop`].
    pub(super) async fn compact(&self) {
        let Some(meta) = self.replica_tasks.lock().get(&META_GROUP).cloned() else { return };
        if let Err(error) = meta.maintenance.compact().await {
            log!(
                events::SNAPSHOT_NOT_WRITTEN.minor(),
                %error,
                "cannot write a Raft snapshot to the data directory"
            );
        }
    }
}
