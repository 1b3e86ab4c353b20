//! Decides from the members' reports whether a group must be recovered, and from which log. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::bootstrap::{PeerInfo, StoredLog, StoredLogs};
use crate::group::GroupId;
use crate::meta::{ClusterId, Names};
use crate::types::is_quorum;
use crate::types::{LogId, Membership, NodeId, log_id};

/// One group, as the responding nodes describe it.
pub(super) struct Survey<'a> {
    pub(super) cluster: ClusterId,
    pub(super) group: GroupId,
    pub(super) responses: &'a BTreeMap<String, PeerInfo>,
    /// The members that store a counter group. For group 0, its best log names them.
    pub(super) holders: Option<Names>,
    /// The voters of a counter group that has no entry yet.
    pub(super) initial: Membership,
    /// Whether the group has records, which are on disk with every durability.
    pub(super) has_records: bool,
}

/// The next step for a group without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The responding members can elect a leader.
    Elect,
    /// These members may have a vote, or a better log.
    Wait(Names),
    /// Acknowledged entries may have been only in the logs that these reasons describe.
    Lost(Vec<String>),
    Recover(Seed),
}

/// The snapshot from which a group continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seed {
    /// The member that has the best log.
    pub(super) source: String,
    /// The best log; `None` if the group starts empty.
    pub(super) log: Option<StoredLog>,
    /// Later than every entry and vote of the old voters, so that it replaces their logs.
    pub(super) id: LogId,
    /// The members that had to respond.
    pub(super) holders: Names,
    /// Whether the best log is sure to have every acknowledged entry.
    pub(super) is_complete: bool,
}

impl Survey<'_> {
    pub(super) fn plan(&self) -> Plan {
        let rank = |(name, log): &(&String, &StoredLog)| {
            (log.last, log.is_running, Reverse((*name).clone()))
        };
        let best = self.logs().filter(|(_, log)| log.last.is_some()).max_by_key(rank);
        let members = best.map_or(&self.initial, |(_, log)| &log.members);
        let voters: Names = members.voter_ids().map(|id| name_of(members, id).to_owned()).collect();
        if voters.is_empty() {
            let damage: Vec<_> = self
                .responses
                .keys()
                .filter(|name| self.damage(name).is_some())
                .map(|name| self.loss(name))
                .collect();
            return if damage.is_empty() { Plan::Elect } else { Plan::Lost(damage) };
        }
        if self.can_elect(false) {
            return Plan::Elect;
        }
        let holders = self.holders.clone().unwrap_or_else(|| voters.clone());
        let is_silent = |name: &&String| self.stored(name).is_none();
        if holders.iter().any(|name| is_silent(&name)) || self.can_elect(true) {
            return Plan::Wait(holders.union(&voters).filter(is_silent).cloned().collect());
        }
        let log_of = |id| self.logs().map(|(_, log)| log).find(|log| log.complete_for == Some(id));
        // A member that kept its counters in memory may return empty, also while others store them.
        let is_any_durable =
            holders.iter().filter_map(|name| self.stored(name)).any(|it| it.is_durable);
        let is_durable = |name: &str| {
            self.has_records || self.stored(name).map_or(is_any_durable, |it| it.is_durable)
        };
        // A recovery names its voters before they have logs, and one may restart in between.
        let is_interrupted =
            best.is_some_and(|(_, log)| log.is_unsent_recovery && log.complete_for.is_some());
        let is_lost = |id| {
            let name = name_of(members, id);
            let has_older_log = self.logs().any(|(of, log)| of == name && log.last.is_some());
            let never_joined = is_interrupted && has_older_log;
            log_of(id).is_none()
                && (self.damage(name).is_some() || is_durable(name) && !never_joined)
        };
        if is_any_majority(members, is_lost) {
            let lost = members.voter_ids().filter(|id| is_lost(*id));
            let lost: Names = lost.map(|id| name_of(members, id).to_owned()).collect();
            return Plan::Lost(lost.iter().map(|name| self.loss(name)).collect());
        }
        Plan::Recover(Seed {
            source: best.map(|(name, _)| name).or(holders.first()).cloned().unwrap_or_default(),
            log: best.map(|(_, log)| log.clone()),
            id: self.next_id(),
            holders,
            is_complete: !is_any_majority(members, |id| {
                log_of(id).is_none_or(|log| log.is_unsynced)
            }),
        })
    }

    /// Whether a running replica could win an election, with the silent members' votes or without.
    fn can_elect(&self, do_silent_vote: bool) -> bool {
        let running = || self.logs().filter(|(_, log)| log.is_running);
        let wins = |members: &Membership, last: Option<LogId>| {
            let grants = |id| {
                let name = name_of(members, id);
                let Some(peer) = self.responses.get(name) else { return do_silent_vote };
                let has_more = running().any(|(other, log)| other == name && log.last > last);
                peer.id == id && self.is_holder(name) && !has_more
            };
            members.voter_ids().next().is_some() && is_quorum(members, grants)
        };
        // A replica that has voted cannot write the first entry any more.
        let is_new = |log: &StoredLog| {
            log.term == 0 && self.initial.voter_ids().any(|id| log.complete_for == Some(id))
        };
        running().any(|(_, log)| is_new(log)) && wins(&self.initial, None)
            || running().any(|(_, log)| wins(&log.members, log.last))
    }

    fn next_id(&self) -> LogId {
        let (mut term, mut index) = (0, 0);
        for (_, log) in self.logs() {
            term = term.max(log.term).max(log.last.map_or(0, |last| last.leader_id.term));
            index = index.max(log.last.map_or(0, |last| last.index));
        }
        log_id(term.saturating_add(1), index.saturating_add(1))
    }

    /// The group's logs, with their members' names.
    fn logs(&self) -> impl Iterator<Item = (&String, &StoredLog)> {
        let holders = self.responses.keys().filter(|name| self.is_holder(name));
        let all = holders.flat_map(|name| {
            self.stored(name).into_iter().flat_map(|it| &it.logs).map(move |log| (name, log))
        });
        all.filter(|(_, log)| log.cluster == self.cluster && log.group == self.group)
    }

    fn is_holder(&self, name: &str) -> bool {
        self.holders.as_ref().is_none_or(|holders| holders.contains(name))
    }

    fn stored(&self, name: &str) -> Option<&StoredLogs> {
        self.responses.get(name)?.stored.as_ref()
    }

    fn damage(&self, name: &str) -> Option<&String> {
        self.stored(name)?.damage.get(&self.group)
    }

    fn loss(&self, name: &str) -> String {
        if let Some(reason) = self.damage(name) {
            return format!("member `{name}`: {reason}");
        }
        if self.logs().any(|(of, log)| of == name && log.last.is_some()) {
            return format!("member `{name}` has only an old copy of its groups/{}", self.group);
        }
        let mut logs = self.stored(name).into_iter().flat_map(|it| &it.logs);
        match logs.find(|log| log.cluster != self.cluster && log.last.is_some()) {
            Some(log) => format!(
                "member `{name}` has the files of cluster {}, not of cluster {}",
                log.cluster, self.cluster
            ),
            None => format!("member `{name}` has started without its groups/{}", self.group),
        }
    }
}

fn name_of(members: &Membership, id: NodeId) -> &str {
    members.membership().get_node(&id).map_or("", |member| &member.name)
}

/// Whether the voters that match could have committed an entry without the others.
fn is_any_majority(members: &Membership, matches: impl Fn(NodeId) -> bool) -> bool {
    let mut configs = members.membership().get_joint_config().iter();
    configs.any(|voters| voters.iter().filter(|id| matches(**id)).count() > voters.len() / 2)
}
