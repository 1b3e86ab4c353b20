//! Chooses which members should vote in a group, and which of them should lead it.
//!
//! A working disk comes first, then keeping its vote, then the number of working links, then
//! readiness, then the operator's preference. Only the current leader acts on the choice, by a
//! transfer. Elections ignore it.
//!
//! One member leads all groups while it has the room, so that their rounds share messages.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::Cluster;
use super::inner::NodeInner;
use super::options::NodeOptions;
use crate::group::{GroupId, GroupSlot};
use crate::meta::{ClusterSpec, Incarnation};
use crate::network::PeerPool;
use crate::progress::GroupProgress;
use crate::types::NodeId;

/// The longest round trip to a majority at which a member leads all groups without being preferred.
/// A farther one would slow every call.
const NEAR_MAX: Duration = Duration::from_millis(10);

/// Collects the inputs for choosing a group's leader.
pub(super) struct LeaderChoice {
    local: NodeId,
    options: NodeOptions,
    peers: Arc<PeerPool>,
    has_cpu: Arc<AtomicBool>,
    is_near: AtomicBool,
    slots: Arc<[Arc<GroupSlot>]>,
}

/// The members of a group at one moment, as its leader sees them.
pub(super) struct Survey {
    leader: NodeId,
    candidates: Vec<Candidate>,
    /// The members that the group returns to, best first.
    homes: Vec<NodeId>,
}

struct Candidate {
    id: NodeId,
    name: String,
    /// The members that it does not reach; `None` if it does not say.
    silent: Option<Vec<String>>,
    has_disk_fault: bool,
    /// Whether the member is about to lose its vote.
    is_surplus: bool,
    /// Whether another member reports itself unready, as one does that is about to stop.
    is_unready: bool,
    /// Whether the member is a voter that could take over now.
    can_lead: bool,
    /// Whether the member has the leader's preferences. Otherwise it would hand the group back.
    agrees: bool,
}

/// Why leadership should move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveReason {
    DiskFault,
    /// The leader's replica moves to another member.
    Surplus,
    /// No member reaches the leader, so none can relay.
    Unreachable,
    CutLink,
    Preference,
}

impl LeaderChoice {
    pub(super) fn new(node: &NodeInner, local: NodeId, slots: Arc<[Arc<GroupSlot>]>) -> Self {
        let (peers, has_cpu) = (Arc::clone(&node.peers), Arc::clone(&node.has_room));
        Self { local, options: node.options.clone(), peers, has_cpu, is_near: true.into(), slots }
    }

    /// Notes this node's round trip to a majority.
    pub(super) fn set_distance(&self, round_trip: Duration) {
        let is_near = round_trip <= NEAR_MAX || !self.options.preferred_leaders.is_empty();
        self.is_near.store(is_near, Ordering::Relaxed);
    }

    /// Whether this node may lead all groups. It judges that itself, so that all members agree.
    pub(super) fn has_room(&self) -> bool {
        self.has_cpu.load(Ordering::Relaxed) && self.is_near.load(Ordering::Relaxed)
    }

    /// Whether a member should vote in a group. With a layout, the unlisted members may be the
    /// majority, and so they only follow group 0: see `auto_join.rs`.
    pub(super) fn votes(&self, spec: &ClusterSpec, group: GroupId, name: &str) -> bool {
        let are_all_unlisted =
            || spec.members().iter().all(|one| self.options.is_unlisted(&one.member.name));
        match (spec.placement(group), spec.layout()) {
            (Some(placement), _) => placement.target.contains(name),
            (None, None) => true,
            // Its process may be stopped as soon as it is removed, so its vote must be gone by then.
            (None, Some(layout)) if spec.is_leaving(name) && !layout.is_holder(name) => false,
            (None, Some(_)) => !self.options.is_unlisted(name) || are_all_unlisted(),
        }
    }

    /// Whether this node's file asks for a layout.
    pub(super) const fn expects_layout(&self) -> bool {
        self.options.settings.replicas.is_some()
    }

