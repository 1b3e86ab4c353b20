//! Reconciles each group's voters with group 0's membership, and moves leaders.
//!
//! Every member watches each of its groups and acts where it leads, one step at a time. A new
//! incarnation starts as a learner; once caught up, it replaces its predecessor as a voter in a
//! single change. So a group never has fewer voters than members, nor two of one name. openraft
//! replaces a voter by joint consensus.
//!
//! A replica moves in the same way: the old member keeps its vote until the new one has caught up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::{ChangeMembers, Instant as _};
use tollgate_core::time::Monotonic;

use super::leader_choice::{LeaderChoice, MoveReason};
use crate::events::{self, log};
use crate::group::Group;
use crate::heartbeats::Heartbeats;
use crate::meta::{ClusterSpec, Incarnation, META_GROUP};
use crate::network::NetworkFactory;
use crate::progress::GroupProgress;
use crate::types::{Instant, NodeId};

/// Interval between checks of a group.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Timeout for a change; the next check picks up from there.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a preferred member must be able to lead before it takes over.
const PREFERENCE_DELAY: Duration = Duration::from_secs(5);

/// The next step of reconciliation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// The voters are as desired.
    Idle,
    /// Wait for a learner to catch up.
    Wait,
    /// Add this incarnation as a learner.
    AddLearner(Incarnation),
    /// Make exactly these the voters.
    SetVoters(BTreeSet<NodeId>),
    /// Remove these obsolete learners.
    RemoveLearners(BTreeSet<NodeId>),
}

/// The members by their part in one group.
struct Roles<'a> {
    local: NodeId,
    voters: Vec<&'a Incarnation>,
    /// The members that should not vote.
    others: Vec<&'a Incarnation>,
    /// Whether those receive the entries all the same.
    do_others_learn: bool,
}

/// Reconciles one group.
pub(super) struct Reconciler {
    pub(super) group: Arc<Group>,
    pub(super) heartbeats: Arc<Heartbeats>,
    pub(super) leader_choice: Arc<LeaderChoice>,
    pub(super) factory: NetworkFactory,
}

impl Reconciler {
    /// Runs until the group stops. Owned with the group's other tasks.
    pub(super) async fn run(self) {
        let Self { group, heartbeats, leader_choice, .. } = &self;
        let (mut planned, mut leading) = (None, None::<(u64, Monotonic)>);
        loop {
            group.timing.sleep(POLL_INTERVAL).await;
            group.update_log_progress();
            let Some((term, mut progress)) = group.is_leader().zip(group.leader_view()) else {
                planned = None;
                group.settled.store(0, Ordering::Relaxed);
                continue;
            };
            leading = leading.filter(|(known, _)| *known == term);
            let (_, since) = *leading.get_or_insert((term, heartbeats.clock.monotonic()));
            let is_current = group.id() == META_GROUP || heartbeats.is_fresh_since(since);
            let spec = heartbeats.membership.spec();
            // In a quiet group, a member that cannot write lags too little to show it.
            for Incarnation { id, member } in spec.members() {
                if *id != self.factory.from && self.factory.peers.member(member).has_disk_fault() {
                    progress.caught_up.remove(id);
                }
            }
            let votes =
                |one: &&Incarnation| leader_choice.votes(&spec, group.id(), &one.member.name);
            let (voters, others) = spec.members().iter().partition(votes);
            let (local, do_others_learn) = (self.factory.from, group.id() == META_GROUP);
            let roles = Roles { local, voters, others, do_others_learn };
            // By an older layout than its predecessor's, a leader would move replicas back to
            // members that are about to delete them.
            let may_change =
                is_current || spec.layout().is_none() && !leader_choice.expects_layout();
            let step = if may_change { next_step(&progress, &roles) } else { Step::Wait };
            let placement = spec.placement(group.id()).filter(|it| {
                let names = progress.voters.values().cloned().collect();
                may_change && progress.is_committed && !progress.is_joint && it.target == names
            });
            group.settled.store(placement.map_or(0, |it| it.version), Ordering::Relaxed);
            self.move_leader(&spec, &progress, &step, &mut planned).await;
            execute(group, step, do_others_learn && !roles.others.is_empty()).await;
        }
    }

