//! Members that `cluster.members` does not list: they join by themselves, and are removed when
//! they are gone.
//!
//! A process cannot tell a restart from a scale-down. So an absent member stays while the cluster
//! survives one more failure without it, and is removed at once otherwise. Unlisted members are
//! always a minority of group 0, so every majority includes a node that a bootstrap waits for.
//!
//! With a layout, they have no vote in group 0, and one that stops first hands its replicas over.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::Instant as _;
use tokio::time::{sleep, timeout};

use super::Phase;
use super::admin::{ClusterChange, submit_change};
use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::options::NodeOptions;
use super::ping::{PING_INTERVAL, failed_members};
use super::stalls;
use super::step_down::transfer_all;
use crate::bootstrap::PeerInfo;
use crate::events::{self, log};
use crate::meta::{ClusterSpec, Incarnation};
use crate::types::{Instant, NodeId};

/// How long a member must be silent before its removal is urgent. A shorter silence is a busy
/// machine more often than a lost one.
const SILENCE_MIN: Duration = Duration::from_secs(3);

/// Longest wait of a stopping member: the others' shutdown delay and drain, with their defaults.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Interval between a stopping member's checks.
const LEAVE_INTERVAL: Duration = Duration::from_millis(50);

const NO_ROOM: &str = "no room for member";

/// The settings of a cluster whose members join by themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutoJoin {
    /// Whether `cluster.members` lists this node. If not, it never bootstraps a cluster.
    pub is_listed: bool,
    /// How long an unlisted member may be silent, or unable to write, before it is removed.
    pub remove_after: Duration,
}

impl AutoJoin {
    /// Whether a refusal ends once the members have a new file, or one of them leaves.
    pub fn is_lack_of_room(refusal: &str) -> bool {
        refusal.contains(NO_ROOM)
    }
}

impl NodeOptions {
    /// Whether the node `name` is a member only by joining automatically.
    pub(super) fn is_unlisted(&self, name: &str) -> bool {
        self.auto_join.is_some_and(|auto_join| match name == self.name {
            true => !auto_join.is_listed,
            false => !self.peers.contains_key(name),
        })
    }
}

/// Refuses a new unlisted member if those would no longer be a minority.
pub(super) fn check_room(
    options: &NodeOptions,
    spec: &ClusterSpec,
    name: &str,
) -> Result<(), String> {
    if spec.layout().is_some() {
        return ClusterChange::Invite(name.to_owned())
            .validate(spec)
            .or_else(|refused| if spec.invited().contains(name) { Ok(()) } else { Err(refused) });
    }
    let is_unlisted = |one: &&Incarnation| options.is_unlisted(&one.member.name);
    let unlisted = spec.members().iter().filter(is_unlisted).count();
    let listed = spec.members().len() - unlisted;
    if options.is_unlisted(name) && unlisted + 1 >= listed {
        return Err(format!(
            "{NO_ROOM} `{name}`: a cluster with {listed} of `cluster.members` admits at \
             most {} others; run at most {} nodes, or set `cluster.replicas`",
            listed.saturating_sub(1),
            (2 * listed).saturating_sub(1)
        ));
    }
    Ok(())
}

/// Whether this node is unlisted, and most listed nodes have bootstrapped a cluster without it.
pub(super) fn is_left_behind<'a>(
    options: &NodeOptions,
    running: &RunningGroups,
    responses: impl IntoIterator<Item = &'a PeerInfo>,
) -> bool {
    let has_moved = |peer: &&PeerInfo| {
        !options.is_unlisted(&peer.name) && peer.cluster.is_some_and(|of| of != running.cluster)
    };
    options.is_unlisted(&options.name)
        && responses.into_iter().filter(has_moved).count() > (options.peers.len() - 1) / 2
}

/// The members that will still run shortly, as one node sees them.
#[derive(Clone, Copy, Debug)]
struct Census {
    members: usize,
    /// Members that respond, can write and are not shutting down.
    up: usize,
    /// Unlisted members that are not up.
    removable: usize,
}

impl Census {
    fn take(node: &NodeInner, running: &RunningGroups) -> Self {
        let spec = running.membership.spec();
        let is_up = |one: &&Incarnation| {
            let peer = node.peers.member(&one.member);
            match peer.report() {
                _ if one.id == running.id => !node.is_draining(),
                Some(report) => {
                    report.id == one.id && !report.is_draining && report.disk_fault.is_empty()
                }
                None => !peer.is_silent(),
            }
        };
        let (up, absent): (Vec<_>, Vec<_>) = spec.members().iter().partition(is_up);
        let removable = absent.iter().filter(|one| node.options.is_unlisted(&one.member.name));
        Self { members: spec.members().len(), up: up.len(), removable: removable.count() }
    }

    /// The further failures that a cluster of this size survives; `None` without a majority.
    const fn failures_tolerated(self, members: usize) -> Option<usize> {
        self.up.checked_sub(members / 2 + 1)
    }

    /// Whether the next failure would stop the cluster, and fewer members would help.
    fn should_shrink(self) -> bool {
        let now = self.failures_tolerated(self.members);
        now < Some(1) && self.failures_tolerated(self.members - self.removable) > now
    }

    /// Whether only fewer members keep a majority.
    fn must_shrink(self) -> bool {
        self.should_shrink() && self.failures_tolerated(self.members).is_none()
    }
}

