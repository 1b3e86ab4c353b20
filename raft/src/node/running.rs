//! A member's groups, from their opening to their end.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use openraft::{Config, Raft};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tollgate_core::time::{Clock, Monotonic, saturating_nanos};
use tollgate_proto::peer as message;

use super::keeping::keep_members;
use super::resident::Resident;
use crate::durable::{self, Durability, Keeper, Limits, NotOpened, Opened};
use crate::group::{Group, GroupId};
use crate::log::Retention;
use crate::machine::{Roster, keep_trimmed};
use crate::meta::{ClusterId, META_GROUP, Spec};
use crate::network::{Factory, Forwarder};
use crate::runtime::seeded;
use crate::snapshot::Whose;
use crate::types::{LogId, Member, NodeId};

/// Longest wait for the groups' tasks to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait for what they wrote to be on the disk.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A member's groups.
pub(super) struct Running {
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) roster: Roster,
    /// By their numbers.
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) forwarder: Arc<Forwarder>,
    /// The way to the other members.
    pub(super) factory: Factory,
    /// The last entry that group 0 had before this cluster, if it goes on from another one.
    pub(super) begins_after: Option<LogId>,
    /// When this node last had all of group 0, as far as it knows.
    pub(super) fresh: Mutex<Option<Fresh>>,
    /// Whether peers reach its groups.
    is_open: AtomicBool,
    /// Of the same groups.
    keepers: Vec<Arc<Keeper>>,
    ended: CancellationToken,
}

/// A moment up to which a node had everything.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fresh {
    /// When the leader was asked.
    pub(super) asked: Monotonic,
    /// So long before that, at most.
    pub(super) before: Duration,
}

impl Resident {
    /// Opens a group's log and state, which are what this node's folder has of them.
    pub(super) async fn open_group(
        &self,
        cluster: ClusterId,
        group: GroupId,
    ) -> Result<Opened, NotOpened> {
        let files = self.files.as_ref();
        let options = durable::Options {
            whose: Whose { cluster, group },
            durability: files.map_or(Durability::Memory, |files| files.durability_of(group)),
            retention: Retention::default(),
            clock: Arc::clone(&self.clock),
            watcher: (self.watcher)(group),
            work: self.work,
        };
        match files {
            Some(files) => durable::open(&files.group(group), options).await,
            None => durable::open(Path::new(""), options).await,
        }
    }
}

impl Running {
    /// Starts the groups of the member `id`, which were opened. Nobody reaches them before
    /// [`Running::open`].
    pub(super) async fn start(
        resident: &Resident,
        id: NodeId,
        spec: Spec,
        begins_after: Option<LogId>,
        opened: Vec<Opened>,
        config: &Arc<Config>,
    ) -> Result<Arc<Self>, String> {
        let (cluster, spec) = (spec.cluster(), Arc::new(spec));
        let ended = resident.ended.child_token();
        let (mut groups, mut keepers) = (Vec::new(), Vec::new());
        let factory = Factory {
            peers: Arc::clone(&resident.peers),
            cluster,
            group: META_GROUP,
            from: id,
            work: resident.work,
        };
        for (group, opened) in (0..).zip(opened) {
            let factory = factory.for_group(group);
            let started = start_group(resident, factory, opened, Arc::clone(config), &ended).await;
            let (group, keeper) = started.inspect_err(|_| ended.cancel())?;
            groups.push(group);
            keepers.push(keeper);
        }
        let meta = groups.first().ok_or("no group 0")?;
        let roster = Roster::new(spec, meta.machine().clone());
        for group in &groups {
            let kept = keep_members(Arc::clone(group), roster.clone(), factory.clone());
            let ended = ended.clone();
            resident.tasks.spawn(async move { ended.run_until_cancelled(kept).await });
        }
        let forwarder = Forwarder::new(
            Arc::clone(&resident.peers),
            roster.clone(),
            id,
            resident.tasks.clone(),
            ended.clone(),
        );
        let forwarder = Arc::new(forwarder);
        let (fresh, is_open) = (Mutex::default(), AtomicBool::new(false));
        Ok(Arc::new(Self {
            id,
            cluster,
            roster,
            groups,
            forwarder,
            factory,
            begins_after,
            fresh,
            is_open,
            keepers,
            ended,
        }))
    }

