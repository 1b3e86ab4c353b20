//! How a member finds out that it was removed, and what it does then.
//!
//! The leader sends nothing to a removed member, so the entry that removes it may never come to it.
//! But every member calls the others all the time (`freshness.rs`, `log_positions.rs`), and their
//! answers list the members.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Phase;
use super::auto_join::is_left_behind;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::rejoin::is_replaced;
use super::step_down::transfer_all;
use crate::bootstrap::PeerInfo;
use crate::events::{self, log};

/// Interval for checking this node's membership.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl NodeInner {
    /// Whether this node was a member and is none any more.
    pub(super) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Relaxed)
    }

    /// Explains the removal and the remedy.
    pub(super) fn removal_message(&self) -> String {
        let name = &self.options.name;
        let invite = match self.options.auto_join {
            Some(_) => String::new(),
            None => format!("run `tollgate cluster add {name}` on a member, then "),
        };
        format!(
            "this node (`{name}`) was removed from the cluster or replaced by another process, so \
             it cannot count requests or accept API keys and admin tokens; to rejoin, \
             {invite}restart this node"
        )
    }

    /// Marks this node as removed if a newer member list lacks it.
    pub(super) fn check_membership<'a>(
        &self,
        running: &RunningGroups,
        responses: impl IntoIterator<Item = &'a PeerInfo> + Clone,
    ) {
        if is_replaced(running, responses.clone())
            || is_left_behind(&self.options, running, responses)
        {
            self.removed.store(true, Ordering::Relaxed);
        }
    }
}

/// Waits until this node is a member no more.
pub(super) async fn wait_removed(node: &NodeInner) {
    while !node.is_removed() {
        node.peers.timing().sleep(POLL_INTERVAL).await;
        let Some(running) = node.running() else { continue };
        let spec = running.membership.spec();
        if spec.cluster() == running.cluster && spec.member(running.id).is_none() {
            node.removed.store(true, Ordering::Relaxed);
        }
    }
}

/// Stops a removed node from campaigning and transfers its leaderships. Its groups keep responding
/// until their memberships have changed.
pub(super) async fn retire(node: &NodeInner) {
    let reason = node.removal_message();
    // A stopping member may have asked for its removal.
    if !node.is_draining() {
        log!(events::CLUSTER_REMOVED_THIS_NODE, "{reason}");
    }
    node.phase.send_replace(Phase::Removed(reason));
    let Some(running) = node.running() else { return };
    for group in running.replicas() {
        group.retire();
    }
    while running.replicas().any(|group| group.is_leader().is_some()) {
        transfer_all(&running).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
