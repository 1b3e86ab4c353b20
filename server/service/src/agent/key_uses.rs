//! Passes the uses of API keys on: from an agent to its node, and from a node to group 0. A node
//! also stores the hashes that used keys get under a new pepper.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tollgate_registry::Registry;

use crate::decide::Decider;

/// The pause between a node's batches, which bounds its writes. A node needs at most 16 batches for
/// 100,000 keys, so that each minute's uses are saved within the next.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long a shutdown waits for the last uses.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Saves the uses for as long as it is polled.
pub(super) async fn keep_key_uses_saved(decider: &Decider, registry: &Registry) {
    loop {
        registry.save_rehashes().await;
        save(decider, registry).await;
        sleep(INTERVAL).await;
    }
}

/// Saves the uses that are left at a shutdown.
pub async fn save_last_key_uses(decider: &Decider, registry: &Registry) {
    // Without a node or a quorum they are lost, as in a crash.
    let _ = timeout(STOP_TIMEOUT, async { while save(decider, registry).await {} }).await;
}

/// Returns whether another call would save more.
async fn save(decider: &Decider, registry: &Registry) -> bool {
    let now = decider.ledger().time_range().latest;
    let Some(nodes) = decider.nodes() else { return registry.save_key_uses(now).await };
    registry.report_key_uses(now, async |uses| nodes.report_key_uses(&uses).await.is_ok()).await;
    false
}
