//! Admission of a member's new incarnation by the leader of group 0.
//!
//! It only records the incarnation; `reconcile.rs` makes it a voter in every group.

use std::sync::Arc;
use std::time::Duration;

use tollgate_proto::peer as message;
use tonic::Status;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::{Phase, auto_join};
use crate::bootstrap;
use crate::events::{self, log};
use crate::group::ProposeError;
use crate::meta::{
    ClusterId, ClusterSpec, Incarnation, LEVEL_FLOOR, LEVEL_MIN, MetaState, NO_INCARNATION,
};
use crate::network::misrouted;
use crate::types::{Member, NodeId};

/// Timeout for probing the incarnation that would be replaced.
const ALIVE_TIMEOUT: Duration = Duration::from_millis(500);

/// An incarnation that became a member without operator action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    /// The member's name.
    pub name: String,
    /// The admitted node's address.
    pub address: String,
    /// The incarnation's id.
    pub id: NodeId,
    /// The incarnation that the node replaced; `None` if it was invited.
    pub replaces: Option<NodeId>,
    /// Whether its entry is known to be committed; else it may be.
    pub is_committed: bool,
}

/// Called for every incarnation that this node admits.
pub(super) type OnAdmitted = Arc<dyn Fn(&Admission) + Send + Sync>;

/// Reports an admission when dropped, so also if its caller has gone meanwhile.
struct AdmissionReporter {
    on_admitted: Option<OnAdmitted>,
    admission: Admission,
}

impl AdmissionReporter {
    fn new(node: &NodeInner, joiner: &Incarnation, previous: NodeId) -> Self {
        let Member { name, address } = joiner.member.clone();
        let replaces = (previous != NO_INCARNATION).then_some(previous);
        let admission = Admission { name, address, id: joiner.id, replaces, is_committed: false };
        Self { on_admitted: node.on_admitted.get().cloned(), admission }
    }
}

impl Drop for AdmissionReporter {
    fn drop(&mut self) {
        if let Some(callback) = &self.on_admitted {
            callback(&self.admission);
        }
    }
}

/// Handles a join request.
///
/// # Errors
///
/// If this node does not lead group 0, or does not any more: another one may answer.
pub(super) async fn admit(
    node: &NodeInner,
    request: message::JoinRequest,
) -> Result<message::JoinResponse, Status> {
    let running =
        node.running().ok_or_else(|| misrouted("the receiving node has not joined a cluster"))?;
    if ClusterId::from_bytes(&request.cluster) != Some(running.cluster) {
        return Err(misrouted("the receiving node belongs to a different cluster"));
    }
    if let Some(refused) = node.join_conflict(&running, &request)? {
        node.conflicts.report_refusal(refused.clone(), node.clock.monotonic());
        return Ok(message::JoinResponse { spec: None, refused });
    }
    if let Some(leader) = unlisted_leader(node, &running) {
        let response = bootstrap::relay_join(&node.peers, &leader, request).await;
        return response.ok_or_else(|| Status::unavailable("no response from the cluster leader"));
    }
    let member = request
        .member
        .ok_or_else(|| Status::invalid_argument("the join request has no field `member`"))?;
    let level = running.membership.spec().level().max(LEVEL_FLOOR);
    let supported = request.level.max(LEVEL_MIN);
    if level > supported {
        let refused = format!(
            "the cluster requires feature level {level}, but this node supports at most \
                     {supported}; upgrade this node, or raise `cluster.max_feature_level`"
        );
        return Ok(message::JoinResponse { spec: None, refused });
    }
    let response = match assign_slot(node, &running, &Incarnation::from_message(member)).await? {
        Ok(spec) => message::JoinResponse { spec: Some(spec.to_message()), refused: String::new() },
        Err(refused) => message::JoinResponse { spec: None, refused },
    };
    Ok(response)
}

