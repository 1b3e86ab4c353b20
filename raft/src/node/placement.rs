//! Chooses which member should lead a group.
//!
//! A working disk comes first, then the number of working links, then readiness, then the
//! operator's preference. Only the current leader acts on the choice, by a transfer. Elections
//! ignore it.

use std::cmp::Reverse;
use std::sync::Arc;

use super::inner::NodeInner;
use crate::disk_health::DiskHealth;
use crate::group::{Group, GroupId};
use crate::machine::ClusterMembership;
use crate::meta::Incarnation;
use crate::network::PeerPool;
use crate::progress::GroupProgress;
use crate::types::NodeId;

/// Collects the inputs for choosing a group's leader.
pub(super) struct Placement {
    local: NodeId,
    preferred: Vec<String>,
    peers: Arc<PeerPool>,
    membership: ClusterMembership,
    disks: Vec<Arc<DiskHealth>>,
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
    /// No member reaches the leader, so none can relay.
    Unreachable,
    CutLink,
    Preference,
}

impl Placement {
    pub(super) fn new(
        node: &NodeInner,
        local: NodeId,
        membership: ClusterMembership,
        groups: &[Arc<Group>],
    ) -> Self {
        let disks = groups.iter().map(|group| Arc::clone(&group.disk)).collect();
        let preferred = node.options.preferred_leaders.clone();
        Self { local, preferred, peers: Arc::clone(&node.peers), membership, disks }
    }

    pub(super) fn survey(&self, group: GroupId, progress: &GroupProgress) -> Survey {
        let spec = self.membership.spec();
        let members = spec.members();
        let candidate = |Incarnation { id, member }: &Incarnation| {
            let (id, name) = (*id, member.name.clone());
            if id == self.local {
                let silent =
                    members.iter().filter(|other| self.peers.member(&other.member).is_silent());
                let silent = Some(silent.map(|other| other.member.name.clone()).collect());
                let has_disk_fault = self.disks.iter().any(|disk| disk.fault().is_some());
                return Candidate {
                    id,
                    name,
                    silent,
                    has_disk_fault,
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
                is_unready: report.is_some_and(|report| !report.is_ready),
                can_lead: progress.caught_up.contains(&id) && progress.voters.contains_key(&id),
                agrees: report.map_or(&[][..], |report| &report.preferred_leaders)
                    == self.preferred,
            }
        };
        let candidates = members.iter().map(candidate).collect();
        Survey { leader: self.local, candidates, homes: homes(group, members, &self.preferred) }
    }
}

impl Survey {
    /// The member that should take over; `None` if the leader should stay.
    pub(super) fn better_leader(&self) -> Option<(NodeId, MoveReason)> {
        let leader = self.candidates.iter().find(|candidate| candidate.id == self.leader)?;
        let best = *self.ranked().first()?;
        let reason = if leader.has_disk_fault && !best.has_disk_fault {
            MoveReason::DiskFault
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
                links,
                candidate.is_unready,
                home.unwrap_or(usize::MAX),
                candidate.id != self.leader,
            )
        });
        ranked
    }

    /// The number of a member's links that work in both directions. An older version does not
    /// report its links, so it gets no credit for a member that any other one misses.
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

/// Spreads the groups over the preferred members. Without a preference, a group's one home is the
/// member that initialized it.
fn homes(group: GroupId, members: &[Incarnation], preferred: &[String]) -> Vec<NodeId> {
    let is_home =
        |member: &&Incarnation| preferred.is_empty() || preferred.contains(&member.member.name);
    let homes = members.iter().filter(is_home).map(|member| member.id).cycle();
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
    fn groups_are_spread_over_homes() {
        let spec = three_members(1);
        let all = |preferred: &[String]| {
            (0..=4).map(|group| homes(group, spec.members(), preferred)).collect::<Vec<_>>()
        };
        assert_eq!(all(&[]), [[1], [1], [2], [3], [1]]);
        assert_eq!(all(&["c".into(), "b".into()]), [[2, 3], [2, 3], [3, 2], [2, 3], [3, 2]]);
    }
}
