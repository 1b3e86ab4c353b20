//! Recovers the groups whose voters can never form a majority again.
//!
//! A node that may have lost entries or votes returns under a new id, and keeps its old logs. Once
//! all replicas of such a group respond, the member with the best log turns it into a snapshot of a
//! later term, whose voters are the running incarnations. Raft replicates that like any other.
//! Group 0 comes first, because it admits the new incarnations. See docs/adr/replication.md.

mod plan;
mod seed;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use self::plan::{Plan, Seed, Survey};
use super::Phase;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::rejoin::restore_time;
use crate::bootstrap::{self, JoinOutcome, LocalNode, PeerInfo};
use crate::events::{self, log};
use crate::group::GroupId;
use crate::meta::{ClusterId, META_GROUP, Names};
use crate::types::{Membership, NodeId};

/// The ways out of a loss, for the end of a message.
pub(super) const REMEDY: &str = "all files are kept; restore a backup with `tollgate serve \
    --recover-from FILE`, or save what is intact and list the loss with `tollgate salvage DIR... \
    --output FILE`";

/// Interval between surveys while a group has no leader.
const SURVEY_INTERVAL: Duration = Duration::from_millis(250);

/// Surveys after which a group counts as stalled, so that members that start together do not.
const STALLED_SURVEYS: u32 = 8;

/// Intervals for which the old logs outlast the repair: until the new ones are synced.
const KEPT_INTERVALS: u32 = 12;

type Responses = BTreeMap<String, PeerInfo>;

/// The result of this node's last survey.
#[derive(Debug, Default)]
pub(super) struct RecoveryState {
    /// See [`bootstrap::StoredLogs::is_recovering`].
    pub(super) is_recovering: bool,
    /// The incarnation that became a member by recovering group 0 itself.
    pub(super) joined_as: Option<NodeId>,
    /// The groups that cannot go on, and the number of surveys that have found each.
    stalls: BTreeMap<GroupId, (Plan, u32)>,
}

impl RecoveryState {
    /// Whether a group waits for an absent member or for an operator.
    pub(super) fn is_stalled(&self, group: GroupId) -> bool {
        self.stalls.get(&group).is_some_and(|(_, surveys)| *surveys >= STALLED_SURVEYS)
    }

    /// Describes the groups that wait for an operator.
    pub(super) fn losses(&self) -> impl Iterator<Item = String> {
        self.stalls.iter().filter_map(|(group, (plan, _))| describe_loss(*group, plan))
    }

    fn update(&mut self, plans: &BTreeMap<GroupId, Plan>) {
        let before = std::mem::take(&mut self.stalls);
        for (group, plan) in
            plans.iter().filter(|(_, it)| matches!(it, Plan::Wait(_) | Plan::Lost(_)))
        {
            let known = before.get(group);
            if known.is_none_or(|(known, _)| known != plan)
                && let Some(loss) = describe_loss(*group, plan)
            {
                log!(events::GROUP_LOST, group = *group, "{loss}");
            }
            let surveys = known.map_or(0, |(_, surveys)| surveys.saturating_add(1));
            self.stalls.insert(*group, (plan.clone(), surveys));
        }
    }
}

/// Watches the groups for as long as the node runs.
pub(super) async fn recovery_loop(node: &NodeInner) {
    let mut repaired_for = 0;
    while !node.is_removed() {
        node.peers.timing().sleep(SURVEY_INTERVAL).await;
        if node.running().is_none_or(|running| running.is_leaderless()) {
            repaired_for = 0;
            recover_groups(node).await;
            continue;
        }
        node.recovery.lock().stalls.clear();
        if *node.phase.borrow() != Phase::Member {
            continue;
        }
        if node.previous.lock().is_empty() {
            if node.is_single() {
                return;
            }
            continue;
        }
        let is_repaired =
            node.running().is_some_and(|running| running.is_caught_up(node, |_| false));
        repaired_for = if is_repaired { repaired_for + 1 } else { 0 };
        if repaired_for >= KEPT_INTERVALS {
            repaired_for = 0;
            node.release_previous().await;
        }
    }
}

async fn recover_groups(node: &NodeInner) {
    let (first, plans) = survey(node).await;
    node.recovery.lock().update(&plans);
    if own_seeds(node, plans).is_empty() {
        return;
    }
    // Two members may each take their log for the best while a deposed leader's still grows. Each
    // raises its flag before it looks again, so at least one sees the other's flag or snapshot. The
    // second reports also have all that the old incarnations acknowledged before they ended.
    node.recovery.lock().is_recovering = true;
    let (second, plans) = survey(node).await;
    let is_unchanged = first.values().map(|it| it.id).eq(second.values().map(|it| it.id));
    let is_rival = |peer: &&PeerInfo| {
        peer.name != node.options.name && peer.stored.as_ref().is_some_and(|it| it.is_recovering)
    };
    let rivals: Vec<_> = second.values().filter(is_rival).collect();
    if is_unchanged && rivals.is_empty() {
        for (group, seed) in own_seeds(node, plans) {
            if let Err(error) = seed::install(node, group, &seed, &second).await {
                log!(
                    events::GROUP_NOT_RECOVERED,
                    group,
                    error,
                    "cannot recover a Raft group; retrying"
                );
            }
        }
    }
    node.recovery.lock().is_recovering = false;
    // Rivals try again in the order of their names.
    for _ in rivals.iter().filter(|rival| rival.name < node.options.name) {
        tokio::time::sleep(node.peers.timing().timeout(SURVEY_INTERVAL)).await;
    }
}

