//! A node's handler for peer RPCs, before and after it becomes a member.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_proto::peer as message;
use tonic::Status;

use super::admission::admit;
use super::groups::RunningGroups;
use super::init_groups::lacks_first_entry;
use super::inner::{InitialState, NodeInner};
use super::{admin, inspect, ping, record_writes};
use crate::bootstrap::{InheritedPosition, rank, too_old};
use crate::codec;
use crate::group::{Committed, Group, GroupId, ProposeError};
use crate::heartbeats::commit_message;
use crate::meta::{ClusterId, ClusterSpec, META_GROUP};
use crate::network::{Forwarder, HeartbeatSink, PeerHandler, misrouted};
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};
use crate::types::{LogId, Member, NodeId};

/// Adapts [`NodeInner`] to the peer service.
pub(super) struct NodeHandler(pub(super) Arc<NodeInner>);

// The rare calls are inlined, and so compiled together with `Cluster::start`.
impl PeerHandler for NodeHandler {
    fn group(&self, route: &message::Route) -> Result<Arc<Group>, Status> {
        let running = self.0.running_for(route)?;
        let group = running.group(route.group);
        let group =
            group.ok_or_else(|| misrouted("the receiving node has no replica of the group"))?;
        // Entries would pile up in memory, and votes cannot be stored.
        group.disk.fault().map_or(Ok(group), |fault| Err(Status::unavailable(fault)))
    }

    fn stored_group(&self, route: &message::Route) -> Result<Arc<Group>, Status> {
        let cluster = ClusterId::from_bytes(&route.cluster);
        let running =
            self.0.running().filter(|it| Some(it.cluster) == cluster && it.id == route.to);
        let group = running.and_then(|running| running.group(route.group));
        group.ok_or_else(|| misrouted("the receiving node has no replica of the group"))
    }

    fn missing_members(&self, group: &Group) -> Option<BTreeMap<NodeId, Member>> {
        let running = self.0.running().filter(|running| lacks_first_entry(running, group))?;
        Some(running.initial_members())
    }

    fn check_route(&self, route: &message::Route) -> Result<(), Status> {
        self.0.running_for(route).map(drop)
    }

    fn sender(&self, route: &message::Route) -> Option<Member> {
        self.0.running_for(route).ok()?.membership.spec().member(route.from).cloned()
    }

    fn is_member(&self, group: Option<GroupId>, id: NodeId) -> bool {
        self.0.running().is_some_and(|running| running.has_member(group, id))
    }

    fn heartbeats(&self, route: &message::Route) -> Result<HeartbeatSink, Status> {
        let (heartbeats, from) = (Arc::clone(&self.0.running_for(route)?.heartbeats), route.from);
        Ok(Box::new(move |heartbeat| heartbeats.receive(from, heartbeat)))
    }

    #[inline]
    fn hello(&self, request: message::HelloRequest) -> message::HelloResponse {
        let local = self.0.local();
        // A node also calls its own address, and may become a new incarnation meanwhile.
        if self.0.state.lock().former_id != Some(request.id) {
            self.0.conflicts.observe(&local, &request, self.0.clock.monotonic());
        }
        self.0.observe_claim(&request);
        let running = self.0.running();
        let inheritance = self.0.state.lock().inherited.clone().filter(|_| running.is_none());
        let positions = |of: NodeId| {
            let log =
                |(group, last)| message::LogPosition { group, last: Some(codec::log_id(&last)) };
            self.0.known_positions(of).into_iter().map(log).collect()
        };
        let leader_commit = running.as_ref().and_then(|running| running.meta.leader_state());
        let is_leaderless = running.as_ref().is_some_and(|running| running.is_leaderless());
        let unreachable = self.0.peers.contacts.lock().unreachable.clone();
        let unreachable =
            unreachable.into_iter().map(|(name, reason)| message::Unreachable { name, reason });
        let (observed_logs, own_logs) = (positions(request.id), positions(local.id));
        // A removed node has nothing that others could join or go on from.
        let member = running.as_ref().filter(|_| !self.0.is_removed());
        let spec = member.map(|running| running.membership.spec());
        let stored =
            (running.is_none() || is_leaderless).then(|| self.0.stored_logs().into_message());
        message::HelloResponse {
            name: local.name,
            id: local.id,
            names: local.peers.into_keys().collect(),
            cluster: spec
                .as_ref()
                .map_or_else(Bytes::new, |spec| spec.cluster().to_bytes().to_vec().into()),
            members: spec.iter().flat_map(|spec| spec.members()).map(|member| member.id).collect(),
            ever_initialised: running.is_some(),
            revision: spec.map_or(0, |spec| spec.revision()),
            level: self.0.options.level(),
            wall: self.0.clock.wall().as_nanos(),
            times: running.map_or_else(Vec::new, |running| running.times(&*self.0.clock)),
            inherited: inheritance.map(|inherited| inherited.position.to_message()),
            observed_logs,
            own_logs,
            leader_commit: leader_commit.map(commit_message),
            unreachable: unreachable.collect(),
            is_leaderless,
            stored,
        }
    }

    fn ping(
        &self,
        request: message::PingRequest,
        source: Option<IpAddr>,
    ) -> Result<message::PingResponse, Status> {
        ping::handle(&self.0, request, source)
    }

