//! Client side of the hello, bootstrap, join and change RPCs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tollgate_core::time::{LogTime, Now, Wall};
use tollgate_proto::peer as message;
use tonic::Code;

use super::{InheritedPosition, LocalNode, ObservedTime, PeerInfo};
use crate::codec;
use crate::group::GroupId;
use crate::meta::{
    ClusterId, ClusterSpec, GROUPS_MAX, Incarnation, LEVEL_FLOOR, LEVEL_MIN, MEMBERS_MAX,
    NAME_BYTES_MAX, is_valid_name,
};
use crate::network::{Contacts, PeerPool, Refusal};
use crate::progress::LeaderCommit;
use crate::types::{LogId, Member};

/// Longest wait for an answer, on a fast network.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum length of a failure reason: an address and a sentence.
const REASON_CHARS_MAX: usize = 600;

/// Outcome of sending the bootstrap request to all peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapOutcome {
    /// All peers accepted.
    Accepted,
    /// A peer failed or did not respond; a retry may help.
    Unreachable(String),
    /// A peer has newer state, so another node must bootstrap.
    Outdated,
    /// A peer refused.
    Refused { name: String, reason: String },
}

/// Why a node did not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HelloError {
    refusal: Refusal,
    /// Human-readable reason.
    reason: String,
}

/// Sends a hello to every listed node, including this one. Nodes that do not respond are omitted,
/// and the reason is recorded for operators.
pub(crate) async fn hello_all(peers: &PeerPool, local: &LocalNode) -> BTreeMap<String, PeerInfo> {
    let call = async |(name, address): (&String, &String)| {
        (name.clone(), hello_one(peers, local, name.as_str(), address.as_str(), None).await)
    };
    let (mut responses, mut contacts) = (BTreeMap::new(), Contacts::default());
    for (name, result) in join_all(local.peers.iter().map(call)).await {
        match result.and_then(reject_removed).and_then(reject_outdated) {
            Ok(response) => {
                contacts.incarnations.insert(response.id);
                contacts
                    .missed
                    .insert(name.clone(), response.unreachable.keys().cloned().collect());
                peers.refusals.note_reachable(&name);
                let one_way = response.unreachable.get(&local.name);
                if peers.note_one_way(&name, one_way.is_some()) {
                    contacts.one_way.extend(one_way.map(|reason| (name.clone(), reason.clone())));
                }
                responses.insert(name, response);
            }
            Err(HelloError { refusal, reason }) => {
                peers.refusals.note_unreachable(&name, refusal, &reason);
                contacts.unreachable.insert(name, reason);
            }
        }
    }
    *peers.contacts.lock() = contacts;
    responses
}

/// Treats a removed node as unreachable, so that no node joins, bootstraps or resumes with it.
fn reject_removed(response: PeerInfo) -> Result<PeerInfo, HelloError> {
    if !response.is_removed() {
        return Ok(response);
    }
    let reason = "the member was removed from the cluster and has not been restarted since";
    Err(HelloError { refusal: Refusal::NoResponse, reason: reason.to_owned() })
}

/// Treats a node below the floor as unreachable, so that it counts for no majority.
fn reject_outdated(response: PeerInfo) -> Result<PeerInfo, HelloError> {
    if response.level >= LEVEL_FLOOR {
        return Ok(response);
    }
    Err(HelloError { refusal: Refusal::TooOld, reason: too_old(response.level) })
}

/// Why a member that agrees at most to `level` is refused, and what to do.
pub(crate) fn too_old(level: u32) -> String {
    format!(
        "it supports at most feature level {level}, but this version needs {LEVEL_FLOOR}; upgrade \
         that member, and remove its `cluster.max_feature_level`"
    )
}

