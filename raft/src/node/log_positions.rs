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

/// Rounds that an idle node skips. No log grows meanwhile.
const IDLE_SKIPS: u32 = 4;

/// Polls the leaders' log positions for as long as this node is a member.
pub(super) async fn track_log_positions(node: &NodeInner) {
    while let Some(running) = node.running() {
        let timing = node.peers.timing();
        let was_idle = timing.is_idle();
        let responses = bootstrap::hello_all(&node.peers, &node.local_with_members()).await;
        node.check_membership(&running, responses.values());
        for peer in responses.values().filter(|peer| peer.cluster == Some(running.cluster)) {
            for group in running.replicas() {
                if let Some(last) = peer.own_logs.get(&group.id()) {
                    group.record_log_progress(peer.id, *last);
                }
            }
        }
        timing.sleep(HELLO_INTERVAL).await;
        for _ in (0..IDLE_SKIPS).take_while(|_| was_idle && timing.is_idle()) {
            timing.sleep(HELLO_INTERVAL).await;
        }
    }
}