    pub(super) fn survey(
        &self,
        spec: &ClusterSpec,
        group: GroupId,
        progress: &GroupProgress,
    ) -> Survey {
        let preferred = &self.options.preferred_leaders;
        let members = spec.members();
        let candidate = |Incarnation { id, member }: &Incarnation| {
            let (id, name) = (*id, member.name.clone());
            let is_surplus = !self.votes(spec, group, &name);
            if id == self.local {
                let silent =
                    members.iter().filter(|other| self.peers.member(&other.member).is_silent());
                let silent = Some(silent.map(|other| other.member.name.clone()).collect());
                let mut replicas = self.slots.iter().filter_map(|slot| slot.replica());
                let has_disk_fault = replicas.any(|group| group.disk.fault().is_some());
                return Candidate {
                    id,
                    name,
                    silent,
                    has_disk_fault,
                    is_surplus,
                    is_unready: false,
                    can_lead: true,
                    agrees: true,
                };
            }
            let report = self.peers.member(member).report();
            let report = report.as_deref();
            Candidate {
                id,
                name,
                silent: report.map(|report| report.silent.clone()),
                has_disk_fault: report.is_some_and(|report| !report.disk_fault.is_empty()),
                is_surplus,
                is_unready: report.is_some_and(|report| !report.is_ready),
                can_lead: progress.caught_up.contains(&id) && progress.voters.contains_key(&id),
                agrees: report.map_or(&[][..], |report| &report.preferred_leaders) == *preferred,
            }
        };
        let candidates = members.iter().map(candidate).collect();
        let homes = self.common_homes(spec).unwrap_or_else(|| homes(spec, group, preferred));
        Survey { leader: self.local, candidates, homes }
    }

    /// The members that could lead all groups, best first; `None` if the groups should spread.
    fn common_homes(&self, spec: &ClusterSpec) -> Option<Vec<NodeId>> {
        let (preferred, mut hosts) = (&self.options.preferred_leaders, Vec::new());
        for Incarnation { id, member } in spec.members() {
            let has_room = match self.peers.member(member) {
                _ if *id == self.local => self.has_room(),
                peer if peer.is_silent() => continue,
                peer => peer.report()?.has_room(),
            };
            let rank = preferred.iter().position(|name| *name == member.name);
            if (rank.is_some() || preferred.is_empty() && !self.options.is_unlisted(&member.name))
                && (1..=spec.groups()).all(|group| self.votes(spec, group, &member.name))
            {
                hosts.push((rank, &member.name, *id, has_room));
            }
        }
        hosts.sort_unstable();
        let &(.., has_room) = hosts.first()?;
        has_room.then(|| hosts.iter().map(|&(_, _, id, _)| id).collect())
    }
}

impl Cluster {
    /// Says whether this node has the CPU to lead all groups. Without it, they spread.
    pub fn set_room(&self, has_room: bool) {
        self.inner.has_room.store(has_room, Ordering::Relaxed);
    }

    /// Whether this node leads every counter group, so that its calls need no forwarding.
    pub fn leads_all_groups(&self) -> bool {
        let leads = |slot: &Arc<GroupSlot>| slot.replica().and_then(|it| it.is_leader()).is_some();
        self.inner.running().is_some_and(|running| running.slots.iter().skip(1).all(leads))
    }
}

impl Survey {
    /// The member that should take over; `None` if the leader should stay.
    pub(super) fn better_leader(&self) -> Option<(NodeId, MoveReason)> {
        let leader = self.candidates.iter().find(|candidate| candidate.id == self.leader)?;
        let best = *self.ranked().first()?;
        let reason = if leader.has_disk_fault && !best.has_disk_fault {
            MoveReason::DiskFault
        } else if leader.is_surplus && !best.is_surplus {
            MoveReason::Surplus
        } else if self.links(best) > self.links(leader) {
            if self.links(leader) == 0 { MoveReason::Unreachable } else { MoveReason::CutLink }
        } else {
            MoveReason::Preference
        };
        (best.id != leader.id).then_some((best.id, reason))
    }

    /// The members that can take over from a leader that stops, best first.
    pub(super) fn successors(&self) -> Vec<NodeId> {
        self.ranked().iter().map(|candidate| candidate.id).filter(|id| *id != self.leader).collect()
    }

    fn ranked(&self) -> Vec<&Candidate> {
        let mut ranked: Vec<_> =
            self.candidates.iter().filter(|candidate| candidate.can_lead).collect();
        ranked.sort_by_key(|candidate| {
            let home = self.homes.iter().position(|id| *id == candidate.id && candidate.agrees);
            let links = Reverse(self.links(candidate));
            (
                candidate.has_disk_fault,
                candidate.is_surplus,
                links,
                candidate.is_unready,
                home.unwrap_or(usize::MAX),
                candidate.id != self.leader,
            )
        });
        ranked
    }