fn own_seeds(node: &NodeInner, plans: BTreeMap<GroupId, Plan>) -> Vec<(GroupId, Seed)> {
    let own = |(group, plan)| match plan {
        Plan::Recover(seed) if seed.source == node.options.name => Some((group, seed)),
        _ => None,
    };
    plans.into_iter().filter_map(own).collect()
}

/// Asks the unlisted members of the stored cluster to admit this node. If one of them has recovered
/// group 0, no listed member knows its voters yet. `running` is the cluster that peers report.
pub(super) async fn join_unlisted(node: &NodeInner, running: Option<ClusterId>) -> JoinOutcome {
    let (mut local, stored) = stored_members(node);
    let Some(cluster) = stored.filter(|stored| running.is_none_or(|it| it == *stored)) else {
        return JoinOutcome::NoLeader;
    };
    local.peers.retain(|name, _| *name == node.options.name || node.options.is_unlisted(name));
    bootstrap::request_join(&node.peers, &local, cluster, node.options.level()).await
}

/// This node with all members, and their cluster. Only the log of group 0 names the unlisted ones
/// before this node has joined.
fn stored_members(node: &NodeInner) -> (LocalNode, Option<ClusterId>) {
    let mut local = node.local_with_members();
    let logs = node.stored_logs().logs.into_iter().filter(|log| log.group == META_GROUP);
    let Some(log) = logs.max_by_key(|log| log.last) else { return (local, None) };
    for (_, member) in log.members.nodes() {
        local.peers.entry(member.name.clone()).or_insert_with(|| member.address.clone());
    }
    (local, Some(log.cluster))
}

/// Asks all members for their logs, and plans for the groups that have no leader.
async fn survey(node: &NodeInner) -> (Responses, BTreeMap<GroupId, Plan>) {
    let (local, _) = stored_members(node);
    let mut responses = bootstrap::hello_all(&node.peers, &local).await;
    responses
        .retain(|name, peer| peer.name == *name && (*name != local.name || peer.id == local.id));
    let plans = match node.running().filter(|running| running.meta.has_leader()) {
        Some(running) => plan_counters(&running, &responses),
        None => {
            let missing = node.options.peers.keys().filter(|name| !responses.contains_key(*name));
            let missing: Names = missing.cloned().collect();
            let plan = match plan_meta(&responses, node.stores_records()) {
                Plan::Lost(_) if !missing.is_empty() => Plan::Wait(missing),
                plan => plan,
            };
            BTreeMap::from([(META_GROUP, plan)])
        }
    };
    (responses, plans)
}

fn plan_meta(responses: &Responses, has_records: bool) -> Plan {
    let stored = || responses.values().filter_map(|peer| peer.stored.as_ref());
    let mut clusters = responses.values().filter_map(|peer| peer.cluster);
    let running = clusters.next();
    let is_bootstrap = running.is_none() && !stored().any(|it| it.forbids_bootstrap());
    let has_leader = responses.values().any(|peer| peer.cluster.is_some() && !peer.is_leaderless);
    if is_bootstrap || has_leader || clusters.any(|other| Some(other) != running) {
        return Plan::Elect;
    }
    let logs = stored().flat_map(|it| &it.logs).filter(|log| log.group == META_GROUP);
    let latest = logs.max_by_key(|log| log.last).map(|log| log.cluster);
    // Without any log, only the damage is left to report.
    let cluster = running.or(latest).unwrap_or(ClusterId(0));
    Survey {
        cluster,
        group: META_GROUP,
        responses,
        has_records,
        holders: None,
        initial: Membership::default(),
    }
    .plan()
}

fn plan_counters(running: &RunningGroups, responses: &Responses) -> BTreeMap<GroupId, Plan> {
    let spec = running.membership.spec();
    let mut members = responses.clone();
    members.retain(|_, peer| peer.cluster == Some(running.cluster) && running.is_listed(peer.id));
    restore_time(running, &Vec::from_iter(members.values()), spec.members().len());
    let plan = |group| {
        let holders = spec.placement(group).map_or_else(|| spec.names(), |it| it.holders.clone());
        let initial = Membership::new(None, running.initial_members().into());
        let survey = Survey {
            cluster: running.cluster,
            group,
            responses: &members,
            has_records: false,
            holders: Some(holders),
            initial,
        };
        (group, survey.plan())
    };
    let leaderless =
        running.slots.iter().skip(1).filter(|it| !it.has_leader() && !it.is_led_elsewhere());
    leaderless.map(|slot| plan(slot.id())).collect()
}

fn describe_loss(group: GroupId, plan: &Plan) -> Option<String> {
    let Plan::Lost(reasons) = plan else { return None };
    let reasons = reasons.join("; ");
    Some(format!(
        "Raft group {group} does not serve, because most of its replicas are damaged or missing ({reasons}); {REMEDY}"
    ))
}
