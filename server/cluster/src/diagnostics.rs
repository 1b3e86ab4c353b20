//! Describes current and impending cluster problems and their remedies, for the log, `/readyz` and
//! operators.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tollgate_raft::node::{Cluster, Phase};
use tollgate_raft::status::{ClusterStatus, MemberState};
use tollgate_runtime::log_throttle::LogThrottle;

use super::telemetry::record_refusals;
use crate::events::{self, log};

/// The progress of a joining node, for status requests meanwhile. Clones share it.
#[derive(Clone, Default)]
pub struct JoinProgress(Arc<OnceLock<Cluster>>);

impl JoinProgress {
    pub(super) fn attach(&self, cluster: &Cluster) {
        drop(self.0.set(cluster.clone()));
    }

    /// The reasons why the node is still waiting.
    pub fn problems(&self) -> Vec<String> {
        let messages = self.0.get().map(|cluster| problems(&cluster.status()));
        messages
            .filter(|messages| !messages.is_empty())
            .unwrap_or_else(|| vec!["the node starts".to_owned()])
    }

    /// Updates the metrics that exist before the node is a member.
    pub fn refresh_metrics(&self) {
        if let Some(cluster) = self.0.get() {
            record_refusals(&cluster.status());
        }
    }
}

/// Logs what a node waits for: changes at once, repeats less and less often.
#[derive(Default)]
pub(super) struct WaitLog {
    message: String,
    throttle: LogThrottle,
}

impl WaitLog {
    pub(super) fn log(&mut self, message: String) {
        if message != self.message {
            *self = Self { message, throttle: LogThrottle::default() };
        }
        if self.throttle.count().is_some() {
            log!(events::CLUSTER_WAITING, "{}", self.message);
        }
    }
}

/// All current problems; none if healthy.
pub(super) fn problems(status: &ClusterStatus) -> Vec<String> {
    let ClusterStatus { name, contacts, warnings: complaints, .. } = status;
    if let Phase::Removed(why) = &status.phase {
        // It calls no peers any more, so the rest is out of date.
        return vec![why.clone()];
    }
    let mut messages: Vec<_> = wait_reason(status).into_iter().chain(quorum_loss(status)).collect();
    for member in &status.members {
        let is_local = member.id == status.id;
        match &member.state {
            MemberState::DiskFault(error) => messages.push(format!(
                "{} cannot write to its data directory: {error}; free or repair the disk, and it \
                 recovers without a restart",
                if is_local { "this node" } else { &member.name }
            )),
            _ if is_local => messages.extend(status.unready.clone()),
            _ => {}
        }
    }
    messages.extend(contacts.unreachable.iter().map(|(other, why)| match other == name {
        true => format!("this node does not reach itself, and so no other will: {why}"),
        false => format!("{other} does not answer: {why}"),
    }));
    let one_way = contacts.one_way.iter();
    messages.extend(one_way.map(|(other, why)| format!("{other} does not reach this node: {why}")));
    let elsewhere = cut_links(status).into_iter().filter(|ends| !ends.contains(&name));
    messages
        .extend(elsewhere.map(|[one, other]| format!("the link between {one} and {other} is cut")));
    messages.extend(complaints.iter().cloned());
    messages
}

/// The ends of each link that fails between members that respond to this node.
pub(super) fn cut_links(status: &ClusterStatus) -> BTreeSet<[&String; 2]> {
    let ends =
        status.members.iter().flat_map(|one| one.cut_from.iter().map(|other| (&one.name, other)));
    ends.map(|(one, other)| [one.min(other), one.max(other)]).collect()
}

/// Warns of a caller's deadline that is shorter than the round trips of a decision.
pub(super) fn deadline_warning(status: &ClusterStatus, missed: Duration) -> Option<String> {
    let needed = status.decision_time;
    // A part of each deadline is reserved for the response, and calls wait for their batch.
    (missed < needed + needed / 4).then(|| format!(
        "calls with a deadline of {missed:.0?} time out, because an exact decision at this node takes \
         {needed:.0?} or more; raise the caller's timeout, or see docs/regions.md"
    ))
}

fn wait_reason(status: &ClusterStatus) -> Option<String> {
    Some(match &status.phase {
        Phase::Waiting { missing } => {
            format!("bootstrap needs all members: waiting for {}", missing.join(", "))
        }
        Phase::Joining { cluster, survivors: left, .. } if left.is_empty() => {
            format!("waiting for a majority of cluster {cluster} to admit this node")
        }
        Phase::Joining { cluster, survivors: left, .. } => format!(
            "cluster {cluster} has lost its majority, and cannot admit this node. {} still has its \
             counters; to go on from them, there: {RECOVERY_COMMAND}",
            left.join(", ")
        ),
        Phase::Resuming { missing } if missing.is_empty() => {
            "waiting to catch up with the leader of each group".to_owned()
        }
        Phase::Resuming { missing } => format!(
            "the counters are here, a majority of the members is not: waiting for {}",
            missing.join(", ")
        ),
        Phase::Bootstrapped => "the counters are on their way to this node".to_owned(),
        Phase::Refused(why) | Phase::Removed(why) => why.clone(),
        Phase::Member => return None,
    })
}

