//! Notices the moves of replicas that make no progress.
//!
//! Only a group's leader sees a copy advance. It reports the destination of one that does not, and
//! the planner then reverts that move and prefers other members for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::Instant as _;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::events::{self, log};
use crate::group::{Group, GroupId};
use crate::meta::{ClusterSpec, Names, Placement};
use crate::snapshot_progress::{SNAPSHOT_STALL_TIMEOUT, Sent};
use crate::types::Instant;

/// A shorter pause is an election or a busy machine more often than a fault.
const PATIENCE_MIN: Duration = Duration::from_secs(15);

/// The pause before a stalled move is tried again, in multiples of the patience.
const RETRY_FACTOR: u32 = 3;

/// Watches the moves of one group that this node leads.
#[derive(Default)]
pub(super) struct StallWatch {
    copy: Option<CopyProgress>,
    stalled: Names,
    stalled_at: Option<Instant>,
}

/// The farthest that a copy has come. A snapshot that keeps starting over is no progress.
struct CopyProgress {
    /// The version of the placement.
    version: u64,
    bytes: usize,
    lag: u64,
    advanced_at: Instant,
}

impl StallWatch {
    /// Returns the members to which a recent move has stalled.
    pub(super) fn check(
        &mut self,
        node: &NodeInner,
        spec: &ClusterSpec,
        group: &Group,
    ) -> Vec<String> {
        let patience = patience(node);
        let is_recent = self.stalled_at.is_some_and(|at| at.elapsed() < patience * RETRY_FACTOR);
        self.stalled.retain(|name| is_recent && spec.by_name(name).is_some());
        if let Some(to) = self.stalled_destination(node, spec, group)
            && self.stalled.insert(to.to_owned())
        {
            self.stalled_at = Some(Instant::now());
            log!(events::MOVE_STALLED, group = group.id(), to, "{}", describe(group.id(), to));
        }
        self.stalled.iter().cloned().collect()
    }

    /// Time without a leader is not the destination's fault.
    pub(super) const fn pause(&mut self) {
        self.copy = None;
    }

    fn stalled_destination<'a>(
        &mut self,
        node: &NodeInner,
        spec: &'a ClusterSpec,
        group: &Group,
    ) -> Option<&'a str> {
        let placement = spec.placement(group.id())?;
        let to = spec.by_name(placement.arriving().next()?).filter(|to| !group.has_voter(to.id))?;
        self.copy.take_if(|copy| copy.version != placement.version);
        let copy = self.copy.get_or_insert_with(|| CopyProgress::new(placement.version));
        let last = group.status().last.unwrap_or_default();
        let lag = group.last_known_log(to.id).map(|known| last.saturating_sub(known.index));
        let idle = copy.update(node.peers.snapshots(group.id()).sent(to.id), lag);
        (idle >= patience(node)).then_some(to.member.name.as_str())
    }
}

impl CopyProgress {
    fn new(version: u64) -> Self {
        Self { version, bytes: 0, lag: u64::MAX, advanced_at: Instant::now() }
    }

    /// Returns the time without progress. `lag` is the number of entries that the copy lacks.
    fn update(&mut self, sent: Option<Sent>, lag: Option<u64>) -> Duration {
        let is_installing = lag.is_none() && sent.is_some_and(|sent| sent.is_complete);
        // A complete snapshot may be that of an earlier move.
        let bytes = sent.filter(|sent| !sent.is_complete).map_or(0, |sent| sent.bytes);
        let lag = lag.unwrap_or(u64::MAX);
        if bytes > self.bytes || lag < self.lag {
            self.bytes = self.bytes.max(bytes);
            self.lag = self.lag.min(lag);
            self.advanced_at = Instant::now();
        }
        let grace = if is_installing { SNAPSHOT_STALL_TIMEOUT } else { Duration::ZERO };
        self.advanced_at.elapsed().saturating_sub(grace)
    }
}

/// How long a move may make no progress.
pub(super) fn patience(node: &NodeInner) -> Duration {
    node.settings.lock().replace_after.max(PATIENCE_MIN)
}

/// The destinations of each group's stalled moves, as its leader reports them.
pub(super) fn reported(running: &RunningGroups) -> BTreeMap<GroupId, Names> {
    let led = running.slots.iter().filter(|slot| slot.has_leader());
    led.map(|slot| (slot.id(), slot.stalled().into_iter().collect())).collect()
}

/// Whether a replica is being copied to a member to which no move has stalled.
pub(super) fn is_copying(running: &RunningGroups) -> bool {
    let spec = running.membership.spec();
    let stalled = reported(running);
    let placements = stalled.keys().filter_map(|group| spec.placement(*group));
    let mut arriving = placements.flat_map(Placement::arriving);
    running.meta.has_leader()
        && arriving.any(|to| stalled.values().all(|names| !names.contains(to)))
}

/// A warning for each stalled move.
pub(super) fn warnings(running: &RunningGroups) -> Vec<String> {
    let mut warnings = Vec::new();
    for (group, names) in reported(running) {
        warnings.extend(names.iter().map(|to| describe(group, to)));
    }
    warnings
}

fn describe(group: GroupId, to: &str) -> String {
    format!(
        "the move of Raft group {group} to member `{to}` made no progress, and is put off; check \
         that member's log, disk and network"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot_progress::SnapshotProgress;

    #[tokio::test(start_paused = true)]
    async fn slow_copy_advances_and_repeated_one_stalls() {
        let snapshots = SnapshotProgress::default();
        let mut copy = CopyProgress::new(1);
        for is_repeated in [false, true] {
            snapshots.forget(1);
            for _ in 0..20 {
                tokio::time::advance(PATIENCE_MIN).await;
                snapshots.record(1, Some(10));
                assert_eq!(copy.update(snapshots.sent(1), None) >= PATIENCE_MIN, is_repeated);
            }
        }
        for (lag, is_progress) in [(900, true), (800, true), (850, false)] {
            tokio::time::advance(PATIENCE_MIN).await;
            assert_eq!(copy.update(None, Some(lag)).is_zero(), is_progress);
        }
    }
}
