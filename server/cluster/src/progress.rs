//! What keeps a node's cluster from deciding, or soon will, and what helps: in sentences, for the log, for
//! `/readyz` and for operators. None, if all is well.

use std::sync::{Arc, OnceLock};

use tollgate_raft::node::{Cluster, Phase};
use tollgate_raft::status::ClusterStatus;
use tollgate_runtime::seldom::Seldom;

use super::figures::refusals;

/// A node on its way into its cluster, for those who ask meanwhile. Clones tell the same.
#[derive(Clone, Default)]
pub struct Progress(Arc<OnceLock<Cluster>>);

impl Progress {
    pub(super) fn follow(&self, cluster: &Cluster) {
        drop(self.0.set(cluster.clone()));
    }

    /// What it waits for.
    pub fn troubles(&self) -> Vec<String> {
        let told = self.0.get().map(|cluster| troubles(&cluster.status()));
        told.filter(|told| !told.is_empty()).unwrap_or_else(|| vec!["the node starts".to_owned()])
    }

    /// Brings the figures up to date that there are before the node is a member.
    pub fn measure(&self) {
        if let Some(cluster) = self.0.get() {
            refusals(&cluster.status());
        }
    }
}

/// Says what a node waits for: what is new at once, and what lasts ever more seldom.
#[derive(Default)]
pub(super) struct Said {
    words: String,
    times: Seldom,
}

impl Said {
    pub(super) fn say(&mut self, words: String) {
        if words != self.words {
            *self = Self { words, times: Seldom::default() };
        }
        if self.times.count().is_some() {
            tracing::info!(event = "cluster_waiting", "{}", self.words);
        }
    }
}

/// All that there is to say.
pub(super) fn troubles(status: &ClusterStatus) -> Vec<String> {
    let ClusterStatus { name, contacts, complaints, .. } = status;
    if let Phase::Removed(why) = &status.phase {
        // It calls no peers any more, so the rest is out of date.
        return vec![why.clone()];
    }
    let mut told: Vec<_> = waits_for(status).into_iter().chain(without_majority(status)).collect();
    told.extend(contacts.unheard.iter().map(|(other, why)| match other == name {
        true => format!("this node does not reach itself, and so no other will: {why}"),
        false => format!("{other} does not answer: {why}"),
    }));
    let deaf = contacts.deaf.iter();
    told.extend(deaf.map(|(other, why)| format!("{other} does not reach this node: {why}")));
    told.extend(complaints.iter().cloned());
    told
}

fn waits_for(status: &ClusterStatus) -> Option<String> {
    Some(match &status.phase {
        Phase::Waiting { missing } => {
            format!("bootstrap needs all members: waiting for {}", missing.join(", "))
        }
        Phase::Joining { cluster, left, .. } if left.is_empty() => {
            format!("waiting for a majority of cluster {cluster} to admit this node")
        }
        Phase::Joining { cluster, left, .. } => format!(
            "cluster {cluster} has lost its majority, and cannot admit this node. {} still has its \
             counters; to go on from them, there: {GO_ON}",
            left.join(", ")
        ),
        Phase::Resuming { missing } => format!(
            "the counters are here, a majority of the members is not: waiting for {}",
            missing.join(", ")
        ),
        Phase::Founded => "the counters are on their way to this node".to_owned(),
        Phase::Refused(why) | Phase::Removed(why) => why.clone(),
        Phase::Member => return None,
    })
}

/// Harms nothing, and says what comes next.
const GO_ON: &str = "`tollgate cluster snapshot FOLDER`";

