//! The node's interface for the peer service.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_proto::peer as message;
use tonic::Status;

use super::forward_client::Forwarder;
use crate::group::{Committed, Group, GroupId, ProposeError};
use crate::types::{Member, NodeId};

/// Takes one member's shared heartbeats.
pub(crate) type HeartbeatSink = Box<dyn Fn(message::Heartbeat) + Send>;

/// The node behind the peer service.
pub(crate) trait PeerHandler: Send + Sync + 'static {
    /// The group that a message is for, if it is for this node at all.
    fn group(&self, route: &message::Route) -> Result<Arc<Group>, Status>;

    /// The same for a read of its log, which also a node that waits for a quorum allows.
    fn stored_group(&self, route: &message::Route) -> Result<Arc<Group>, Status> {
        self.group(route)
    }

    /// The members that the group's first entry lists, if this node has yet to store that entry.
    fn missing_members(&self, _group: &Group) -> Option<BTreeMap<NodeId, Member>> {
        None
    }

    /// Whether a message that is for no single group is for this node.
    fn check_route(&self, route: &message::Route) -> Result<(), Status>;

    /// The member that a message for this node comes from.
    fn sender(&self, route: &message::Route) -> Option<Member>;

    /// Whether this incarnation may take part in a group, or in any, as far as this node knows.
    fn is_member(&self, group: Option<GroupId>, id: NodeId) -> bool;

    /// The receiver of a stream of shared heartbeats, if that is for this node.
    fn heartbeats(&self, route: &message::Route) -> Result<HeartbeatSink, Status>;

    /// Describes this node to a peer.
    fn hello(&self, request: message::HelloRequest) -> message::HelloResponse;

    /// Notes the caller's address, and reports this node's links and leaders.
    fn ping(
        &self,
        request: message::PingRequest,
        source: Option<IpAddr>,
    ) -> Result<message::PingResponse, Status>;

    /// The forwarder that relays other members' batches, once this node is a member.
    fn forwarder(&self) -> Option<Arc<Forwarder>>;

    /// Becomes a member of a new cluster, or says why not.
    fn bootstrap(
        &self,
        request: message::BootstrapRequest,
    ) -> BoxFuture<'static, message::BootstrapResponse>;

    /// Admits a member's new incarnation in place of the old one, if this node leads group 0.
    fn join(
        &self,
        request: message::JoinRequest,
    ) -> BoxFuture<'static, Result<message::JoinResponse, Status>>;

    /// Makes an operator's change, if this node leads the affected group.
    fn change(
        &self,
        request: message::ChangeRequest,
    ) -> BoxFuture<'static, Result<message::ChangeResponse, Status>>;

    /// Answers another member's query about this node's activity.
    fn inspect(&self, query: String) -> BoxFuture<'static, Result<Bytes, Status>>;

    /// Puts the batch of another node into the log of a group that this one leads.
    fn forwarded(
        &self,
        from: NodeId,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>>;
}
