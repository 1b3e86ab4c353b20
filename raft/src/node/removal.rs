//! How a member finds out that it was removed, and what it does then.
//!
//! The leader sends nothing to a removed member, so the entry that removes it may never come to it.
//! But every member calls the others all the time (`fresh.rs`, `seen_logs.rs`), and their answers
//! list the members.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Phase;
use super::leaving::hand_over;
use super::resident::Resident;
use super::resuming::is_replaced;
use super::running::Running;
use crate::birth::Answer;

/// Between two looks at whether this node is a member.
const LOOK_PERIOD: Duration = Duration::from_millis(100);

impl Resident {
    /// Whether this node was a member and is none any more.
    pub(super) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Relaxed)
    }

    /// What has become of it, and what helps.
    pub(super) fn removal(&self) -> String {
        let name = &self.options.name;
        format!(
            "this node is no member of its cluster any more: {name} was removed, or another \
             process has its place. It counts nothing and accepts no API keys or tokens. To have \
             it back, run `tollgate cluster add {name}` on a member, then restart this node"
        )
    }

    /// Notes if a newer list of members lacks this node.
    pub(super) fn note_members<'a>(
        &self,
        running: &Running,
        answers: impl IntoIterator<Item = &'a Answer>,
    ) {
        if is_replaced(running, answers) {
            self.removed.store(true, Ordering::Relaxed);
        }
    }
}

/// Waits until this node is a member no more.
pub(super) async fn removed(resident: &Resident) {
    while !resident.is_removed() {
        tokio::time::sleep(LOOK_PERIOD).await;
        let Some(running) = resident.running() else { continue };
        let spec = running.roster.spec();
        if spec.cluster() == running.cluster && spec.member(running.id).is_none() {
            resident.removed.store(true, Ordering::Relaxed);
        }
    }
}

/// Ends the part of a node that is no member: it seeks no votes, and whatever it leads goes to
/// others. Its groups stay, as it answers what they need of it until they have changed their
/// members.
pub(super) async fn retire(resident: &Resident) {
    let why = resident.removal();
    tracing::error!(event = "cluster_removed_this_node", "{why}");
    resident.phase.send_replace(Phase::Removed(why));
    let Some(running) = resident.running() else { return };
    for group in &running.groups {
        group.raft().runtime_config().elect(false);
    }
    while running.groups.iter().any(|group| group.is_leader().is_some()) {
        hand_over(&running.groups, &running.factory).await;
        tokio::time::sleep(LOOK_PERIOD).await;
    }
}
