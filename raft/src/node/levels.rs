//! Raises the cluster's feature level, and keeps a node from starting beside members that are too
//! old to follow.

use std::time::Duration;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::bootstrap::{self, PeerInfo};
use crate::events::{self, log};
use crate::meta::{LEVEL_FLOOR, LEVEL_OF_SECRET_TLS, MetaState};

/// Interval for checking whether the feature level can be raised.
const LEVEL_INTERVAL: Duration = Duration::from_secs(2);

/// That interval while the level is below the floor, and so no member serves.
const FLOOR_INTERVAL: Duration = Duration::from_millis(50);

/// Longest wait for the entry that raises the level.
const RAISE_TIMEOUT: Duration = Duration::from_secs(1);

/// The highest feature level that all responders support.
pub(super) fn common_level<'a>(responses: impl IntoIterator<Item = &'a PeerInfo>) -> u32 {
    responses.into_iter().map(|peer| peer.level).min().unwrap_or(LEVEL_FLOOR)
}

/// Raises the cluster's feature level while this node leads group 0, and ends the old handshake once
/// no member needs it. Runs as long as the node is a member.
pub(super) async fn level_loop(node: &NodeInner) {
    node.options.old_handshake.note_joined();
    while let Some(running) = node.running() {
        if running.membership.spec().level() >= LEVEL_OF_SECRET_TLS {
            node.options.old_handshake.end();
        }
        raise_level(node, &running).await;
        drop(running);
        node.peers.timing().sleep(LEVEL_INTERVAL).await;
    }
}

/// Returns once some leader of group 0 has raised the level of old data to the floor.
pub(super) async fn reach_floor(node: &NodeInner, running: &RunningGroups) {
    while running.membership.spec().level() < LEVEL_FLOOR {
        raise_level(node, running).await;
        tokio::time::sleep(FLOOR_INTERVAL).await;
    }
}

/// Raises the level to that of all members. If one does not respond, it raises it only to the floor:
/// a majority suffices for that, because no member could serve below it.
async fn raise_level(node: &NodeInner, running: &RunningGroups) {
    let spec = running.membership.spec();
    let Some(term) = running.meta.is_leader() else { return };
    if spec.level() >= node.options.level() {
        return;
    }
    let responses = bootstrap::hello_all(&node.peers, &node.local_with_members()).await;
    let responds = |id| responses.values().any(|peer| peer.id == id);
    let all_respond = spec.members().iter().all(|member| responds(member.id));
    let level = if all_respond { common_level(responses.values()) } else { LEVEL_FLOOR };
    if level <= spec.level() {
        return;
    }
    let raised = running.meta.propose(term, MetaState::raise_level_entry(level));
    if let Ok(Ok(_)) = tokio::time::timeout(RAISE_TIMEOUT, raised).await {
        log!(
            events::FEATURE_LEVEL_RAISED,
            level,
            "raised the cluster's feature level; versions that do not support it can no longer join"
        );
    }
}

/// Fails if a peer that has responded cannot reach the floor. That peer may still serve, so this node
/// must neither raise its cluster's level nor start another cluster.
pub(super) fn refuse_outdated_peers(node: &NodeInner) -> Result<(), String> {
    for (name, peer) in node.known_peers() {
        if let Some(level) = peer.outdated_level() {
            return Err(format!(
                "member `{name}` supports at most feature level {level}, but this version needs \
                 {LEVEL_FLOOR}; stop all members and then start them with this version, or first \
                 upgrade all of them to 0.1.4 and remove `cluster.max_feature_level`"
            ));
        }
    }
    Ok(())
}
