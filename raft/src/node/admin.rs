//! Operator changes to a cluster's membership and leaders.
//!
//! The leader of the affected group makes the change; any other node forwards the request to its
//! peers.

use std::sync::Arc;
use std::time::Duration;

use tollgate_proto::peer as message;
use tollgate_proto::peer::change_request::Kind;
use tonic::Status;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::bootstrap;
use crate::events::{self, log};
use crate::group::{Group, GroupId, GroupSlot};
use crate::meta::{
    ClusterId, ClusterSpec, Incarnation, META_GROUP, MetaState, NAME_BYTES_MAX, is_valid_name,
};
use crate::network::{NetworkFactory, misrouted};
use crate::types::NodeId;

/// The leader's response to a change from a non-member. The sender compares this text, so it
/// is part of the protocol.
pub(super) const SENDER_REMOVED: &str =
    "the calling node's incarnation is not in the cluster: it was removed or replaced";

/// Longest wait for a new leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a change is retried while no leader answers. An election takes well under a second.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval between attempts at a change.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Longest wait for this node to apply what an unanswered attempt may have committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval for polling the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A change to the cluster that an operator requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterChange {
    /// A node of this name may join, as one more member; or a leaving member stays.
    Invite(String),
    /// The member of this name belongs to the cluster no more, or is no longer invited. With a
    /// layout, it leaves once its replicas have moved.
    Remove(String),
    /// A member is to lead a group.
    Lead {
        /// The group; group 0 holds the membership.
        group: GroupId,
        /// The member's name.
        name: String,
    },
}

/// Why nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The change is invalid or unsafe.
    #[error("{0}")]
    Refused(String),
    /// No leader was reached, or the outcome is unknown.
    #[error(
        "no cluster leader responded, so the change may or may not have been applied; check \
             `tollgate cluster status`"
    )]
    NoResponse,
}

impl ClusterChange {
    /// Validates the change against this node's view of the cluster.
    ///
    /// # Errors
    ///
    /// Why not.
    pub fn validate(&self, spec: &ClusterSpec) -> Result<(), String> {
        let unknown = |name: &str| {
            let names: Vec<_> = spec.members().iter().map(|one| one.member.name.as_str()).collect();
            format!("unknown member `{name}`; known members: {}", names.join(", "))
        };
        match self {
            Self::Invite(name) | Self::Remove(name) if spec.is_leaving(name) => Ok(()),
            Self::Invite(name) if spec.by_name(name).is_some() => {
                Err(format!("`{name}` is already a member of the cluster"))
            }
            Self::Invite(name) if spec.invited().contains(name) => {
                Err(format!("member `{name}` was already added; start that node so that it joins"))
            }
            Self::Invite(name) if !is_valid_name(name) => Err(format!(
                "invalid member name `{}`: expected 1 to {NAME_BYTES_MAX} letters, digits, `-`, \
                 `_` or `.`",
                name.escape_debug().take(2 * NAME_BYTES_MAX).collect::<String>()
            )),
            Self::Invite(name) if spec.with_invitation(name).is_none() => Err(format!(
                "cannot add member `{name}`: the cluster has room for {} members",
                spec.members_max()
            )),
            Self::Remove(name)
                if spec.by_name(name).is_none() && !spec.invited().contains(name) =>
            {
                Err(unknown(name))
            }
            Self::Remove(name)
                if spec.names().iter().all(|it| it == name || spec.is_leaving(it)) =>
            {
                Err(format!("cannot remove `{name}`: it is the last member of the cluster"))
            }
            Self::Lead { group, .. } if *group > spec.groups() => {
                Err(format!("unknown Raft group {group}: expected 0 to {}", spec.groups()))
            }
            Self::Lead { name, .. } if spec.by_name(name).is_none() => Err(unknown(name)),
            Self::Lead { group, name } if !spec.is_holder(name, *group) => {
                Err(format!("member `{name}` has no replica of Raft group {group}"))
            }
            Self::Invite(_) | Self::Remove(_) | Self::Lead { .. } => Ok(()),
        }
    }

    /// The group whose leader makes the change.
    fn group(&self) -> GroupId {
        match self {
            Self::Invite(_) | Self::Remove(_) => META_GROUP,
            Self::Lead { group, .. } => *group,
        }
    }

    pub(super) fn to_message(&self, cluster: ClusterId, from: NodeId) -> message::ChangeRequest {
        let kind = match self.clone() {
            Self::Invite(name) => Kind::Invite(name),
            Self::Remove(name) => Kind::Remove(name),
            Self::Lead { group, name } => {
                Kind::TransferLeader(message::TransferLeader { group, name })
            }
        };
        let cluster = cluster.to_bytes().to_vec().into();
        message::ChangeRequest { cluster, from, kind: Some(kind) }
    }