    /// The number of a member's links that work in both directions. A member without a report
    /// gets no credit for one that any other misses.
    fn links(&self, from: &Candidate) -> usize {
        let misses = |one: &Candidate, other: &Candidate| {
            one.id != other.id
                && one.silent.as_ref().is_some_and(|silent| silent.contains(&other.name))
        };
        let works = |to: &&Candidate| {
            let is_doubtful =
                from.silent.is_none() && self.candidates.iter().any(|any| misses(any, to));
            to.id != from.id && !misses(from, to) && !misses(to, from) && !is_doubtful
        };
        self.candidates.iter().filter(works).count()
    }
}

/// Spreads the groups over the preferred members. Without a preference, a group has one home.
fn homes(spec: &ClusterSpec, group: GroupId, preferred: &[String]) -> Vec<NodeId> {
    if let Some(home) = spec.layout().and_then(|layout| layout.home(group, preferred)) {
        let names = std::iter::once(home).chain(preferred);
        return names.filter_map(|name| Some(spec.by_name(name)?.id)).collect();
    }
    let is_home =
        |member: &&Incarnation| preferred.is_empty() || preferred.contains(&member.member.name);
    let homes = spec.members().iter().filter(is_home).map(|member| member.id).cycle();
    homes.skip(group.saturating_sub(1) as usize).take(preferred.len().max(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::tests::three_members;

    /// Members a, b and c, of which a leads. Each has a string of the names that it misses.
    fn survey(silent: [&str; 3], home: NodeId) -> Survey {
        let candidates =
            (1..).zip(["a", "b", "c"]).zip(silent).map(|((id, name), silent)| Candidate {
                id,
                name: name.to_owned(),
                silent: (silent != "?").then(|| silent.chars().map(String::from).collect()),
                has_disk_fault: false,
                is_surplus: false,
                is_unready: false,
                can_lead: true,
                agrees: true,
            });
        Survey { leader: 1, candidates: candidates.collect(), homes: vec![home] }
    }

    #[test]
    fn best_connected_member_leads() {
        for (silent, home, expected) in [
            (["", "", ""], 1, None),
            (["", "", ""], 2, Some((2, MoveReason::Preference))),
            (["b", "?", ""], 1, Some((3, MoveReason::CutLink))),
            (["", "a", "a"], 1, Some((2, MoveReason::Unreachable))),
            (["", "c", "b"], 2, None),
            (["b", "?", "b"], 1, None),
            (["b", "?", "?"], 1, None),
        ] {
            assert_eq!(survey(silent, home).better_leader(), expected, "{silent:?}");
        }
    }

    #[test]
    fn faulty_or_disagreeing_home_is_skipped() {
        let mut survey = survey([""; 3], 2);
        survey.candidates[1].agrees = false;
        assert_eq!(survey.better_leader(), None);
        survey.candidates[..2].iter_mut().for_each(|one| one.has_disk_fault = true);
        assert_eq!(survey.better_leader(), Some((3, MoveReason::DiskFault)));
    }

    #[test]
    fn unready_home_is_the_last_choice() {
        let mut survey = survey([""; 3], 2);
        survey.candidates[1].is_unready = true;
        assert_eq!(survey.better_leader(), None);
        assert_eq!(survey.successors(), [3, 2]);
    }

    #[test]
    fn leader_that_loses_its_vote_hands_over_even_to_a_worse_member() {
        let mut survey = survey(["", "c", "b"], 1);
        survey.candidates[0].is_surplus = true;
        assert_eq!(survey.better_leader(), Some((2, MoveReason::Surplus)));
    }

    #[test]
    fn groups_are_spread_over_homes() {
        let spec = three_members(1);
        let all = |preferred: &[String]| {
            (0..=4).map(|group| homes(&spec, group, preferred)).collect::<Vec<_>>()
        };
        assert_eq!(all(&[]), [[1], [1], [2], [3], [1]]);
        assert_eq!(all(&["c".into(), "b".into()]), [[2, 3], [2, 3], [3, 2], [2, 3], [3, 2]]);
    }
}