    /// Transfers the leadership once the reason in `planned` has lasted long enough.
    async fn move_leader(
        &self,
        spec: &ClusterSpec,
        progress: &GroupProgress,
        step: &Step,
        planned: &mut Option<(MoveReason, Instant)>,
    ) {
        let group = &self.group;
        let better = self.leader_choice.survey(spec, group.id(), progress).better_leader();
        let better = better.filter(|(_, it)| *it != MoveReason::Preference || *step == Step::Idle);
        *planned = planned.filter(|(reason, _)| better.is_some_and(|(_, now)| now == *reason));
        let Some((to, reason)) = better else { return };
        let delay = match reason {
            MoveReason::Surplus => Duration::ZERO,
            MoveReason::DiskFault => POLL_INTERVAL / 2,
            MoveReason::Unreachable => group.timing.cut_timeout() / 3,
            MoveReason::CutLink => group.timing.cut_timeout(),
            MoveReason::Preference => PREFERENCE_DELAY,
        };
        if planned.get_or_insert((reason, Instant::now())).1.elapsed() < delay {
            return;
        }
        *planned = None;
        if group.transfer_to(to, &self.factory).await.is_ok() {
            log!(
                events::LEADERSHIP_TRANSFERRED,
                group = group.id(),
                to = progress.voters.get(&to),
                ?reason,
                "transferred the leadership of a Raft group to another member"
            );
        }
    }
}

fn next_step(progress: &GroupProgress, roles: &Roles<'_>) -> Step {
    let voters: BTreeSet<_> = progress.voters.keys().copied().collect();
    let voter_named = |member: &Incarnation| {
        progress.voters.iter().find(|(_, name)| **name == member.member.name).map(|(id, _)| *id)
    };
    let votes = |member: &&Incarnation| {
        let is_ready =
            progress.learners.contains(&member.id) && progress.caught_up.contains(&member.id);
        // Until then the previous incarnation keeps the vote, dead or alive.
        (voters.contains(&member.id) || is_ready).then_some(member.id).or(voter_named(member))
    };
    let mut desired: BTreeSet<_> = roles.voters.iter().filter_map(votes).collect();
    let live = desired.iter().filter(|id| **id == roles.local || progress.caught_up.contains(id));
    let can_take_over = desired.len() == roles.voters.len() && live.count() > desired.len() / 2;
    // A leader gives up its vote only after its leadership, which costs no election.
    let surplus = roles.others.iter().filter_map(|member| voter_named(member));
    desired.extend(surplus.filter(|id| !can_take_over || *id == roles.local));
    if !desired.is_empty() && (progress.is_joint || desired != voters) {
        return Step::SetVoters(desired);
    }
    let learning = roles.others.iter().filter(|_| roles.do_others_learn);
    let named: Vec<_> = roles.voters.iter().chain(learning).collect();
    let is_known = |id: &NodeId| voters.contains(id) || progress.learners.contains(id);
    if let Some(new) = named.iter().find(|member| !is_known(&member.id)) {
        return Step::AddLearner((**new).clone());
    }
    let is_stale = |id: &&NodeId| named.iter().all(|member| member.id != **id);
    let stale: BTreeSet<_> = progress.learners.iter().filter(is_stale).copied().collect();
    match stale.is_empty() {
        false => Step::RemoveLearners(stale),
        true if voters == roles.voters.iter().map(|member| member.id).collect() => Step::Idle,
        true => Step::Wait,
    }
}

/// The voters to change to on the way to `desired`. A change that is half done ends first: openraft
/// would add a third configuration, and the log's format has room for two.
fn next_voters(
    configs: &[BTreeSet<NodeId>],
    desired: BTreeSet<NodeId>,
    local: NodeId,
) -> BTreeSet<NodeId> {
    match configs {
        [old, new] if !configs.contains(&desired) => {
            if new.contains(&local) { new } else { old }.clone()
        }
        _ => desired,
    }
}

