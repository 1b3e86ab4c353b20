//! Hands a peer's votes, transfers, snapshots and reads to their group, once the route is checked.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use openraft::alias::SnapshotOf;
use tollgate_core::replica::Selection;
use tollgate_proto::peer as message;
use tollgate_proto::peer::beat_request::Kind as RequestKind;
use tollgate_proto::peer::beat_response::Kind as ResponseKind;
use tollgate_proto::peer::snapshot_request::Part;
use tonic::{Status, Streaming};

use super::convert;
use super::handler::PeerHandler;
use crate::codec::MalformedError;
use crate::group::Group;
use crate::machine::StateView;
use crate::meta::{ClusterId, MetaState};
use crate::snapshot::{self, BlockingExecutor, GroupRef, SnapshotData, SnapshotReceiver};
use crate::snapshot_progress::SNAPSHOT_STALL_TIMEOUT;
use crate::types::{NodeId, RaftVote, TypeConfig, log_id};

/// Idle timeout while receiving a snapshot.
const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn handle_beat(
    node: &dyn PeerHandler,
    group: &Group,
    from: NodeId,
    kind: Option<RequestKind>,
) -> Result<ResponseKind, Status> {
    Ok(match kind.ok_or(MalformedError("the request has no field `kind`"))? {
        RequestKind::Append(request) => {
            let request = convert::read_append(from, request)?;
            group.record_contact(&request);
            let response = group.raft().append_entries(request).await;
            let response = response.map_err(|fatal| unavailable(&fatal))?;
            ResponseKind::Append(convert::append_response(&response))
        }
        RequestKind::Vote(request) => {
            let request = convert::read_vote_request(from, request)?;
            // A candidate with only the first entry asks only the initial members, which know it.
            if request.last_log_id == Some(log_id(0, 0))
                && let Some(members) = node.missing_members(group)
            {
                group.store_first_entry(members).await;
            }
            let response = group.handle_vote(request).await.map_err(|fatal| unavailable(&fatal))?;
            ResponseKind::Vote(convert::vote_response(&response))
        }
        RequestKind::PreVote(request) => {
            let request = convert::read_vote_request(from, request)?;
            let response = group.handle_pre_vote(&request);
            ResponseKind::Vote(convert::vote_response(&response))
        }
        RequestKind::Transfer(_) if group.is_below_floor() => {
            return Err(Status::unavailable("the member is still receiving its replica"));
        }
        RequestKind::Transfer(request) => {
            let request = convert::read_transfer(from, request)?;
            let response = group.raft().handle_transfer_leader(request).await;
            ResponseKind::Transfer(convert::transfer_response(
                &response.map_err(|fatal| unavailable(&fatal))?,
            ))
        }
    })
}

/// Receives and installs a leader's snapshot, and returns this node's vote.
pub(super) async fn install_snapshot(
    group: &Group,
    vote: RaftVote,
    requests: Streaming<message::SnapshotRequest>,
    owner: GroupRef,
    executor: BlockingExecutor,
) -> Result<RaftVote, Status> {
    let snapshot = receive(requests, owner, executor).await?;
    let install = group.raft().install_full_snapshot(vote, snapshot);
    let Ok(installed) = tokio::time::timeout(SNAPSHOT_STALL_TIMEOUT, install).await else {
        return Err(Status::deadline_exceeded("timed out installing the snapshot"));
    };
    Ok(installed.map_err(|error| unavailable(&error))?.vote)
}

/// The frames of a part of this node's replica, once that has applied the entry `index`, or else
/// at the end of its log.
pub(super) async fn read_frames(
    group: &Arc<Group>,
    route: &message::Route,
    index: Option<u64>,
    selection: Selection,
    executor: BlockingExecutor,
) -> Result<impl Stream<Item = message::SnapshotRequest> + use<>, Status> {
    let cluster =
        ClusterId::from_bytes(&route.cluster).ok_or(MalformedError("invalid cluster ID"))?;
    let SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot } = match index {
        None => group.at_log_end(executor).await,
        Some(index) if group.has_voter(route.to) && group.wait_applied(index).await => {
            group.machine().snapshot()
        }
        Some(_) => return Err(Status::unavailable("the member's replica is not up to date")),
    };
    let select = move || match snapshot.into_view() {
        StateView::Counters(view) => StateView::Counters(Box::new(view.select(&selection))),
        whole if selection == Selection::All => whole,
        StateView::Meta(_) => StateView::Meta(MetaState::new()),
    };
    let part = executor.run(select).await;
    let owner = GroupRef { cluster, group: route.group };
    let frames = snapshot::send(owner, &meta, SnapshotData::new(part), executor);
    Ok(frames.map(|frame| message::SnapshotRequest { part: Some(Part::Frame(frame)) }))
}

pub(super) async fn receive(
    mut requests: Streaming<message::SnapshotRequest>,
    owner: GroupRef,
    executor: BlockingExecutor,
) -> Result<SnapshotOf<TypeConfig, SnapshotData>, Status> {
    let invalid = |invalid: &dyn std::fmt::Display| Status::invalid_argument(invalid.to_string());
    let mut receiver = SnapshotReceiver::new(owner, executor);
    loop {
        let next = tokio::time::timeout(SNAPSHOT_IDLE_TIMEOUT, requests.message()).await;
        match next.map_err(|_| {
            Status::deadline_exceeded("timed out waiting for the next part of the snapshot")
        })?? {
            Some(message::SnapshotRequest { part: Some(Part::Frame(frame)) }) => {
                receiver.push(frame).await.map_err(|error| invalid(&error))?;
            }
            Some(_) => {
                return Err(MalformedError("expected a data frame in the snapshot stream").into());
            }
            None => break,
        }
    }
    let (meta, snapshot) = receiver.finish().await.map_err(|error| invalid(&error))?;
    Ok(SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot })
}

fn unavailable(fatal: &dyn std::fmt::Display) -> Status {
    Status::unavailable(fatal.to_string())
}