/// Sends a hello to the node expected to be `name`. `rival` is an incarnation that wants to replace
/// it.
pub(crate) async fn hello_one(
    peers: &PeerPool,
    local: &LocalNode,
    name: &str,
    address: &str,
    rival: Option<&Incarnation>,
) -> Result<PeerInfo, HelloError> {
    let request = message::HelloRequest {
        name: local.name.clone(),
        id: local.id,
        expected_name: name.to_owned(),
        names: local.peers.keys().cloned().collect(),
        rival: rival.map(Incarnation::to_message),
        stored_origin: origin_message(local),
    };
    let peer = peers.named(name, address).connections();
    let mut client = peer.control.clone();
    let unreachable = || peer.dial_error().unwrap_or_else(|| format!("no response from {address}"));
    let (refusal, reason) = match tokio::time::timeout(rpc_timeout(peers), client.hello(request))
        .await
    {
        Ok(Ok(response)) => match parse_hello(response.into_inner()) {
            Some(response) => {
                if response.name == name {
                    let peer = peers.named(name, address);
                    peer.record_wall(response.wall);
                    peer.record_level(response.level);
                }
                return Ok(response);
            }
            None => (
                Refusal::NoResponse,
                format!("invalid response from {address}: expected a Tollgate cluster member"),
            ),
        },
        Ok(Err(status)) if status.code() == Code::Unauthenticated || peer.has_wrong_secret() => {
            let reason = format!(
                "the node at {address} has a different `cluster.secret`; set the same secret \
                     on all members"
            );
            (Refusal::OwnSecretRejected, reason)
        }
        Ok(Err(_)) | Err(_) => (Refusal::NoResponse, unreachable()),
    };
    Err(HelloError { refusal, reason: reason.chars().take(REASON_CHARS_MAX).collect() })
}

fn origin_message(local: &LocalNode) -> Bytes {
    local.stored_origin.map_or_else(Bytes::new, |origin| origin.to_bytes().to_vec().into())
}

fn rpc_timeout(peers: &PeerPool) -> Duration {
    peers.timing().timeout(RPC_TIMEOUT)
}

fn parse_hello(response: message::HelloResponse) -> Option<PeerInfo> {
    let is_bounded = response.names.len() <= MEMBERS_MAX
        && response.members.len() <= MEMBERS_MAX
        && response.unreachable.len() <= MEMBERS_MAX
        && response.times.len() <= GROUPS_MAX as usize
        && response.observed_logs.len().max(response.own_logs.len()) <= 1 + GROUPS_MAX as usize
        && response.names.iter().chain([&response.name]).all(|name| name.len() <= NAME_BYTES_MAX);
    let cluster = match &response.cluster {
        none if none.is_empty() => None,
        some => Some(ClusterId::from_bytes(some)?),
    };
    let stored = match response.stored {
        Some(stored) => Some(super::StoredLogs::from_message(stored)?),
        None => None,
    };
    is_bounded.then(|| PeerInfo {
        name: response.name,
        id: response.id,
        names: response.names.into_iter().collect(),
        cluster,
        members: response.members.into_iter().collect(),
        ever_initialised: response.ever_initialised,
        revision: response.revision,
        level: response.level.max(LEVEL_MIN),
        wall: Wall::from_nanos(response.wall),
        times: response.times.into_iter().map(parse_group_time).collect(),
        inherited: response.inherited.and_then(InheritedPosition::from_message),
        observed_logs: response.observed_logs.into_iter().filter_map(parse_log_position).collect(),
        own_logs: response.own_logs.into_iter().filter_map(parse_log_position).collect(),
        leader_commit: response.leader_commit.and_then(parse_leader_commit),
        unreachable: response.unreachable.into_iter().filter_map(parse_unreachable).collect(),
        is_leaderless: response.is_leaderless,
        stored,
    })
}

fn parse_unreachable(
    message::Unreachable { name, reason }: message::Unreachable,
) -> Option<(String, String)> {
    let is_bounded = is_valid_name(&name) && reason.chars().count() <= REASON_CHARS_MAX;
    is_bounded.then_some((name, reason))
}

fn parse_log_position(log: message::LogPosition) -> Option<(GroupId, LogId)> {
    Some((log.group, codec::read_log_id(log.last?)))
}

fn parse_leader_commit(commit: message::LeaderCommit) -> Option<LeaderCommit> {
    let committed = codec::read_log_id(commit.committed?);
    Some(LeaderCommit { committed, elapsed: Duration::from_nanos(commit.elapsed) })
}

fn parse_group_time(time: message::GroupTime) -> (GroupId, ObservedTime) {
    let at = Now { log: LogTime::from_nanos(time.log), epoch: Wall::from_nanos(time.epoch) };
    (time.group, ObservedTime { at, elapsed: Duration::from_nanos(time.elapsed) })
}

