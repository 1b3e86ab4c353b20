//! Keeps a cluster that began without its members' data from serving as if that had never existed.
//!
//! Nodes without data cannot tell a first start from the loss of their disks, nor a restore from a
//! forgotten flag. So members name their data in every hello. That forbids an empty bootstrap, and
//! *fences* a cluster that has begun already: Raft runs on, but no member decides or reports.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_proto::peer as message;

use super::Cluster;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::recovery::REMEDY;
use crate::meta::{ClusterId, MEMBERS_MAX, MetaState, is_valid_name};

/// How long an empty bootstrap waits for calls: a member without a leader calls four times a second.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an unlisted member's call counts, so that its restart lifts no fence.
const RETENTION: Duration = Duration::from_secs(12);

/// The age up to which an unlisted member fences a cluster. An older cluster has bills of its own,
/// and must not stop because it scales up onto a forgotten volume.
const NEW_CLUSTER_AGE: Duration = Duration::from_hours(24);

/// The data that other members have named, and whether it fences this node.
#[derive(Debug, Default)]
pub(super) struct Fence {
    claims: Mutex<BTreeMap<String, Claim>>,
    /// The conflict that `claims` show. Peers never pass it on, so it ends with its cause.
    conflict: Mutex<Option<String>>,
    is_up: AtomicBool,
}

/// A member's stored data.
#[derive(Debug)]
struct Claim {
    origin: ClusterId,
    /// `None` for a listed member: it exits when it is refused, but has to return.
    expiry: Option<Monotonic>,
}

impl Fence {
    pub(super) fn conflict(&self) -> Option<String> {
        self.conflict.lock().clone()
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Relaxed)
    }
}

impl Cluster {
    /// Whether this node must not use its state: it was removed, or members have conflicting data.
    pub fn is_fenced(&self) -> bool {
        self.inner.is_fenced()
    }
}

impl NodeInner {
    pub(super) fn is_fenced(&self) -> bool {
        self.is_removed() || self.fence.is_up()
    }

    /// See [`crate::bootstrap::LocalNode::stored_origin`].
    pub(super) fn stored_origin(&self) -> Option<ClusterId> {
        let is_unlisted = self.options.is_unlisted(&self.options.name);
        if !(self.is_durable() || is_unlisted && self.stores_records()) {
            return None;
        }
        let running = self.running().and_then(|running| read_meta(&running, MetaState::origin)?);
        running.or_else(|| Some(self.state.lock().inherited.as_ref()?.position.origin))
    }

    /// Notes the data that a caller names, or that it has none.
    pub(super) fn observe_claim(&self, request: &message::HelloRequest) {
        let name = &request.name;
        let is_unlisted = self.options.is_unlisted(name) && is_valid_name(name);
        if !is_unlisted && !self.options.peers.contains_key(name) {
            return;
        }
        let origin = ClusterId::from_bytes(&request.stored_origin);
        let expiry = is_unlisted.then(|| self.clock.monotonic().plus(RETENTION));
        let mut claims = self.fence.claims.lock();
        let before = claims.remove(name).map(|claim| claim.origin);
        if let Some(origin) = origin.filter(|_| claims.len() < 2 * MEMBERS_MAX) {
            claims.insert(name.clone(), Claim { origin, expiry });
        }
        drop(claims);
        if before != origin {
            self.update_fence();
        }
    }

    /// Raises or lifts the fence, and returns the reason while it is up.
    pub(super) fn update_fence(&self) -> Option<String> {
        let conflict = self.running().and_then(|running| self.find_conflict(&running));
        self.fence.conflict.lock().clone_from(&conflict);
        let reason = conflict.or_else(|| self.reported_conflict());
        self.fence.is_up.store(reason.is_some(), Ordering::Relaxed);
        reason
    }

    /// A conflict that a peer has found. A member with other data calls only the listed ones.
    pub(super) fn reported_conflict(&self) -> Option<String> {
        let mut reports = self.known_peers().into_values().filter_map(|peer| peer.report());
        let report = reports.find(|it| it.name != self.options.name && !it.conflict.is_empty())?;
        Some(report.conflict.clone())
    }