/// Removes failed unlisted members, while this node leads group 0.
pub(super) async fn remove_absent_loop(node: &NodeInner) {
    let Some(AutoJoin { remove_after, .. }) = node.options.auto_join else { return };
    cancel_own_removal(node).await;
    // Followers count too, so that a new leader does not start over.
    let mut failed_since = BTreeMap::<NodeId, Instant>::new();
    while let Some(running) = node.running() {
        let (spec, mut failed) = (running.membership.spec(), failed_members(node, &running));
        failed.retain(|_, name| node.options.is_unlisted(name) && !spec.is_leaving(name));
        failed_since.retain(|id, _| failed.contains_key(id));
        let limit = match spec.layout().is_none() && Census::take(node, &running).should_shrink() {
            true => node.peers.timing().timeout(SILENCE_MIN).min(remove_after),
            false => remove_after,
        };
        let is_leader = running.meta.is_leader().is_some();
        for (id, name) in failed {
            let silence = failed_since.entry(id).or_insert_with(Instant::now).elapsed();
            if is_leader
                && silence >= limit
                && submit_change(node, ClusterChange::Remove(name.clone())).await.is_ok()
            {
                log!(
                    events::MEMBER_REMOVED,
                    name,
                    silent_seconds = silence.as_secs(),
                    "removed a member that is absent or cannot write; it rejoins when it starts again"
                );
            }
        }
        drop(running);
        node.peers.timing().sleep(PING_INTERVAL).await;
    }
}

/// Keeps an unlisted member that starts again before its replicas have moved.
async fn cancel_own_removal(node: &NodeInner) {
    let name = &node.options.name;
    // Only then does it know the latest layout.
    drop(node.phase.subscribe().wait_for(|phase| *phase == Phase::Member).await);
    let is_leaving = || node.running().is_some_and(|it| it.membership.spec().is_leaving(name));
    while node.options.is_unlisted(name)
        && is_leaving()
        && !node.is_draining()
        && !node.is_removed()
    {
        drop(submit_change(node, ClusterChange::Invite(name.clone())).await);
        sleep(PING_INTERVAL).await;
    }
}

/// Prepares this node's stop, once it has answered its last call. An unlisted member leaves if the
/// cluster is safer without it. A listed one waits for that, if the majority depends on it.
pub(super) async fn leave(node: &NodeInner) {
    let Some(running) = node.running().filter(|_| node.options.auto_join.is_some()) else { return };
    let limit = node.peers.timing().timeout(LEAVE_TIMEOUT);
    let has_layout = running.membership.spec().layout().is_some();
    let has_left = match (has_layout, node.options.is_unlisted(&node.options.name)) {
        (true, true) => {
            log!(events::HANDING_OVER, "waiting for this member's replicas to move to others");
            hand_over(node, &running, limit).await
        }
        (true, false) => true,
        (false, true) => timeout(limit, remove_self(node, &running)).await.is_ok(),
        (false, false) => timeout(limit, wait_for_shrink(node, &running)).await.is_ok(),
    };
    if !has_left && has_layout {
        log!(
            events::CLUSTER_NOT_SHRUNK,
            "the move of this member's replicas makes no progress; their groups have one replica \
             less until it is replaced or starts again"
        );
    } else if !has_left {
        log!(
            events::CLUSTER_NOT_SHRUNK,
            "timed out waiting for the removal of stopping members; the cluster may lack a quorum \
             until they start again"
        );
    }
}

/// Waits until the others have this node's replicas, or all have stopped. False if no move has made
/// progress for `patience`.
async fn hand_over(node: &NodeInner, running: &RunningGroups, patience: Duration) -> bool {
    let (name, mut moved_at) = (&node.options.name, Instant::now());
    let mut fewest = usize::MAX;
    while !node.is_removed() && Census::take(node, running).up > 0 {
        let spec = running.membership.spec();
        if !spec.is_leaving(name) {
            drop(submit_change(node, ClusterChange::Remove(name.clone())).await);
        }
        let held = (1..=spec.groups()).filter(|group| spec.is_holder(name, *group)).count();
        if held < fewest || stalls::is_copying(running) {
            fewest = fewest.min(held);
            moved_at = Instant::now();
        } else if moved_at.elapsed() > patience {
            return false;
        }
        sleep(LEAVE_INTERVAL).await;
    }
    true
}

async fn remove_self(node: &NodeInner, running: &RunningGroups) {
    let (name, mut has_left) = (&node.options.name, node.is_removed());
    while !has_left {
        if !Census::take(node, running).should_shrink() {
            return;
        }
        // The others forward no batches to a leader that is no member.
        transfer_all(running).await;
        let result = submit_change(node, ClusterChange::Remove(name.clone())).await;
        sleep(LEAVE_INTERVAL).await;
        has_left = result.is_ok() || node.is_removed();
    }
    // A group may need this vote for its own change, whose end the leader does not send here.
    while running.replicas().any(|group| group.has_voter(running.id) && group.has_leader()) {
        sleep(LEAVE_INTERVAL).await;
    }
}

async fn wait_for_shrink(node: &NodeInner, running: &RunningGroups) {
    loop {
        let census = Census::take(node, running);
        let is_changing = census.failures_tolerated(census.members).is_some()
            && running.replicas().any(|group| group.voter_count() > census.members);
        if node.is_removed() || !census.must_shrink() && !is_changing {
            return;
        }
        sleep(LEAVE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::Census;

    #[test]
    fn cluster_shrinks_only_where_that_helps() {
        for (case, members, up, removable, expected) in [
            ("one of five restarts", 5, 4, 1, (false, false)),
            ("five become three", 5, 3, 2, (true, false)),
            ("four become three", 4, 3, 1, (true, false)),
            ("five become three while one restarts", 5, 2, 2, (true, true)),
            ("a listed and an unlisted member are down", 5, 3, 1, (false, false)),
            ("two listed members are down", 5, 3, 0, (false, false)),
            ("all stop", 5, 0, 2, (false, false)),
        ] {
            let census = Census { members, up, removable };
            assert_eq!((census.should_shrink(), census.must_shrink()), expected, "{case}");
        }
    }
}