/// Invites all peers into a new cluster whose group 0 starts from this node's state.
pub(crate) async fn request_bootstrap(
    peers: &PeerPool,
    local: &LocalNode,
    spec: &ClusterSpec,
    after: Option<InheritedPosition>,
) -> BootstrapOutcome {
    let others = local.peers.iter().filter(|(name, _)| **name != local.name);
    let call = |(name, address): (&String, &String)| {
        let (spec, inherited) = (Some(spec.to_message()), after.map(InheritedPosition::to_message));
        let request = message::BootstrapRequest { from: local.id, spec, inherited };
        let (name, mut client) = (name.clone(), peers.named(name, address).control());
        async move {
            let result = tokio::time::timeout(rpc_timeout(peers), client.found(request)).await;
            match result {
                Ok(Ok(response)) => match response.into_inner() {
                    message::BootstrapResponse { is_outdated: true, .. } => {
                        BootstrapOutcome::Outdated
                    }
                    accepted if accepted.refused.is_empty() => BootstrapOutcome::Accepted,
                    message::BootstrapResponse { refused: reason, .. } => {
                        BootstrapOutcome::Refused { name, reason }
                    }
                },
                Ok(Err(_)) | Err(_) => BootstrapOutcome::Unreachable(name),
            }
        }
    };
    let responses = join_all(others.map(call)).await;
    let is_refused =
        |response: &BootstrapOutcome| matches!(response, BootstrapOutcome::Refused { .. });
    let worst = responses.iter().find(|response| is_refused(response));
    let worst = worst
        .or_else(|| responses.iter().find(|response| **response != BootstrapOutcome::Accepted));
    worst.cloned().unwrap_or(BootstrapOutcome::Accepted)
}

/// Sends a change to all peers. Returns the leader's refusal reason (empty if accepted), or `None`
/// if no leader responds.
pub(crate) async fn request_change(
    peers: &PeerPool,
    local: &LocalNode,
    request: &message::ChangeRequest,
) -> Option<String> {
    let others = local.peers.iter().filter(|(name, _)| **name != local.name);
    let call = |(name, address): (&String, &String)| {
        let (mut client, request) = (peers.named(name, address).control(), request.clone());
        async move {
            let result = tokio::time::timeout(rpc_timeout(peers), client.change(request)).await;
            Some(result.ok()?.ok()?.into_inner().refused)
        }
    };
    join_all(others.map(call)).await.into_iter().flatten().next()
}

/// Outcome of a request to join a running cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoinOutcome {
    /// This incarnation was admitted.
    Admitted(ClusterSpec),
    /// No responding node leads group 0; a retry may help.
    NoLeader,
    /// The leader refused.
    Refused(String),
}

/// Sends a request to join `cluster` to all peers; group 0's leader responds.
pub(crate) async fn request_join(
    peers: &PeerPool,
    local: &LocalNode,
    cluster: ClusterId,
    level: u32,
) -> JoinOutcome {
    let Some(address) = local.peers.get(&local.name).cloned() else { return JoinOutcome::NoLeader };
    let start = Incarnation { id: local.id, member: Member { name: local.name.clone(), address } };
    let others = local.peers.iter().filter(|(name, _)| **name != local.name);
    let call = |(name, address): (&String, &String)| {
        let request = message::JoinRequest {
            cluster: cluster.to_bytes().to_vec().into(),
            member: Some(start.to_message()),
            level,
            stored_origin: origin_message(local),
        };
        let mut client = peers.named(name, address).control();
        async move {
            let result = tokio::time::timeout(rpc_timeout(peers), client.join(request)).await;
            let message::JoinResponse { spec, refused } = result.ok()?.ok()?.into_inner();
            Some(match spec.map(ClusterSpec::from_message) {
                Some(Ok(spec)) => JoinOutcome::Admitted(spec),
                Some(Err(error)) => JoinOutcome::Refused(error.to_string()),
                None => JoinOutcome::Refused(refused),
            })
        }
    };
    let responses: Vec<_> = join_all(others.map(call)).await.into_iter().flatten().collect();
    let is_admitted = |response: &&JoinOutcome| matches!(response, JoinOutcome::Admitted(_));
    let best = responses.iter().find(is_admitted).or(responses.first());
    best.cloned().unwrap_or(JoinOutcome::NoLeader)
}

/// Passes a request to join on to `leader`.
pub(crate) async fn relay_join(
    peers: &PeerPool,
    leader: &Member,
    request: message::JoinRequest,
) -> Option<message::JoinResponse> {
    let mut client = peers.member(leader).control();
    let result = tokio::time::timeout(rpc_timeout(peers), client.join(request)).await;
    Some(result.ok()?.ok()?.into_inner())
}