    fn forwarder(&self) -> Option<Arc<Forwarder>> {
        self.0.running().map(|running| Arc::clone(&running.forwarder))
    }

    #[inline]
    fn bootstrap(
        &self,
        request: message::BootstrapRequest,
    ) -> BoxFuture<'static, message::BootstrapResponse> {
        let node = Arc::clone(&self.0);
        Box::pin(async move {
            if node.outranks(&request) {
                let refused =
                    "the receiving node has newer data than the node that bootstraps the cluster"
                        .into();
                return message::BootstrapResponse { refused, is_outdated: true };
            }
            let result = match node.validate_bootstrap(request) {
                Ok((spec, after)) => {
                    node.become_member(spec, InitialState::FromLeader(after)).await.map(drop)
                }
                Err(reason) => Err(reason),
            };
            message::BootstrapResponse {
                refused: result.err().unwrap_or_default(),
                is_outdated: false,
            }
        })
    }

    #[inline]
    fn join(
        &self,
        request: message::JoinRequest,
    ) -> BoxFuture<'static, Result<message::JoinResponse, Status>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { admit(&node, request).await })
    }

    #[inline]
    fn change(
        &self,
        request: message::ChangeRequest,
    ) -> BoxFuture<'static, Result<message::ChangeResponse, Status>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { admin::handle_change(&node, request).await })
    }

    fn inspect(&self, query: String) -> BoxFuture<'static, Result<Bytes, Status>> {
        inspect::handle(&self.0, query)
    }

    fn forwarded(
        &self,
        from: NodeId,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        if group == META_GROUP {
            let node = Arc::clone(&self.0);
            return Box::pin(async move { record_writes::handle_forwarded(&node, batch).await });
        }
        match self.0.forward_handler.get() {
            Some(forwarded) => forwarded.forwarded(from, group, batch),
            None => Box::pin(async { Err(ProposeError::NotLeader(None)) }),
        }
    }
}

impl NodeInner {
    /// The sender need not be a known member: a new one may become leader before its join entry
    /// arrives here, and only it can deliver that entry.
    fn running_for(&self, route: &message::Route) -> Result<Arc<RunningGroups>, Status> {
        let running = self
            .running()
            .ok_or_else(|| misrouted("the receiving node has not joined a cluster"))?;
        if ClusterId::from_bytes(&route.cluster) != Some(running.cluster) {
            return Err(misrouted("the receiving node belongs to a different cluster"));
        }
        if route.to != running.id {
            return Err(misrouted(
                "the request is addressed to a different instance of this member, which may have \
                 restarted",
            ));
        }
        if !running.is_open() {
            return Err(misrouted(
                "the receiving node has restarted and is still confirming its cluster membership",
            ));
        }
        if let Some(sender) = running.membership.spec().member(route.from)
            && let Some(level) = self.peers.member(sender).outdated_level()
        {
            let reason = too_old(level);
            return Err(Status::failed_precondition(format!("refused the sender: {reason}")));
        }
        Ok(running)
    }

    /// Validates a peer's bootstrap request.
    fn validate_bootstrap(
        &self,
        request: message::BootstrapRequest,
    ) -> Result<(ClusterSpec, Option<LogId>), String> {
        let local = self.local();
        let spec = request.spec.ok_or("the bootstrap request has no field `spec`")?;
        let spec = ClusterSpec::from_message(spec).map_err(|error| error.to_string())?;
        if spec.level() > self.options.level() {
            return Err(format!(
                "the receiving node does not support feature level {}",
                spec.level()
            ));
        }
        self.check_renamed()?;
        if request.inherited.is_none() {
            self.check_empty_bootstrap()?;
        }
        if self.stored_logs().forbids_bootstrap() {
            return Err("the receiving node stores counters or damaged files, which a new cluster would discard".into());
        }
        if spec.member(request.from).is_none() {
            return Err("the node that bootstraps the cluster is not in the list of members".into());
        }
        if spec.member(local.id).is_none_or(|member| member.name != local.name) {
            return Err(
                "the receiving node is not in the new cluster's list of members; it may have \
                 restarted"
                    .into(),
            );
        }
        let names = spec.members().iter().map(|incarnation| &incarnation.member.name);
        let names_match = names.eq(local.peers.keys());
        #[cfg(test)]
        let names_match = names_match || bugs::is_active(InjectedBug::DoubleBootstrap);
        if !names_match {
            return Err(
                "`cluster.members` differs between the nodes; set the same members on all nodes"
                    .into(),
            );
        }
        Ok((
            spec,
            request.inherited.and_then(InheritedPosition::from_message).map(|after| after.last),
        ))
    }

    /// Whether this node outranks the bootstrapper: newer state, or equal state and a smaller name.
    fn outranks(&self, request: &message::BootstrapRequest) -> bool {
        let members = request.spec.iter().flat_map(|spec| &spec.members);
        let bootstrapper = members.clone().find(|member| member.id == request.from);
        let Some(bootstrapper) = bootstrapper else { return false };
        let inherited = self.state.lock().inherited.clone();
        let (local, theirs) = (
            inherited.map(|inherited| inherited.position),
            request.inherited.clone().and_then(InheritedPosition::from_message),
        );
        let is_other =
            matches!((local, theirs), (Some(local), Some(theirs)) if local.origin != theirs.origin);
        is_other || rank(&self.options.name, local) > rank(&bootstrapper.name, theirs)
    }
}
