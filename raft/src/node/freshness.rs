//! Periodically checks that this node is up to date with group 0, so that users of its records can
//! refuse when they are stale.
//!
//! A heartbeat is no proof: it may be delayed, or come from a deposed leader. So the leader is
//! queried for its commit index and the age of its last quorum acknowledgement, before which no
//! other leader can have committed. Shared heartbeats carry both, so that a query is needed only
//! without them.

use std::time::Duration;

use super::Phase;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::bootstrap;
use crate::progress::{Freshness, LeaderCommit};
use crate::types::Member;

/// Interval between probes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The age up to which a proof from a heartbeat spares a probe: that of an idle cluster's proofs.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_millis(300);
/// Timeout for the response.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Probes for as long as this node runs and is not removed.
pub(super) async fn freshness_loop(node: &NodeInner) {
    let (mut phases, mut probed) = (node.phase.subscribe(), None);
    while !node.is_removed() {
        if let Some(running) = node.running().filter(|running| running.is_open()) {
            let (known, now) = (*running.heartbeats.fresh.lock(), node.clock.monotonic());
            let is_known =
                known != probed && known.is_some_and(|it| it.age(now) < HEARTBEAT_AGE_MAX);
            if !is_known && let Some(fresh) = probe(node, &running).await {
                running.heartbeats.set_fresh(fresh);
                probed = Some(fresh);
            }
        }
        // A new member serves once its records are fresh.
        tokio::select! {
            biased;
            _ = phases.changed() => {}
            () = node.peers.timing().sleep(POLL_INTERVAL) => {}
        }
    }
}

async fn probe(node: &NodeInner, running: &RunningGroups) -> Option<Freshness> {
    let (meta, requested_at) = (&running.meta, node.clock.monotonic());
    let LeaderCommit { committed, elapsed: quorum_age } = match meta.leader()? {
        (leader, _) if leader == running.id => meta.leader_state()?,
        (leader, _) => {
            let (spec, local) = (running.membership.spec(), node.local());
            let Member { name, address } = spec.member(leader)?;
            let response = bootstrap::hello_one(&node.peers, &local, name, address, None);
            let response =
                tokio::time::timeout(meta.timing.timeout(TIMEOUT), response).await.ok()?.ok()?;
            // A node that is no member yet starts over instead.
            if *node.phase.borrow() == Phase::Member {
                node.check_membership(running, [&response]);
            }
            response.leader_commit.filter(|_| response.id == leader)?
        }
    };
    meta.wait_applied(committed.index).await.then_some(Freshness { requested_at, quorum_age })
}
