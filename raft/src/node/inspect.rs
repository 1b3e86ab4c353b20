//! Reads the recent activity of other members, for operators. Raft carries the bytes and does not
//! interpret them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use tollgate_proto::peer as message;
use tonic::Status;

use super::inner::NodeInner;
use crate::meta::Incarnation;
use crate::network::Connections;

/// How long a member may take on a fast network. One that hangs delays every answer by this much.
const INSPECT_TIMEOUT: Duration = Duration::from_millis(300);

/// Answers other members' inspections.
pub trait InspectHandler: Send + Sync + 'static {
    /// The answer to `query`. It is polled on the runtime of Raft, so it must not block.
    fn inspect(&self, query: String) -> BoxFuture<'static, Result<Bytes, String>>;
}

/// One member's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// The member's name.
    pub member: String,
    /// The member's response, or an error message.
    pub result: Result<Bytes, String>,
}

/// Sends `query` to all other members at once.
pub(super) async fn inspect_peers(node: &NodeInner, query: &str) -> Vec<Inspection> {
    let Some(running) = node.running() else { return Vec::new() };
    let spec = running.membership.spec();
    let timeout = node.peers.timing().timeout(INSPECT_TIMEOUT);
    let call = |Incarnation { id, member, .. }: &Incarnation| {
        let route = running.factory.route(*id);
        let request = message::InspectRequest { route: Some(route), query: query.to_owned() };
        let (peer, member) = (node.peers.member(member).connections(), member.name.clone());
        async move { Inspection { member, result: inspect(&peer, request, timeout).await } }
    };
    join_all(spec.members().iter().filter(|other| other.id != running.id).map(call)).await
}

async fn inspect(
    peer: &Connections,
    request: message::InspectRequest,
    timeout: Duration,
) -> Result<Bytes, String> {
    // On this connection a long answer delays neither entries nor heartbeats.
    let mut client = peer.snapshot.clone();
    match tokio::time::timeout(timeout, client.inspect(request)).await {
        Ok(Ok(response)) => Ok(response.into_inner().activity),
        Ok(Err(status)) => Err(peer.dial_error().unwrap_or_else(|| status.message().to_owned())),
        Err(_) => Err(format!("the member did not respond within {} ms", timeout.as_millis())),
    }
}

/// Answers a member whose route has been checked.
pub(super) fn handle(node: &NodeInner, query: String) -> BoxFuture<'static, Result<Bytes, Status>> {
    let answer = node.inspect_handler.get().map(|handler| handler.inspect(query));
    Box::pin(async move {
        let answer = answer.ok_or_else(|| Status::unavailable("the member is still starting"))?;
        answer.await.map_err(Status::unavailable)
    })
}