/// What helps a member that reaches no majority of the others; nothing if it does, or a leader is there.
pub(super) fn without_majority(status: &ClusterStatus) -> Option<String> {
    let members = &status.members;
    let is_there = |id| id == status.id || status.contacts.starts.contains(&id);
    let gone = members.iter().filter(|member| !is_there(member.id));
    let gone: Vec<_> = gone.map(|member| member.member.name.as_str()).collect();
    if status.phase != Phase::Member || !status.is_leaderless || gone.len() * 2 < members.len() {
        return None;
    }
    let helps = if status.keeps_counters {
        "Start them again. If they are lost for good, go on from the counters of this node"
    } else {
        "If they ended, so did their counters: go on from those of this node"
    };
    Some(format!(
        "no majority: {} of {} members are gone ({}), and limits answer by on_unavailable. {helps}: {GO_ON}",
        gone.len(),
        members.len(),
        gone.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use tollgate_raft::meta::{ClusterId, Start};
    use tollgate_raft::status::Contacts;
    use tollgate_raft::types::Member;

    use super::*;

    fn status(phase: Phase, is_leaderless: bool, answer: &[u64]) -> ClusterStatus {
        let member = |(id, name): (u64, &str)| {
            let (name, address) = (name.to_owned(), format!("{name}:7600"));
            Start { id, member: Member { name, address } }
        };
        ClusterStatus {
            name: "c".to_owned(),
            id: 3,
            phase,
            cluster: None,
            members: [(1, "a"), (2, "b"), (3, "c")].map(member).into(),
            level: 1,
            invited: Vec::new(),
            groups: Vec::new(),
            is_leaderless,
            contacts: Contacts { starts: answer.iter().copied().collect(), ..Contacts::default() },
            complaints: Vec::new(),
            refusals: Vec::new(),
            keeps_counters: false,
        }
    }

    #[test]
    fn a_lost_majority_is_told_with_what_helps() {
        let lost = troubles(&status(Phase::Member, true, &[3])).join("\n");
        for part in ["2 of 3 members are gone (a, b)", "ended", GO_ON] {
            assert!(lost.contains(part), "{lost}");
        }
        let kept = ClusterStatus { keeps_counters: true, ..status(Phase::Member, true, &[3]) };
        assert!(troubles(&kept).join("\n").contains("Start them again"));
    }

    #[test]
    fn a_healthy_cluster_is_never_told_to_start_anew() {
        let (cluster, told_by) = (ClusterId(7), "a".to_owned());
        let joining = Phase::Joining { cluster, told_by, left: Vec::new() };
        for (phase, is_leaderless, answer) in [
            (Phase::Member, false, &[1, 2, 3][..]),
            // Answers that were lost, and an election.
            (Phase::Member, false, &[3][..]),
            (Phase::Member, true, &[2, 3][..]),
            (joining, false, &[][..]),
        ] {
            let told = troubles(&status(phase, is_leaderless, answer)).join("\n");
            assert!(!told.contains("start") && !told.contains("snapshot"), "{told}");
        }
    }

    #[test]
    fn a_removed_node_reports_only_its_removal() {
        let why = "this node was removed".to_owned();
        let removed = status(Phase::Removed(why.clone()), true, &[3]);
        let old = BTreeMap::from([("a".to_owned(), "away then".to_owned())]);
        let contacts = Contacts { unheard: old, ..Contacts::default() };
        assert_eq!(troubles(&ClusterStatus { contacts, ..removed }), [why]);
    }

    #[test]
    fn whoever_does_not_answer_is_named_with_the_reason() {
        let missing = vec!["a".to_owned()];
        let why = |name: &str, why: &str| BTreeMap::from([(name.to_owned(), why.to_owned())]);
        let mut waiting = status(Phase::Waiting { missing }, false, &[]);
        let (unheard, deaf) = (why("a", "another secret"), why("b", "b has no name for it"));
        waiting.contacts = Contacts { unheard, deaf, starts: BTreeSet::new() };
        let told = troubles(&waiting);
        assert_eq!(told.len(), 3, "{told:?}");
        assert_eq!(told[1], "a does not answer: another secret");
        assert_eq!(told[2], "b does not reach this node: b has no name for it");
    }
}
