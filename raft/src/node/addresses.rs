//! Finds a peer that does not respond at the address in this node's file.
//!
//! DNS caches serve old answers and "no such name" for half a minute, and a member may have moved.
//! So each ping carries its sender's address, and the receiver notes where it came from and passes
//! both on. An address is used only after the right node has answered a ping there.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::sleep;
use tollgate_proto::peer::{PeerAddress, PingRequest};

use super::inner::NodeInner;
use super::options::ADDRESS_BYTES_MAX;
use super::ping::ping;
use crate::events::{self, log};
use crate::network::{Connections, Peer, Target};
use crate::types::NodeId;

/// The pause between searches for a silent peer.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

/// How long the current address may still recover after another one has responded. A peer that has
/// just restarted responds at both.
const SWITCH_DELAY: Duration = Duration::from_millis(500);

/// Search intervals between attempts to return to the file's address.
const RETURN_INTERVALS: u32 = 6;

/// Notes the address of an authenticated caller.
pub(super) fn learn(node: &NodeInner, request: PingRequest, source: Option<IpAddr>) {
    let PingRequest { name, address } = request;
    // The source only stands in for DNS. An operator who writes an IP address means that one.
    let ip = source.filter(|_| address.parse::<SocketAddr>().is_err());
    if let Some(peer) = node.known_peers().get(&name).filter(|_| address.len() <= ADDRESS_BYTES_MAX)
    {
        peer.set_announced(Target { address, ip });
    }
}

/// The address that a peer announced, for other peers.
pub(super) fn to_message(name: &str, peer: &Peer) -> Option<PeerAddress> {
    let Target { address, ip } = peer.announced()?;
    Some(PeerAddress {
        name: name.to_owned(),
        address,
        ip: ip.map(|ip| ip.to_string()).unwrap_or_default(),
    })
}

/// Waits until a better address for the peer is found, and switches to it.
pub(super) async fn switch_address(node: &NodeInner, name: &str, peer: &Peer) {
    let current = peer.connections().target.clone();
    let configured = node.options.peers.get(name).map(|address| Target::new(address));
    let mut intervals = 0_u32;
    let found = loop {
        node.peers.timing().sleep(SEARCH_INTERVAL).await;
        intervals = intervals.wrapping_add(1);
        if peer.is_silent() {
            let mut targets = candidates(node, name, peer);
            targets.extend(configured.clone());
            targets.remove(&current);
            let id = (name == node.options.name).then(|| node.state.lock().id);
            let Some(found) = first_responder(node, name, id, targets).await else { continue };
            sleep(SWITCH_DELAY).await;
            if peer.is_silent() {
                break found;
            }
        } else if intervals.is_multiple_of(RETURN_INTERVALS) {
            let targets = configured.iter().filter(|target| **target != current).cloned().collect();
            let id = peer.report().map(|report| report.id);
            if let Some(found) = first_responder(node, name, id, targets).await {
                break found;
            }
        }
    };
    log!(
        events::PEER_ADDRESS_CHANGED,
        name,
        from = %current,
        to = %found.target,
        "a member's address changed"
    );
    peer.set_connections(found);
}

/// The addresses that the peer announced to this node or to others, and the one it joined with.
fn candidates(node: &NodeInner, name: &str, peer: &Peer) -> BTreeSet<Target> {
    let reports = node.known_peers().into_values().filter_map(|other| other.report());
    let reported = reports.filter_map(|report| {
        let known = report.addresses.iter().find(|known| known.name == name)?;
        Some(Target { address: known.address.clone(), ip: known.ip.parse().ok() })
    });
    let spec = node.running().map(|running| running.membership.spec());
    let stored = spec.and_then(|spec| Some(Target::new(&spec.by_name(name)?.member.address)));
    let all = reported.chain(peer.announced()).chain(stored);
    // Behind NAT, the source address is useless and the name works.
    all.flat_map(|target| [Target::new(&target.address), target]).collect()
}

/// The first target at which the node `name` responds, as the incarnation `id` if that is given.
async fn first_responder(
    node: &NodeInner,
    name: &str,
    id: Option<NodeId>,
    targets: BTreeSet<Target>,
) -> Option<Arc<Connections>> {
    let probe = |target| async move {
        let connections = node.peers.connect(target);
        let report = ping(node, name, &connections).await.ok()?;
        let is_match = id.is_none_or(|id| id == report.id);
        is_match.then_some(connections)
    };
    let probes: FuturesUnordered<_> = targets.into_iter().map(probe).collect();
    probes.filter_map(std::future::ready).next().await
}
