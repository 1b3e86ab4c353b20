//! Keeps those voting in a group whom group 0 names, and its leader where it belongs.
//!
//! Every member looks after each of its groups, and acts where it leads. One step at a time: a new
//! start follows first, votes when it has caught up, and takes the place of the one before in the
//! same change; so a group never has fewer votes than members, and never two of one name. openraft
//! makes each change in two entries of which a majority of both the old and the new members knows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;

use crate::group::{Group, GroupId};
use crate::machine::Roster;
use crate::meta::{Spec, Start};
use crate::network::Factory;
use crate::progress::Seen;
use crate::types::NodeId;

/// Between two looks at a group.
const LOOK_PERIOD: Duration = Duration::from_millis(100);

/// Longest wait for a change; the next look finds how far it came.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Looks without any change, after which a leader hands its group to the member that it belongs to: 5 s.
const QUIET_LOOKS: u32 = 50;

/// What is to be done next.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Nothing: those vote who should.
    Rest,
    /// Nothing but to wait for a start that catches up.
    Wait,
    /// This start follows from now on.
    Follow(Start),
    /// These vote from now on, and nobody else.
    Vote(BTreeSet<NodeId>),
    /// These are over.
    Forget(BTreeSet<NodeId>),
}

/// Looks after a group until it ends. Its owner is whoever owns the group's other tasks.
pub(super) async fn keep_members(group: Arc<Group>, roster: Roster, factory: Factory) {
    let mut quiet = 0;
    loop {
        tokio::time::sleep(LOOK_PERIOD).await;
        group.look_at_logs();
        let Some(seen) = group.seen() else {
            quiet = 0;
            continue;
        };
        let spec = roster.spec();
        let step = next(&seen, &spec);
        quiet = if step == Step::Rest { quiet + 1 } else { 0 };
        if quiet >= QUIET_LOOKS {
            quiet = 0;
            let home = home(group.id(), &spec).filter(|home| seen.level.contains(home));
            if let Some(home) = home.filter(|home| home != group.raft().node_id()) {
                // Who leads in the end is the group's to say.
                let _ = group.transfer_to(home, &factory).await;
            }
        }
        take(&group, step).await;
    }
}

/// The member that a group belongs to, so that each leads its share: where it began.
fn home(group: GroupId, spec: &Spec) -> Option<NodeId> {
    let members = spec.members();
    let place = usize::try_from(group.saturating_sub(1)).ok()?.checked_rem(members.len())?;
    members.get(place).map(|member| member.id)
}

fn next(seen: &Seen, spec: &Spec) -> Step {
    let voters: BTreeSet<_> = seen.voters.keys().copied().collect();
    let named: BTreeSet<_> = spec.members().iter().map(|member| member.id).collect();
    let votes = |member: &Start| {
        let is_ready = seen.learners.contains(&member.id) && seen.level.contains(&member.id);
        if voters.contains(&member.id) || is_ready {
            return Some(member.id);
        }
        // Until then the place is kept by the start before, dead or alive.
        let before = seen.voters.iter().find(|(_, name)| **name == member.member.name);
        before.map(|(id, _)| *id)
    };
    let wanted: BTreeSet<_> = spec.members().iter().filter_map(votes).collect();
    if !wanted.is_empty() && (seen.is_joint || wanted != voters) {
        return Step::Vote(wanted);
    }
    let is_new =
        |member: &&Start| !voters.contains(&member.id) && !seen.learners.contains(&member.id);
    if let Some(new) = spec.members().iter().find(is_new) {
        return Step::Follow(new.clone());
    }
    let over: BTreeSet<_> = seen.learners.difference(&named).copied().collect();
    match over.is_empty() {
        false => Step::Forget(over),
        true if voters == named => Step::Rest,
        true => Step::Wait,
    }
}

/// What fails is found again by the next look: the group has another leader, or a change is under way.
async fn take(group: &Group, step: Step) {
    let raft = group.raft();
    let taken = async {
        match step {
            Step::Rest | Step::Wait => return Ok(()),
            Step::Follow(Start { id, member }) => raft.add_learner(id, member, false).await,
            Step::Vote(ids) => raft.change_membership(ids, false).await,
            Step::Forget(ids) => {
                raft.change_membership(ChangeMembers::RemoveNodes(ids), false).await
            }
        }
        .map(drop)
    };
    if let Ok(Err(error)) = tokio::time::timeout(CHANGE_TIMEOUT, taken).await {
        tracing::debug!(event = "members_not_changed", group = group.id(), %error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::tests::{start, three};

    fn seen(voters: &[(NodeId, &str)], learners: &[NodeId], level: &[NodeId]) -> Seen {
        Seen {
            voters: voters.iter().map(|(id, name)| (*id, (*name).to_owned())).collect(),
            learners: learners.iter().copied().collect(),
            level: level.iter().copied().collect(),
            is_joint: false,
        }
    }

    #[test]
    fn a_new_start_follows_then_votes_in_the_place_of_the_one_before() {
        let before = [(1, "a"), (2, "b"), (3, "c")];
        let spec = three(1);
        assert_eq!(next(&seen(&before, &[], &[1, 3]), &spec), Step::Rest);
        let spec = spec.with(start(4, "b"), 2).unwrap();
        let follow = Step::Follow(start(4, "b"));
        assert_eq!(next(&seen(&before, &[], &[1, 3]), &spec), follow);
        assert_eq!(next(&seen(&before, &[4], &[1, 3]), &spec), Step::Wait);
        let vote = Step::Vote(BTreeSet::from([1, 3, 4]));
        assert_eq!(next(&seen(&before, &[4], &[1, 3, 4]), &spec), vote);
        let after = [(1, "a"), (4, "b"), (3, "c")];
        assert_eq!(next(&seen(&after, &[], &[1, 3, 4]), &spec), Step::Rest);
    }

    #[test]
    fn a_change_that_was_left_half_done_is_finished() {
        let spec = three(1).with(start(4, "b"), 2).unwrap();
        let both = [(1, "a"), (2, "b"), (3, "c"), (4, "b")];
        let joint = Seen { is_joint: true, ..seen(&both, &[], &[1, 3]) };
        assert_eq!(next(&joint, &spec), Step::Vote(BTreeSet::from([1, 3, 4])));
    }

    #[test]
    fn a_start_that_ended_before_it_voted_is_forgotten_and_takes_no_place() {
        let spec = three(1).with(start(4, "b"), 2).unwrap();
        let spec = spec.with(start(5, "b"), 4).unwrap();
        let before = [(1, "a"), (2, "b"), (3, "c")];
        let follow = Step::Follow(start(5, "b"));
        assert_eq!(next(&seen(&before, &[4], &[1, 3, 4]), &spec), follow);
        let forget = Step::Forget(BTreeSet::from([4]));
        assert_eq!(next(&seen(&before, &[4, 5], &[1, 3, 4]), &spec), forget);
    }

    #[test]
    fn each_member_is_the_home_of_its_share() {
        let homes: Vec<_> = (0..=4).map(|group| home(group, &three(1)).unwrap()).collect();
        assert_eq!(homes, [1, 1, 2, 3, 1]);
    }
}
