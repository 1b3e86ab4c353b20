//! What comes after a founding, or after a cluster took a node in: every group gets its members, or
//! nothing comes of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Phase;
use super::founding::PROPOSE_TIMEOUT;
use super::resident::Resident;
use super::resuming::is_replaced;
use super::running::Running;
use crate::birth::{self, Answer, Own};
use crate::group::Group;
use crate::meta::{META_GROUP, Meta};

/// Between two looks at whether a founding has come to its end.
const SETTLE_PERIOD: Duration = Duration::from_millis(50);

/// Looks, after which a member whose group 0 never had an entry is a new node: 30 s. Its founder is
/// gone.
const SETTLE_LOOKS_MAX: u32 = 600;

/// How long a member waits for the one whose turn it is to begin a group.
const TURN: Duration = Duration::from_secs(2);

/// Looks after which a node that joins asks whether the cluster still is: 3 s.
const GONE_LOOKS: u32 = 60;

/// Sees to it that group 0 knows what it is. False if nothing came of it.
pub(super) async fn settled(resident: &Arc<Resident>, running: &Running, is_founder: bool) -> bool {
    let Some(meta) = running.groups.first() else { return false };
    if is_founder {
        initialize(running, meta).await;
    }
    let mut looks = 0;
    while !has_begun(running, meta) {
        if let Some(term) = meta.is_leader().filter(|_| !knows_itself(meta)) {
            let proposed = meta.propose(term, Meta::founding(running.roster.told()));
            let _ = tokio::time::timeout(PROPOSE_TIMEOUT, proposed).await;
        }
        let _ = tokio::time::timeout(SETTLE_PERIOD, meta.changed()).await;
        // Whoever has a leader may be sent much.
        looks = if meta.leader().is_some() { 0 } else { looks + 1 };
        let is_empty = || async { matches!(meta.is_initialized().await, Ok(false)) };
        if looks > SETTLE_LOOKS_MAX && is_empty().await {
            return false;
        }
        if looks > 0 && looks % GONE_LOOKS == 0 {
            let own = resident.own();
            let heard = birth::hello(&resident.peers, &own).await;
            let is_lost = is_any_over(running, &heard) && is_empty().await;
            if is_lost || is_gone(running, &own, &heard) {
                return false;
            }
        }
    }
    // Whoever is alone by design has never heard of a cluster.
    if resident.options.peers.len() > 1 {
        tracing::info!(event = "cluster_bootstrapped", cluster = %running.cluster);
    }
    resident.phase.send_replace(Phase::Member);
    true
}

/// Waits until every group counts this node's vote. False if the cluster has removed it meanwhile,
/// or if there is no such cluster any more: every other node answers, and none belongs to it. To
/// keep what this node holds of it then would keep the others from founding a new one.
pub(super) async fn taken_in(resident: &Arc<Resident>, running: &Running) -> bool {
    let mut looks = 0;
    while !running.groups.iter().all(|group| group.is_voter()) {
        tokio::time::sleep(SETTLE_PERIOD).await;
        looks += 1;
        if looks % GONE_LOOKS == 0 {
            let own = resident.own();
            let heard = birth::hello(&resident.peers, &own).await;
            if is_replaced(running, heard.values()) || is_gone(running, &own, &heard) {
                return false;
            }
        }
    }
    tracing::info!(event = "cluster_joined", cluster = %running.cluster);
    resident.phase.send_replace(Phase::Member);
    true
}

/// Whether another start has the name of one that was to be a member: it may have been the founder, who
/// alone can bring what group 0 begins with.
fn is_any_over(running: &Running, heard: &BTreeMap<String, Answer>) -> bool {
    let mut members = running.roster.told().members().iter();
    members.any(|one| heard.get(&one.member.name).is_some_and(|answer| answer.id != one.id))
}

/// Whether everybody answers, and nobody else belongs to this node's cluster.
pub(super) fn is_gone(running: &Running, own: &Own, heard: &BTreeMap<String, Answer>) -> bool {
    let is_other = |name: &str| name != own.name;
    let mut others = heard.iter().filter(|(name, _)| is_other(name));
    heard.len() == own.peers.len()
        && others.all(|(_, answer)| answer.cluster != Some(running.cluster))
}

/// Whether a majority has the founding on its disks. What group 0 began with does not show it: only an
/// entry after that does.
fn has_begun(running: &Running, meta: &Group) -> bool {
    knows_itself(meta) && meta.machine().applied() > running.begins_after
}

fn knows_itself(meta: &Group) -> bool {
    meta.machine().read(|machine| machine.meta().is_some_and(|meta| meta.spec().is_some()))
}

/// Each member begins its share of the groups, so that each leads some at first. Whoever is not
/// there misses its turn. It does no harm to begin a group twice: the entry is the same.
pub(super) async fn begin_groups(running: &Running) {
    let mut waiting = Vec::new();
    for group in running.groups.iter().filter(|group| group.id() != META_GROUP) {
        if matches!(group.is_initialized().await, Ok(false)) {
            waiting.push(group);
        }
    }
    if waiting.is_empty() {
        return;
    }
    let members = running.roster.told().members();
    let own = members.iter().position(|start| start.id == running.id);
    let counters = || waiting.iter().copied();
    let is_turn = |group: &&Arc<Group>| {
        usize::try_from(group.id() - 1).is_ok_and(|group| Some(group % members.len()) == own)
    };
    for group in counters().filter(is_turn) {
        initialize(running, group).await;
    }
    tokio::time::sleep(TURN).await;
    for group in counters() {
        if matches!(group.is_initialized().await, Ok(false)) {
            initialize(running, group).await;
        }
    }
}

async fn initialize(running: &Running, group: &Group) {
    if let Err(error) = group.initialize(running.founders()).await {
        tracing::error!(event = "group_not_started", group = group.id(), %error);
    }
}