/// A harmless command whose output gives the next step.
const RECOVERY_COMMAND: &str = "`tollgate cluster snapshot FOLDER`";

/// Advice for a member that reaches no majority; `None` if it does, or there is a leader.
pub(super) fn quorum_loss(status: &ClusterStatus) -> Option<String> {
    let members = &status.members;
    let gone = members.iter().filter(|member| member.state == MemberState::Down);
    let gone: Vec<_> = gone.map(|member| member.name.as_str()).collect();
    // An unready member knows that others have a leader.
    let has_leader = !status.is_leaderless || status.unready.is_some();
    if status.phase != Phase::Member || has_leader || gone.len() * 2 < members.len() {
        return None;
    }
    let advice = if status.persists_counters {
        "Start them again. If they are lost for good, go on from the counters of this node"
    } else {
        "If they ended, so did their counters: go on from those of this node"
    };
    Some(format!(
        "no majority: {} of {} members are gone ({}), and limits answer by on_unavailable. {advice}: {RECOVERY_COMMAND}",
        gone.len(),
        members.len(),
        gone.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tollgate_raft::meta::ClusterId;
    use tollgate_raft::status::{Contacts, MemberStatus};

    use super::*;

    fn status(phase: Phase, is_leaderless: bool, reachable: &[u64]) -> ClusterStatus {
        let member = |(id, name): (u64, &str)| {
            let (name, address) = (name.to_owned(), format!("{name}:7600"));
            let state = if reachable.contains(&id) { MemberState::Up } else { MemberState::Down };
            MemberStatus { name, id, address, state, round_trip: None, cut_from: Vec::new() }
        };
        ClusterStatus {
            name: "c".to_owned(),
            id: 3,
            phase,
            cluster: None,
            members: [(1, "a"), (2, "b"), (3, "c")].map(member).into(),
            unready: None,
            election: Duration::ZERO,
            decision_time: Duration::from_millis(70),
            level: 1,
            invited: Vec::new(),
            groups: Vec::new(),
            is_leaderless,
            contacts: Contacts::default(),
            warnings: Vec::new(),
            refusals: Vec::new(),
            persists_counters: false,
        }
    }

    #[test]
    fn quorum_loss_includes_recovery_advice() {
        let lost = problems(&status(Phase::Member, true, &[3])).join("\n");
        for part in ["2 of 3 members are gone (a, b)", "ended", RECOVERY_COMMAND] {
            assert!(lost.contains(part), "{lost}");
        }
        let durable =
            ClusterStatus { persists_counters: true, ..status(Phase::Member, true, &[3]) };
        assert!(problems(&durable).join("\n").contains("Start them again"));
    }

    #[test]
    fn healthy_cluster_gets_no_recovery_advice() {
        let (cluster, source) = (ClusterId(7), "a".to_owned());
        let joining = Phase::Joining { cluster, reported_by: source, survivors: Vec::new() };
        for (phase, is_leaderless, reachable) in [
            (Phase::Member, false, &[1, 2, 3][..]),
            // Answers that were lost, and an election.
            (Phase::Member, false, &[3][..]),
            (Phase::Member, true, &[2, 3][..]),
            (joining, false, &[][..]),
        ] {
            let messages = problems(&status(phase, is_leaderless, reachable)).join("\n");
            assert!(!messages.contains("start") && !messages.contains("snapshot"), "{messages}");
        }
    }

    #[test]
    fn only_impossible_deadlines_are_reported() {
        let warning = |millis| {
            deadline_warning(&status(Phase::Member, false, &[]), Duration::from_millis(millis))
        };
        assert!(warning(20).unwrap().contains("deadline of 20ms time out"));
        assert_eq!(warning(200), None);
    }

    #[test]
    fn removed_node_reports_only_removal() {
        let why = "this node was removed".to_owned();
        let removed = status(Phase::Removed(why.clone()), true, &[3]);
        let old = BTreeMap::from([("a".to_owned(), "away then".to_owned())]);
        let contacts = Contacts { unreachable: old, ..Contacts::default() };
        assert_eq!(problems(&ClusterStatus { contacts, ..removed }), [why]);
    }

    #[test]
    fn unreachable_peers_are_listed_with_reasons() {
        let missing = vec!["a".to_owned()];
        let why = |name: &str, why: &str| BTreeMap::from([(name.to_owned(), why.to_owned())]);
        let mut waiting = status(Phase::Waiting { missing }, false, &[]);
        let (unreachable, one_way) = (why("a", "another secret"), why("b", "b has no name for it"));
        waiting.contacts = Contacts { unreachable, one_way, ..Contacts::default() };
        let messages = problems(&waiting);
        assert_eq!(messages.len(), 3, "{messages:?}");
        assert_eq!(messages[1], "a does not answer: another secret");
        assert_eq!(messages[2], "b does not reach this node: b has no name for it");
    }
}
