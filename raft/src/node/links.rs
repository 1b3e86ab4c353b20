//! Keeps a link to each member for as long as pings work in both directions.

use std::sync::Arc;
use std::time::Duration;

use super::handler::NodeHandler;
use super::inner::NodeInner;
use crate::meta::ClusterId;
use crate::network::{Peer, link};
use crate::task::spawn_until;

/// How long a link may owe a response while pings work, on a fast network. A middlebox can drop
/// one connection, and all counters may depend on it.
const STALL_MIN: Duration = Duration::from_millis(200);

/// Opens or closes the link to a peer, by its last response to a ping.
pub(super) fn update(node: &Arc<NodeInner>, peer: &Arc<Peer>) {
    let Some((report, running)) = peer.report().zip(node.running()) else { return };
    if report.silent.contains(&node.options.name)
        || peer.is_link_stalled(node.peers.timing().timeout(STALL_MIN))
    {
        return peer.set_link(None);
    }
    if report.accepts_links
        && running.is_open()
        && running.id < report.id
        && running.is_listed(report.id)
        && ClusterId::from_bytes(&report.cluster) == Some(running.cluster)
        && let Ok(permit) = Arc::clone(&peer.link_task).try_acquire_owned()
    {
        let (handler, peers) = (Arc::new(NodeHandler(Arc::clone(node))), Arc::clone(&node.peers));
        let link =
            link::connect(handler, peers, Arc::clone(peer), running.factory.route(report.id));
        let task = async move {
            link.await;
            drop(permit);
        };
        spawn_until(&node.tasks, running.shutdown.clone(), Box::pin(task));
    }
}