    /// Lets peers reach the groups: from now on they vote and acknowledge.
    pub(super) fn open(&self) {
        self.is_open.store(true, Ordering::Release);
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// A group, by its number.
    pub(super) fn group(&self, id: GroupId) -> Option<&Arc<Group>> {
        self.groups.get(usize::try_from(id).ok()?)
    }

    /// Whether group 0 names this start, as far as this node knows.
    pub(super) fn names(&self, id: NodeId) -> bool {
        self.roster.spec().member(id).is_some()
    }

    /// Whether this start may take part in a group, or in any. One of counters may have committed its
    /// vote before this node has the entry of group 0 that names it.
    pub(super) fn has_member(&self, group: Option<GroupId>, id: NodeId) -> bool {
        let is_meant = |own: GroupId| own != META_GROUP && group.is_none_or(|group| own == group);
        self.names(id) || self.groups.iter().any(|own| is_meant(own.id()) && own.has_voter(id))
    }

    /// Whether some group has no leader that this node knows of.
    pub(super) fn is_leaderless(&self) -> bool {
        !self.groups.iter().all(|group| group.has_leader())
    }

    /// The members at the founding, as openraft takes them. A group begins with these on every node,
    /// whoever came since.
    pub(super) fn founders(&self) -> BTreeMap<NodeId, Member> {
        let meta = self.groups.first().map(|meta| meta.machine());
        let known = meta.and_then(|meta| {
            meta.read(|machine| machine.meta().map(|meta| Arc::clone(meta.founders())))
        });
        let known = known.filter(|known| !known.is_empty());
        let founders = known.as_deref().unwrap_or_else(|| self.roster.told().members());
        founders.iter().map(|start| (start.id, start.member.clone())).collect()
    }

    /// What this node heard of the time of its groups.
    pub(super) fn times(&self, clock: &dyn Clock) -> Vec<message::GroupTime> {
        let now = clock.monotonic();
        let heard = |group: &Arc<Group>| {
            let stamp = group.log().heard_stamp()?;
            Some(message::GroupTime {
                group: group.id(),
                log: stamp.at.log.as_nanos(),
                epoch: stamp.at.epoch.as_nanos(),
                elapsed: saturating_nanos(now.since(stamp.received)),
            })
        };
        self.groups.iter().filter_map(heard).collect()
    }

    /// Ends the groups. True if all that they acknowledged is where it is to be.
    pub(super) async fn stop(&self) -> bool {
        self.ended.cancel();
        let stopped = join_all(self.groups.iter().map(|group| group.raft().shutdown()));
        if tokio::time::timeout(STOP_TIMEOUT, stopped).await.is_err() {
            tracing::warn!(event = "groups_not_stopped");
            return false;
        }
        let closed = join_all(self.keepers.iter().map(|keeper| keeper.closed()));
        match tokio::time::timeout(CLOSE_TIMEOUT, closed).await {
            Ok(closed) => closed.iter().all(Result::is_ok),
            Err(_) => false,
        }
    }

    /// Writes down what group 0 has, if the next start would be long without it. After
    /// [`Running::stop`].
    pub(super) async fn compact(&self) {
        let Some(of_meta) = self.keepers.first() else { return };
        if let Err(error) = of_meta.compact().await {
            tracing::warn!(event = "snapshot_not_written", %error);
        }
    }
}

async fn start_group(
    resident: &Resident,
    factory: Factory,
    opened: Opened,
    config: Arc<Config>,
    ended: &CancellationToken,
) -> Result<(Arc<Group>, Arc<Keeper>), String> {
    let Opened { log, store, memory, machine, keeper } = opened;
    let (id, group) = (factory.from, factory.group);
    let raft = Raft::new(id, config, factory, log, store);
    let raft = match resident.seed {
        Some(seed) => seeded(seed.wrapping_add(u64::from(group)), raft).await,
        None => raft.await,
    };
    let raft = raft.map_err(|fatal| format!("group {group} does not start: {fatal}"))?;
    let trimmed = keep_trimmed(raft.clone(), memory.clone(), Retention::default());
    let until = ended.clone();
    resident.tasks.spawn(async move { until.run_until_cancelled(trimmed).await });
    let keeper = Arc::new(keeper);
    if let Some(files) = resident.files.clone() {
        let (kept, until) = (Arc::clone(&keeper), ended.clone());
        let kept = async move { kept.run(Limits::of(group), &files.turn).await };
        resident.tasks.spawn(async move { until.run_until_cancelled(kept).await });
    }
    let lease = resident.options.timers.election_max;
    Ok((Arc::new(Group::new(group, raft, machine, memory, lease)), keeper))
}