/// Executes a step. The next check retries failures: a leader change, or another change in
/// progress.
async fn execute(group: &Group, step: Step, keeps_as_learners: bool) {
    if matches!(step, Step::Idle | Step::Wait) {
        return;
    }
    let raft = group.raft();
    let change = async {
        match step {
            Step::Idle | Step::Wait => return Ok(()),
            Step::AddLearner(Incarnation { id, member }) => {
                raft.add_learner(id, member, false).await
            }
            Step::SetVoters(ids) => {
                let current =
                    raft.with_raft_state(|it| Arc::clone(it.membership_state.effective())).await?;
                let next = next_voters(current.get_joint_config(), ids, *raft.node_id());
                raft.change_membership(next, keeps_as_learners).await
            }
            Step::RemoveLearners(ids) => {
                raft.change_membership(ChangeMembers::RemoveNodes(ids), false).await
            }
        }
        .map(drop)
    };
    if let Ok(Err(error)) = tokio::time::timeout(CHANGE_TIMEOUT, change).await {
        log!(
            events::MEMBERS_NOT_CHANGED,
            group = group.id(),
            %error,
            "cannot change the members of a Raft group; retrying"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::tests::{incarnation, three_members};

    fn progress(
        voters: &[(NodeId, &str)],
        learners: &[NodeId],
        caught_up: &[NodeId],
    ) -> GroupProgress {
        GroupProgress {
            voters: voters.iter().map(|(id, name)| (*id, (*name).to_owned())).collect(),
            learners: learners.iter().copied().collect(),
            caught_up: caught_up.iter().copied().collect(),
            is_joint: false,
            is_committed: true,
        }
    }

    /// The next step of the leader 1, if the members in `surplus` should not vote.
    fn step_without(progress: &GroupProgress, spec: &ClusterSpec, surplus: &str) -> Step {
        let (others, voters) =
            spec.members().iter().partition(|it| surplus.contains(&it.member.name));
        super::next_step(progress, &Roles { local: 1, voters, others, do_others_learn: false })
    }

    fn next_step(progress: &GroupProgress, spec: &ClusterSpec) -> Step {
        step_without(progress, spec, "")
    }

    #[test]
    fn half_done_change_ends_first() {
        let [old, new, other] = [[1, 2, 3], [1, 2, 4], [1, 2, 5]].map(BTreeSet::from);
        let joint = [old.clone(), new.clone()];
        assert_eq!(next_voters(&joint, other.clone(), 1), new);
        assert_eq!(next_voters(&joint, other.clone(), 3), old);
        assert_eq!(next_voters(&joint, old.clone(), 1), old);
        assert_eq!(next_voters(&[old], other.clone(), 1), other);
    }

    #[test]
    fn replica_moves_only_to_a_live_majority() {
        let spec = three_members(1).with_invitation("d").unwrap();
        let spec = spec.with_member(incarnation(4, "d"), 0).unwrap();
        let before = [(1, "a"), (2, "b"), (3, "c")];
        let step = |learners, caught_up, surplus| {
            step_without(&progress(&before, learners, caught_up), &spec, surplus)
        };
        assert_eq!(step(&[], &[2, 3], "c"), Step::AddLearner(incarnation(4, "d")));
        assert_eq!(step(&[4], &[2, 3], "c"), Step::Wait);
        assert_eq!(step(&[4], &[2, 3, 4], "c"), Step::SetVoters(BTreeSet::from([1, 2, 4])));
        // The leader keeps its vote until another member leads.
        assert_eq!(step(&[4], &[2, 3, 4], "a"), Step::SetVoters(BTreeSet::from([1, 2, 3, 4])));
        assert_eq!(step(&[], &[3], "cd"), Step::Wait, "`b` is down, and `a` alone is no majority");
    }

    #[test]
    fn learner_replaces_predecessor_once_caught_up() {
        let before = [(1, "a"), (2, "b"), (3, "c")];
        let spec = three_members(1);
        assert_eq!(next_step(&progress(&before, &[], &[1, 3]), &spec), Step::Idle);
        let spec = spec.with_member(incarnation(4, "b"), 2).unwrap();
        let follow = Step::AddLearner(incarnation(4, "b"));
        assert_eq!(next_step(&progress(&before, &[], &[1, 3]), &spec), follow);
        assert_eq!(next_step(&progress(&before, &[4], &[1, 3]), &spec), Step::Wait);
        let vote = Step::SetVoters(BTreeSet::from([1, 3, 4]));
        assert_eq!(next_step(&progress(&before, &[4], &[1, 3, 4]), &spec), vote);
        let after = [(1, "a"), (4, "b"), (3, "c")];
        assert_eq!(next_step(&progress(&after, &[], &[1, 3, 4]), &spec), Step::Idle);
    }

    #[test]
    fn interrupted_joint_change_is_completed() {
        let spec = three_members(1).with_member(incarnation(4, "b"), 2).unwrap();
        let both = [(1, "a"), (2, "b"), (3, "c"), (4, "b")];
        let joint = GroupProgress { is_joint: true, ..progress(&both, &[], &[1, 3]) };
        assert_eq!(next_step(&joint, &spec), Step::SetVoters(BTreeSet::from([1, 3, 4])));
    }

    #[test]
    fn superseded_learner_is_removed() {
        let spec = three_members(1).with_member(incarnation(4, "b"), 2).unwrap();
        let spec = spec.with_member(incarnation(5, "b"), 4).unwrap();
        let before = [(1, "a"), (2, "b"), (3, "c")];
        let follow = Step::AddLearner(incarnation(5, "b"));
        assert_eq!(next_step(&progress(&before, &[4], &[1, 3, 4]), &spec), follow);
        let forget = Step::RemoveLearners(BTreeSet::from([4]));
        assert_eq!(next_step(&progress(&before, &[4, 5], &[1, 3, 4]), &spec), forget);
    }
}
