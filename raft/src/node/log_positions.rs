//! Tracks other incarnations' confirmed log positions: one that returns with less was started from
//! a stale copy of its directory.
//!
//! A leader learns its followers' positions from replication. It reports its own in hello
//! responses, because it sends entries before they reach its own disk.

use std::time::Duration;

use super::inner::NodeInner;
use crate::bootstrap;

/// Interval between hello rounds.
const HELLO_INTERVAL: Duration = Duration::from_secs(1);

/// Polls the leaders' log positions for as long as this node is a member.
pub(super) async fn track_log_positions(node: &NodeInner) {
    while let Some(running) = node.running() {
        let responses = bootstrap::hello_all(&node.peers, &node.local_with_members()).await;
        node.check_membership(&running, responses.values());
        for peer in responses.values().filter(|peer| peer.cluster == Some(running.cluster)) {
            for group in running.replicas() {
                if let Some(last) = peer.own_logs.get(&group.id()) {
                    group.record_log_progress(peer.id, *last);
                }
            }
        }
        node.peers.timing().sleep(HELLO_INTERVAL).await;
    }
}
