//! Decides whether a running member should get calls.
//!
//! A member is unready only if it is fenced, or another one would do better. Without any leader all
//! stay ready, so that callers get the limits' `on_unavailable` instead of a load balancer's error.

use std::collections::BTreeMap;

use openraft::Instant as _;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::ping::{PING_INTERVAL, member_reports, silent_members};
use crate::events::{self, log};
use crate::group::GroupSlot;
use crate::meta::META_GROUP;
use crate::types::{Instant, NodeId};

/// Cut timeouts for which a member may lack contact with a leader. Leadership moves away from a
/// cut link within one of them.
const GRACE_CUT_TIMEOUTS: u32 = 3;

const LEFT_OUT: &str = "this node cannot reach a cluster leader, although other members can; \
                        check the firewall and the addresses in `cluster.members`";

/// Updates the member's readiness for as long as it is a member.
pub(super) async fn readiness_loop(node: &NodeInner) {
    let mut connected_at = Instant::now();
    while let Some(running) = node.running().filter(|_| !node.is_single()) {
        running.forwarder.preconnect();
        let dead = silent_members(node, &running);
        let cut_off = running.slots.iter().find_map(|slot| lost_contact(&running, slot, &dead));
        let reports = member_reports(node, &running);
        let is_left_out = running.is_leaderless() && reports.iter().any(|peer| peer.knows_leaders);
        let cut_off = cut_off.or_else(|| is_left_out.then(|| LEFT_OUT.to_owned()));
        if cut_off.is_none() {
            connected_at = Instant::now();
        }
        let was_unready = running.unready.lock().is_some();
        let grace = node.peers.timing().cut_timeout() * GRACE_CUT_TIMEOUTS;
        let cut_off = cut_off.filter(|_| was_unready || connected_at.elapsed() > grace);
        let has_healthy_peer =
            reports.iter().any(|peer| peer.disk_fault.is_empty() && !peer.leaders.is_empty());
        let disk_fault = running.disk_fault().filter(|_| has_healthy_peer);
        let disk_fault = disk_fault
            .map(|error| format!("this node cannot write to its data directory: {error}"));
        let reason = node.update_fence().or(disk_fault).or(cut_off);
        match &reason {
            Some(reason) if !was_unready => {
                log!(events::MEMBER_UNREADY, reason, "this member is no longer ready for requests");
            }
            None if was_unready => {
                log!(events::MEMBER_READY, "this member is ready for requests again");
            }
            Some(_) | None => {}
        }
        *running.unready.lock() = reason;
        drop(running);
        node.peers.timing().sleep(PING_INTERVAL).await;
    }
}

/// Why this node is out of contact with a leader that is alive.
fn lost_contact(
    running: &RunningGroups,
    group: &GroupSlot,
    dead: &BTreeMap<NodeId, String>,
) -> Option<String> {
    let is_meta = group.id() == META_GROUP;
    let (is_followed, (leader, _)) = match if is_meta { group.replica() } else { group.voter() } {
        Some(own) if own.has_leader() => (true, own.leader()?),
        Some(own) => (false, own.reported_leader()?),
        None => (true, group.leader().filter(|_| group.has_leader())?),
    };
    let is_reached = is_followed && (leader == running.id || running.forwarder.can_reach(leader));
    if is_reached || dead.contains_key(&leader) {
        return None;
    }
    let spec = running.membership.spec();
    let name = spec.member(leader).map_or("(unknown)", |member| &member.name);
    let group = group.id();
    Some(match is_followed {
        true => {
            format!(
                "this node cannot connect to member `{name}`, the leader of Raft group \
                     {group}; check the firewall and the addresses in `cluster.members`"
            )
        }
        false => {
            format!(
                "this node receives no heartbeats from member `{name}`, the leader of Raft \
                     group {group}; check the firewall and the addresses in `cluster.members`"
            )
        }
    })
}