    fn from_message(kind: Kind) -> Self {
        match kind {
            Kind::Invite(name) => Self::Invite(name),
            Kind::Remove(name) => Self::Remove(name),
            Kind::TransferLeader(message::TransferLeader { group, name }) => {
                Self::Lead { group, name }
            }
        }
    }
}

/// Makes a change locally, or forwards it to the leader. Retries during an election, which is safe
/// because every change is idempotent.
pub(super) async fn submit_change(
    node: &NodeInner,
    change: ClusterChange,
) -> Result<(), ChangeError> {
    if node.is_removed() {
        return Err(ChangeError::Refused(node.removal_message()));
    }
    let running = node.running().ok_or(ChangeError::NoResponse)?;
    let deadline = node.clock.monotonic().plus(node.peers.timing().timeout(RETRY_TIMEOUT));
    let mut result = attempt_change(node, &running, &change).await;
    if matches!(&result, Err(ChangeError::Refused(reason)) if reason == SENDER_REMOVED) {
        return Err(ChangeError::Refused(node.removal_message()));
    }
    if result != Err(ChangeError::NoResponse) {
        return result;
    }
    while result == Err(ChangeError::NoResponse) && node.clock.monotonic() < deadline {
        tokio::time::sleep(RETRY_INTERVAL).await;
        result = attempt_change(node, &running, &change).await;
    }
    match result {
        // If only a response was lost, the retry is refused because the change is already made.
        Err(ChangeError::Refused(_)) if wait_change_applied(&running, &change).await => Ok(()),
        // The unanswered attempt may have removed this node, which then gets no more entries.
        Err(ChangeError::Refused(reason)) if reason == SENDER_REMOVED => {
            Err(ChangeError::NoResponse)
        }
        result => result,
    }
}

async fn attempt_change(
    node: &NodeInner,
    running: &RunningGroups,
    change: &ClusterChange,
) -> Result<(), ChangeError> {
    if let Ok(result) = apply(node, running, change).await {
        return result.map_err(ChangeError::Refused);
    }
    let request = change.to_message(running.cluster, running.id);
    match bootstrap::request_change(&node.peers, &node.local_with_members(), &request).await {
        Some(refused) if refused.is_empty() => Ok(()),
        Some(refused) => Err(ChangeError::Refused(refused)),
        None => Err(ChangeError::NoResponse),
    }
}