/// Group 0's leader, if a joining node cannot know it. Only listed nodes relay, so none loops.
fn unlisted_leader(node: &NodeInner, running: &RunningGroups) -> Option<Member> {
    let (leader, _) = running.meta.leader()?;
    let (leader, options) = (running.membership.spec().member(leader)?.clone(), &node.options);
    (options.is_unlisted(&leader.name) && !options.is_unlisted(&options.name)).then_some(leader)
}

async fn assign_slot(
    node: &NodeInner,
    running: &RunningGroups,
    joiner: &Incarnation,
) -> Result<Result<Arc<ClusterSpec>, String>, Status> {
    let not_leader = || misrouted("the receiving node is not the cluster leader");
    let meta = &running.meta;
    // A recovered group 0 lists its voters before it has a leader, and needs them to elect one.
    if running.is_listed(joiner.id) && meta.has_voter(joiner.id) {
        return Ok(Ok(running.membership.spec()));
    }
    let term = meta.is_leader().ok_or_else(not_leader)?;
    // Relays repeat a request, and each decision must see the previous one's result.
    let _guard = node.membership_lock.lock().await;
    let name = &joiner.member.name;
    let spec = running.membership.spec();
    let previous = match spec.by_name(name) {
        Some(previous) if previous.id == joiner.id => return Ok(Ok(spec)),
        Some(previous) => {
            let address = &previous.member.address;
            if is_alive(node, previous, joiner).await {
                return Ok(Err(format!(
                    "member `{name}` is already running at {address}; stop one of the two \
                     processes, or give this node a different name"
                )));
            }
            previous.id
        }
        None if node.options.auto_join.is_some() => {
            // An invitation before the bootstrap entry would be ignored.
            if *node.phase.borrow() != Phase::Member {
                return Err(not_leader());
            }
            if let Err(refused) = auto_join::check_room(&node.options, &spec, name) {
                if expects_room(node, running, &spec) {
                    return Err(Status::unavailable(refused));
                }
                return Ok(Err(refused));
            }
            let invited = meta.propose(term, MetaState::invite_entry(name)).await;
            invited.map_err(|error| Status::unavailable(error.to_string()))?;
            NO_INCARNATION
        }
        None if spec.invited().contains(name) => NO_INCARNATION,
        None => {
            let cluster = running.cluster;
            return Ok(Err(format!(
                "`{name}` is not a member of cluster {cluster}; run `tollgate cluster add {name}` \
                 on a member first"
            )));
        }
    };
    let entry = MetaState::join_entry(joiner, previous);
    let mut report = AdmissionReporter::new(node, joiner, previous);
    let proposed = meta.propose(term, entry).await;
    if matches!(proposed, Err(ProposeError::NotLeader(_))) {
        report.on_admitted = None;
    }
    proposed.map_err(|error| Status::unavailable(error.to_string()))?;
    let spec = running.membership.spec();
    if spec.member(joiner.id).is_none() {
        report.on_admitted = None;
        return Ok(Err(format!(
            "another process joined the cluster as member `{name}` while this node was joining"
        )));
    }
    report.admission.is_committed = true;
    log!(
        events::MEMBER_REPLACED,
        name,
        id = joiner.id,
        instead_of = previous,
        "admitted a new or restarted member to the cluster"
    );
    Ok(Ok(spec))
}

/// A new cluster gets more room with its layout, and a restored one with its listed members.
fn expects_room(node: &NodeInner, running: &RunningGroups, spec: &ClusterSpec) -> bool {
    let awaits_layout = spec.layout().is_none() && node.settings.lock().replicas.is_some();
    awaits_layout || node.awaits_listed(running)
}

/// Whether this exact incarnation responds; the probe also names its rival. A partitioned one may
/// be replaced, and then loses its vote.
async fn is_alive(node: &NodeInner, previous: &Incarnation, rival: &Incarnation) -> bool {
    let (local, Member { name, address }) = (node.local(), &previous.member);
    let result =
        bootstrap::hello_one(&node.peers, &local, name.as_str(), address.as_str(), Some(rival));
    let result = tokio::time::timeout(node.peers.timing().timeout(ALIVE_TIMEOUT), result).await;
    matches!(result, Ok(Ok(response)) if response.id == previous.id)
}
