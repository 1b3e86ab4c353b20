//! Describes current and impending cluster problems and their remedies, for the log, `/readyz` and
//! operators.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tollgate_raft::meta::LEVEL_FLOOR;
use tollgate_raft::node::{Cluster, Phase};
use tollgate_raft::status::{ClusterStatus, MemberState};
use tollgate_runtime::log_throttle::LogThrottle;

use super::telemetry::record_refusals;
use crate::events::{self, log};

/// The progress of a joining node, for status requests meanwhile. Clones share it.
#[derive(Clone, Default)]
pub struct JoinProgress {
    cluster: Arc<OnceLock<Cluster>>,
    pub(super) cancelled: CancellationToken,
}

impl JoinProgress {
    /// Ends the wait for the other members, and closes the data directory.
    pub fn cancel(&self) {
        self.cancelled.cancel();
    }

    /// Whether the start was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled.is_cancelled()
    }

    pub(super) fn attach(&self, cluster: &Cluster) {
        drop(self.cluster.set(cluster.clone()));
    }

    /// The node, unless it waits for a new cluster and so has nothing to save.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.get().filter(|it| !matches!(*it.phase().borrow(), Phase::Waiting { .. }))
    }

    /// The reasons why the node is still waiting.
    pub fn problems(&self) -> Vec<String> {
        let messages = self.cluster.get().map(|cluster| problems(&cluster.status()));
        messages
            .filter(|messages| !messages.is_empty())
            .unwrap_or_else(|| vec!["the node is starting".to_owned()])
    }

    /// Updates the metrics that exist before the node is a member.
    pub fn refresh_metrics(&self) {
        if let Some(cluster) = self.cluster.get() {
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
    let mut messages = status.losses.clone();
    messages.extend(wait_reason(status).into_iter().chain(quorum_loss(status)));
    for member in &status.members {
        let is_local = member.id == status.id;
        match &member.state {
            MemberState::DiskFault(error) => messages.push(format!(
                "{} cannot write to its data directory: {error}; free up space or repair the disk \
                 (no restart is needed)",
                if is_local { "this node".to_owned() } else { format!("member `{}`", member.name) }
            )),
            _ if is_local => messages.extend(status.unready.clone()),
            _ => {}
        }
    }
    messages.extend(contacts.unreachable.iter().map(|(other, why)| match other == name {
        true => format!("this node is unreachable at its own address in `cluster.members`: {why}"),
        false => format!("member `{other}` is unreachable: {why}"),
    }));
    let one_way = contacts.one_way.iter();
    messages.extend(
        one_way.map(|(other, why)| format!("member `{other}` cannot reach this node: {why}")),
    );
    let elsewhere = cut_links(status).into_iter().filter(|ends| !ends.contains(&name));
    messages.extend(elsewhere.map(|[one, other]| {
        format!("the network link between members `{one}` and `{other}` is down")
    }));
    messages.extend(lost_groups(status));
    messages.extend(too_few_members(status));
    messages.extend(complaints.iter().cloned());
    messages
}

fn too_few_members(status: &ClusterStatus) -> Option<String> {
    let layout = status.layout.as_ref()?;
    let staying = status.members.iter().filter(|it| !layout.leaving.contains(&it.name)).count();
    (staying < layout.replicas as usize).then(|| {
        format!(
            "each counter has only {staying} of {} replicas, because the cluster has too few members; \
             add members, or lower `cluster.replicas`",
            layout.replicas
        )
    })
}

/// Advice for the groups that have lost their quorum, although the cluster may have its own.
fn lost_groups(status: &ClusterStatus) -> impl Iterator<Item = String> {
    let is_up = |name: &&String| {
        status.members.iter().any(|it| it.name == **name && it.state != MemberState::Down)
    };
    let groups = status.groups.iter().filter(|it| it.leader.is_none() && status.layout.is_some());
    groups.filter_map(move |group| {
        let gone: Vec<_> = group.voters.iter().filter(|it| !is_up(it)).map(String::as_str).collect();
        (!gone.is_empty() && gone.len() * 2 >= group.voters.len()).then(|| {
            format!(
                "Raft group {} has lost its quorum with the replicas on {}; start those members, or \
                 if their data is lost, save the counters with {RECOVERY_COMMAND}",
                group.id,
                gone.join(", ")
            )
        })
    })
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
    (missed < needed + needed / 4).then(|| {
        format!(
            "requests with a deadline of {missed:.0?} time out, because a replicated decision \
                 takes at least {needed:.0?} on this node; raise the caller's timeout, or see \
                 docs/operations/cluster.md#zones-and-regions"
        )
    })
}

fn wait_reason(status: &ClusterStatus) -> Option<String> {
    Some(match &status.phase {
        Phase::Waiting { missing } => {
            format!(
                "a new cluster starts only when all members are running; waiting for {}",
                missing.join(", ")
            )
        }
        Phase::Joining { cluster, .. } => format!(
            "waiting for cluster {cluster} to admit this node, which needs a quorum of its earlier \
             processes, or all members running"
        ),
        Phase::Recovering { missing } if missing.is_empty() => {
            "comparing the members' stored logs".to_owned()
        }
        Phase::Recovering { missing } => format!(
            "the stored data may be incomplete, so the cluster resumes only when all members are \
             running; waiting for {}; start a member whose disk is lost with an empty directory",
            missing.join(", ")
        ),
        Phase::Resuming { missing } if missing.is_empty() && status.level < LEVEL_FLOOR => format!(
            "the data has feature level {}, and this node serves once the leader has raised it to \
             {LEVEL_FLOOR}; if that does not happen, start the other members with this version too",
            status.level
        ),
        Phase::Resuming { missing } if missing.is_empty() => {
            "waiting to catch up with the leader of each Raft group".to_owned()
        }
        Phase::Resuming { missing } => format!(
            "loaded the counters from disk, but the cluster has no quorum yet; waiting for {}",
            missing.join(", ")
        ),
        Phase::Bootstrapped => {
            "waiting for the cluster to replicate its counters to this node".to_owned()
        }
        Phase::Refused(why) | Phase::Removed(why) => why.clone(),
        Phase::Member => return None,
    })
}

/// A harmless command whose output gives the next step.
const RECOVERY_COMMAND: &str = "`tollgate cluster snapshot DIR`";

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
    let (up, all, gone) = (members.len() - gone.len(), members.len(), gone.join(", "));
    Some(format!(
        "quorum lost: {up} of {all} members up (unreachable: {gone}), so limits now \
                  follow `on_unavailable`; restart the unreachable members, or if they are lost \
         permanently, save this node's counters with {RECOVERY_COMMAND}"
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
            layout: None,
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
            losses: Vec::new(),
        }
    }

    #[test]
    fn quorum_loss_includes_recovery_advice() {
        let lost = problems(&status(Phase::Member, true, &[3])).join("\n");
        for part in ["1 of 3", "a, b", "on_unavailable", RECOVERY_COMMAND] {
            assert!(lost.contains(part), "{lost}");
        }
    }

    #[test]
    fn healthy_cluster_gets_no_recovery_advice() {
        let (cluster, source) = (ClusterId(7), "a".to_owned());
        let joining = Phase::Joining { cluster, reported_by: source };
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
        assert!(warning(20).unwrap().contains("20ms"));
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
        assert!(messages[1].contains("`a`") && messages[1].ends_with("another secret"));
        assert!(messages[2].contains("`b`") && messages[2].ends_with("b has no name for it"));
    }
}
