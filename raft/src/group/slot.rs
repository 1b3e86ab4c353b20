//! A group as any member sees it: through its own replica, or through its peers' reports.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use parking_lot::Mutex;
use tokio::sync::watch;
use tollgate_core::replica::Totals;
use tollgate_core::time::{LogTime, Now, Wall};
use tollgate_proto::peer::GroupReport;

use super::{Group, GroupId, GroupStatus};
use crate::meta::ClusterSpec;
use crate::types::{Instant, NodeId};

/// How long a leader's own announcement outweighs pings that do not know it yet.
const ANNOUNCEMENT_TTL: Duration = Duration::from_secs(1);

/// The place of a group on one member, which outlasts its replicas there.
pub struct GroupSlot {
    id: GroupId,
    local: NodeId,
    state: watch::Sender<State>,
    report: Mutex<Option<Arc<GroupReport>>>,
}

#[derive(Default)]
struct State {
    replica: Option<Arc<Group>>,
    /// The leader that other members name, and its term.
    leader: Option<(NodeId, u64)>,
    /// When that leader named itself.
    announced_at: Option<Instant>,
}

impl GroupSlot {
    pub(crate) fn new(id: GroupId, local: NodeId) -> Self {
        Self { id, local, state: watch::Sender::default(), report: Mutex::default() }
    }

    /// The group's id.
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// This member's replica, which may still be empty, or no longer up to date.
    pub fn replica(&self) -> Option<Arc<Group>> {
        self.state.borrow().replica.clone()
    }

    /// This member's replica, if it has the group's state and receives its entries.
    pub fn voter(&self) -> Option<Arc<Group>> {
        self.replica().filter(|replica| replica.has_voter(self.local))
    }

    pub(crate) fn set_replica(&self, replica: Option<Arc<Group>>) {
        self.state.send_modify(|state| state.replica = replica);
    }

    /// The leader's last report, in a cluster that has a layout.
    pub fn report(&self) -> Option<Arc<GroupReport>> {
        self.report.lock().clone()
    }

    /// The members to which a recent move of this group made no progress.
    pub(crate) fn stalled(&self) -> Vec<String> {
        self.report().map(|report| report.stalled.clone()).unwrap_or_default()
    }

    /// The time of the last entry that this node or the leader has applied.
    pub fn latest(&self) -> Now {
        self.voter().map(|voter| voter.machine().latest()).unwrap_or_else(|| {
            let report = self.report().unwrap_or_default();
            Now { log: LogTime::from_nanos(report.log), epoch: Wall::from_nanos(report.epoch) }
        })
    }

    /// The group's time now, or at its leader's last report; `None` if neither is known.
    pub fn now(&self) -> Option<Now> {
        if self.voter().is_some_and(|voter| voter.log().is_time_unknown()) {
            return None;
        }
        let latest = self.latest();
        match self.voter().and_then(|voter| voter.log().now()) {
            Some(now) => Some(Now { epoch: now.epoch.max(latest.epoch), ..now }),
            None => (latest != Now::default()).then_some(latest),
        }
    }

    /// The totals of this node's replica, or else those that the leader reports.
    pub fn totals(&self) -> Totals {
        let own = |voter: Arc<Group>| voter.machine().read(|it| Some(it.counters()?.totals()));
        self.voter().and_then(own).unwrap_or_else(|| {
            let report = self.report().unwrap_or_default();
            Totals {
                keys: report.keys as usize,
                bytes: report.bytes as usize,
                durable: report.durable as usize,
                durable_bytes: report.durable_bytes as usize,
                notifying: report.notifying as usize,
                reservations: report.reservations as usize,
                ..Totals::default()
            }
        })
    }

    /// Keeps a report until a later one comes, so that an election does not empty the group.
    pub(crate) fn set_report(&self, report: &GroupReport) {
        let mut current = self.report.lock();
        if current.as_deref().is_none_or(|old| old.term <= report.term && old != report) {
            *current = Some(Arc::new(report.clone()));
        }
    }

    /// The leader to send proposals to, and its term.
    pub fn leader(&self) -> Option<(NodeId, u64)> {
        if let Some(voter) = self.voter() {
            return voter.known_leader();
        }
        let own = self.replica().and_then(|replica| replica.known_leader());
        own.into_iter().chain(self.state.borrow().leader).max_by_key(|(_, term)| *term)
    }

    /// Whether this node, or one with a replica, is in contact with a leader.
    pub fn has_leader(&self) -> bool {
        match self.voter() {
            Some(voter) => voter.has_leader(),
            None => self.is_led_elsewhere(),
        }
    }

    /// Whether another member is in contact with a leader other than this node.
    pub(crate) fn is_led_elsewhere(&self) -> bool {
        self.state.borrow().leader.is_some()
    }

    /// Notes the newest leader in the peers' pings.
    pub(crate) fn set_reported_leader(&self, leader: Option<(NodeId, u64)>) {
        self.replica().inspect(|replica| replica.set_reported_leader(leader));
        let leader = leader.filter(|(id, _)| *id != self.local);
        self.state.send_if_modified(|state| {
            let is_announced = state.announced_at.is_some_and(|at| at.elapsed() < ANNOUNCEMENT_TTL);
            let is_older = leader.map(|(_, term)| term) < state.leader.map(|(_, term)| term);
            !(is_announced && is_older) && std::mem::replace(&mut state.leader, leader) != leader
        });
    }

    /// Notes that a member says it leads, which a ping would show up to 250 ms later.
    pub(crate) fn announce_leader(&self, leader: NodeId, term: u64) {
        self.state.send_if_modified(|state| {
            let is_newer = state.leader.is_none_or(|(_, known)| known < term);
            if is_newer {
                (state.leader, state.announced_at) = (Some((leader, term)), Some(Instant::now()));
            }
            is_newer
        });
    }

    /// Waits until the leader or its term changes.
    pub(crate) async fn changed(&self) {
        let mut state = self.state.subscribe();
        let before = self.leader();
        loop {
            let replica = state.borrow_and_update().replica.clone();
            let elected = async {
                match &replica {
                    Some(replica) => replica.changed().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = elected => return,
                _ = state.changed() => if self.leader() != before { return },
            }
        }
    }

    /// The group's status, for operators.
    pub(crate) fn status(&self, spec: &ClusterSpec) -> GroupStatus {
        let is_complete = spec.placement(self.id).is_none();
        if let Some(replica) = if is_complete { self.replica() } else { self.voter() } {
            return GroupStatus { stalled: self.stalled(), ..replica.status() };
        }
        let leader = self.leader().filter(|_| self.has_leader());
        GroupStatus {
            id: self.id,
            leader: leader.and_then(|(id, _)| Some(spec.member(id)?.name.clone())),
            term: leader.map_or(0, |(_, term)| term),
            voters: self.report().map(|report| report.voters.clone()).unwrap_or_default(),
            state: if self.replica().is_some() { "learner" } else { "remote" },
            stalled: self.stalled(),
            ..GroupStatus::default()
        }
    }
}
