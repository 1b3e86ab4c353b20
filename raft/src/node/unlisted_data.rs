//! Protects the data of unlisted members from listed ones that have lost all of theirs.
//!
//! Such nodes cannot tell that from a first start, and know no unlisted member's address. So those
//! name their data in every hello, which forbids an empty bootstrap. One that calls too late keeps
//! its files, and is not admitted.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_proto::peer as message;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::recovery::REMEDY;
use crate::meta::{ClusterId, MEMBERS_MAX, MetaState, is_valid_name};

/// How long an empty bootstrap waits for calls: a member without a leader calls four times a second.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a call forbids an empty bootstrap: a node that is refused calls every five seconds.
const RETENTION: Duration = Duration::from_secs(12);

/// The unlisted members that have reported stored data, and when each report expires.
#[derive(Debug, Default)]
pub(super) struct UnlistedData(Mutex<BTreeMap<String, Monotonic>>);

impl UnlistedData {
    pub(super) fn observe(&self, request: &message::HelloRequest, now: Monotonic) {
        let mut all = self.0.lock();
        all.retain(|name, expiry| now < *expiry && *name != request.name);
        let has_data = !request.unlisted_origin.is_empty();
        if has_data && is_valid_name(&request.name) && all.len() < MEMBERS_MAX {
            all.insert(request.name.clone(), now.plus(RETENTION));
        }
    }

    /// Refuses a bootstrap without inherited state while an unlisted member has data.
    pub(super) fn check_empty_bootstrap(&self, now: Monotonic) -> Result<(), String> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, expiry)| now < **expiry);
        let names: Vec<_> = recent.map(|(name, _)| name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(format!(
            "all listed members have started without data, but unlisted members ({}) store a \
             cluster; {REMEDY}; to start empty, move their data directories away",
            names.join(", ")
        ))
    }
}

impl NodeInner {
    /// See [`crate::bootstrap::LocalNode::unlisted_origin`].
    pub(super) fn unlisted_origin(&self) -> Option<ClusterId> {
        if !self.options.is_unlisted(&self.options.name)
            || !self.is_durable() && !self.stores_records()
        {
            return None;
        }
        let running = self.running().and_then(|running| read_meta(&running, MetaState::origin)?);
        running.or_else(|| Some(self.state.lock().inherited.as_ref()?.position.origin))
    }

    /// Whether a bootstrap by this node could strand the data of an unlisted member.
    pub(super) fn may_strand_unlisted(&self) -> bool {
        self.options.auto_join.is_some()
            && self.data_dir.is_some()
            && self.state.lock().inherited.is_none()
    }
}

/// Why an unlisted node may not join: it would discard data that this cluster never had. A restore
/// accepts that loss.
pub(super) fn join_conflict(
    running: &RunningGroups,
    request: &message::JoinRequest,
) -> Option<String> {
    let theirs = ClusterId::from_bytes(&request.unlisted_origin)?;
    let name = &request.member.as_ref().filter(|it| is_valid_name(&it.name))?.name;
    let own = read_meta(running, MetaState::origin)??;
    // Only a restore bootstraps a cluster of one member that others join.
    let is_restored = read_meta(running, |meta| meta.initial_members().len() == 1)?;
    (own != theirs && !is_restored).then(|| {
        format!(
            "member `{name}` stores data of cluster {theirs}, but the listed members have started \
             cluster {own} without it; {REMEDY}; if you no longer need that data, move the data \
             directory of `{name}` away"
        )
    })
}

fn read_meta<T>(running: &RunningGroups, read: impl FnOnce(&MetaState) -> T) -> Option<T> {
    running.meta.machine().read(|state| state.meta().map(read))
}