    fn find_conflict(&self, running: &RunningGroups) -> Option<String> {
        let own = read_meta(running, MetaState::origin)??;
        let (unlisted, listed) = self.claimants(Some(own));
        if is_restored(running) {
            let members = running.membership.spec().names();
            let is_alone =
                members.iter().all(|it| *it == self.options.name || self.options.is_unlisted(it));
            return (is_alone && 2 * listed.len() >= self.options.peers.len()).then(|| {
                format!(
                    "member `{}` does not serve its restored data, because other members ({}) store \
                     data that may be newer; to keep the restored data, start them with empty data \
                     directories; to keep theirs, start `{0}` with an empty one and without \
                     `--recover-from`",
                    self.options.name,
                    listed.join(", ")
                )
            });
        }
        let is_new = || {
            let now = self.majority_time().map_or_else(|| self.clock.wall(), |it| it.earliest);
            own.is_created_within(NEW_CLUSTER_AGE, now)
        };
        (!unlisted.is_empty() && (self.fence.is_up() || is_new())).then(|| {
            format!(
                "the cluster does not serve, because it has started empty although unlisted members \
                 ({}) store an earlier one; {REMEDY}; to go on without their data, stop them and \
                 move their data directories away",
                unlisted.join(", ")
            )
        })
    }

    /// The unlisted and the listed members whose data has another origin than `own`.
    fn claimants(&self, own: Option<ClusterId>) -> (Vec<String>, Vec<String>) {
        let now = self.clock.monotonic();
        let mut claims = self.fence.claims.lock();
        claims.retain(|_, claim| claim.expiry.is_none_or(|expiry| now < expiry));
        let others = claims
            .iter()
            .filter(|(name, claim)| **name != self.options.name && Some(claim.origin) != own);
        others.map(|(name, _)| name.clone()).partition(|name| self.options.is_unlisted(name))
    }

    /// Refuses a bootstrap without inherited state while an unlisted member has data.
    pub(super) fn check_empty_bootstrap(&self) -> Result<(), String> {
        let (unlisted, _) = self.claimants(None);
        if unlisted.is_empty() {
            return Ok(());
        }
        Err(format!(
            "all listed members have started without data, but unlisted members ({}) store a \
             cluster; {REMEDY}; to start empty, move their data directories away",
            unlisted.join(", ")
        ))
    }

    /// Whether a bootstrap by this node could strand the data of an unlisted member.
    pub(super) fn may_strand_unlisted(&self) -> bool {
        self.options.auto_join.is_some()
            && self.data_dir.is_some()
            && self.state.lock().inherited.is_none()
    }

    /// Why an unlisted node may not join: it would discard data that this cluster never had. A
    /// restore accepts that loss.
    pub(super) fn join_conflict(
        &self,
        running: &RunningGroups,
        request: &message::JoinRequest,
    ) -> Option<String> {
        let theirs = ClusterId::from_bytes(&request.stored_origin)?;
        let name = &request.member.as_ref().filter(|it| is_valid_name(&it.name))?.name;
        let own = read_meta(running, MetaState::origin)??;
        (self.options.is_unlisted(name) && own != theirs && !is_restored(running)).then(|| {
            format!(
                "member `{name}` stores data of cluster {theirs}, but the listed members have \
                 started cluster {own} without it; {REMEDY}; if you no longer need that data, move \
                 the data directory of `{name}` away"
            )
        })
    }
}

/// Only a restore bootstraps a cluster of one member that others join.
fn is_restored(running: &RunningGroups) -> bool {
    read_meta(running, |meta| meta.initial_members().len() == 1) == Some(true)
}

fn read_meta<T>(running: &RunningGroups, read: impl FnOnce(&MetaState) -> T) -> Option<T> {
    running.meta.machine().read(|state| state.meta().map(read))
}