/// Waits until this node has applied a change of members; false if that takes too long.
async fn wait_change_applied(running: &RunningGroups, change: &ClusterChange) -> bool {
    let (name, should_be_known) = match change {
        ClusterChange::Invite(name) => (name, true),
        ClusterChange::Remove(name) => (name, false),
        // A transfer to the current leader succeeds, so its refusal has another cause.
        ClusterChange::Lead { .. } => return false,
    };
    let is_known = || {
        let spec = running.membership.spec();
        spec.by_name(name).is_some() && !spec.is_leaving(name) || spec.invited().contains(name)
    };
    let applied = async {
        while is_known() != should_be_known {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::time::timeout(APPLY_TIMEOUT, applied).await.is_ok()
}

/// Handles a change forwarded by another node.
///
/// # Errors
///
/// If this node does not lead the affected group: another one may answer.
pub(super) async fn handle_change(
    node: &NodeInner,
    request: message::ChangeRequest,
) -> Result<message::ChangeResponse, Status> {
    let running =
        node.running().ok_or_else(|| misrouted("the receiving node has not joined a cluster"))?;
    if ClusterId::from_bytes(&request.cluster) != Some(running.cluster) {
        return Err(misrouted("the receiving node belongs to a different cluster"));
    }
    let kind = request
        .kind
        .ok_or_else(|| Status::invalid_argument("the change request has no field `kind`"))?;
    let change = ClusterChange::from_message(kind);
    if !running.is_listed(request.from) {
        // Only the leader is sure to know all members.
        require_leader(&running, &change)?;
        node.peers.refusals.count_non_member(request.from);
        return Ok(message::ChangeResponse { refused: SENDER_REMOVED.to_owned() });
    }
    let result = apply(node, &running, &change).await?;
    Ok(message::ChangeResponse { refused: result.err().unwrap_or_default() })
}

/// The group that a change affects, and the term in which this node leads it.
fn require_leader(
    running: &RunningGroups,
    change: &ClusterChange,
) -> Result<(Arc<Group>, u64), Status> {
    let led = running.group(change.group()).and_then(|group| Some((group.is_leader()?, group)));
    led.map(|(term, group)| (group, term))
        .ok_or_else(|| misrouted("the receiving node is not the leader of the Raft group"))
}

async fn apply(
    node: &NodeInner,
    running: &RunningGroups,
    change: &ClusterChange,
) -> Result<Result<(), String>, Status> {
    let spec = running.membership.spec();
    if let Err(refused) = change.validate(&spec) {
        return Ok(Err(refused));
    }
    let (group, term) = require_leader(running, change)?;
    let (name, is_removal) = match change {
        ClusterChange::Invite(name) => (name, false),
        ClusterChange::Remove(name) => (name, true),
        ClusterChange::Lead { name, .. } => {
            return Ok(transfer_leader(&group, &running.factory, &spec, name).await);
        }
    };
    if is_removal && let Err(refused) = check_quorum(running, &spec, name) {
        return Ok(Err(refused));
    }
    let propose = async |entry| {
        group.propose(term, entry).await.map_err(|error| Status::unavailable(error.to_string()))
    };
    match spec.layout().filter(|_| spec.by_name(name).is_some()) {
        None if is_removal => drop(propose(MetaState::remove_entry(name)).await?),
        None => drop(propose(MetaState::invite_entry(name)).await?),
        Some(layout) => {
            let (_guard, mut layout) = (node.membership_lock.lock().await, layout.clone());
            layout.leaving.retain(|other| other != name);
            layout.leaving.extend(is_removal.then(|| name.clone()));
            propose(MetaState::reconfigure_entry(&spec, Some(&layout), spec.bounds())).await?;
            let after = running.membership.spec();
            if after.by_name(name).is_some() && after.is_leaving(name) != is_removal {
                return Err(Status::unavailable("the layout has changed meanwhile"));
            }
        }
    }
    log!(events::MEMBERS_CHANGED, change = ?change, "changed the cluster membership");
    Ok(Ok(()))
}

/// Requires a live majority without the member: a lost quorum could not be restored.
fn check_quorum(running: &RunningGroups, spec: &ClusterSpec, name: &str) -> Result<(), String> {
    let Some(target) = spec.by_name(name) else { return Ok(()) };
    let holds = |slot: &&Arc<GroupSlot>| {
        spec.placement(slot.id()).is_some_and(|it| it.holders.contains(name))
    };
    if let Some(stopped) = running.slots.iter().filter(holds).find(|slot| !slot.has_leader()) {
        return Err(format!(
            "cannot remove member `{name}`: Raft group {} has no leader, so its replica cannot \
             move; check `tollgate cluster status`",
            stopped.id()
        ));
    }
    // A group that has a placement keeps the member until its successor votes.
    for group in running.replicas().filter(|group| spec.placement(group.id()).is_none()) {
        // Only a group's leader sees its progress; this node leads at least group 0.
        let Some(progress) = group.leader_view() else { continue };
        let votes = |one: &&Incarnation| {
            one.id != target.id && running.leader_choice.votes(spec, group.id(), &one.member.name)
        };
        let is_up = |one: &&Incarnation| {
            let can_write = !running.factory.peers.member(&one.member).has_disk_fault();
            one.id == running.id || can_write && progress.caught_up.contains(&one.id)
        };
        let remaining = || spec.members().iter().filter(votes);
        let (others, up) = (remaining().count(), remaining().filter(is_up).count());
        if up <= others / 2 {
            return Err(format!(
                "cannot remove member `{name}`: the cluster would lose quorum, with {up} of \
                 {others} remaining members up"
            ));
        }
    }
    Ok(())
}

async fn transfer_leader(
    group: &Group,
    factory: &NetworkFactory,
    spec: &ClusterSpec,
    name: &str,
) -> Result<(), String> {
    let Some(target) = spec.by_name(name) else {
        return Err(format!("unknown member `{name}`"));
    };
    if target.id == *group.raft().node_id() {
        return Ok(());
    }
    let is_ready = || {
        group.leader_view().is_some_and(|it| {
            it.caught_up.contains(&target.id) && it.voters.contains_key(&target.id)
        })
    };
    let transfer = async {
        // Retry: a busy member may briefly lag, or need longer than proposals are paused.
        while group.leader().map(|(leader, _)| leader) != Some(target.id) {
            if !is_ready() || group.transfer_to(target.id, factory).await.is_err() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    };
    let transfer = tokio::time::timeout(group.timing.timeout(TRANSFER_TIMEOUT), transfer).await;
    transfer.map_err(|_| match is_ready() {
        true => format!("timed out transferring leadership to member `{name}`"),
        false => {
            format!(
                "cannot transfer leadership: member `{name}` is unreachable or still catching \
                     up"
            )
        }
    })
}

#[cfg(test)]
#[path = "admin_tests.rs"]
mod tests;
