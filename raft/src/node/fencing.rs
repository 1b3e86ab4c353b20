//! Keeps a cluster that began without its members' data from serving as if that had never existed.
//!
//! Nodes without data cannot tell a first start from the loss of their disks, nor a restore from a
//! forgotten flag. So members name their data in every hello. That forbids an empty bootstrap, and
//! *fences* a cluster that has begun already: Raft runs on, but no member decides or reports.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_proto::peer as message;
use tonic::Status;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::options::{NodeOptions, StartError};
use super::recovery::REMEDY;
use super::{Cluster, claimants};
use crate::meta::{ClusterId, MEMBERS_MAX, MetaState, is_valid_name};

/// How long an empty bootstrap waits for calls: a member without a leader calls four times a second.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an unlisted member's call counts, unless it has fenced the cluster.
const RETENTION: Duration = Duration::from_secs(12);

/// The age up to which an unlisted member fences a cluster. An older cluster has bills of its own,
/// and must not stop because it scales up onto a forgotten volume.
const NEW_CLUSTER_AGE: Duration = Duration::from_hours(24);

/// The origin of data that has not been read.
pub(super) const UNKNOWN_ORIGIN: ClusterId = ClusterId(0);

/// The data that other members have named, and whether it fences this node.
#[derive(Debug, Default)]
pub(super) struct Fence {
    claims: Mutex<BTreeMap<String, Claim>>,
    /// The conflict that `claims` show. Peers never pass it on, so it ends with its cause.
    conflict: Mutex<Option<String>>,
    is_up: AtomicBool,
    /// The names that [`claimants`] has stored.
    stored: Mutex<Vec<String>>,
}

/// A member's stored data.
#[derive(Debug)]
struct Claim {
    origin: ClusterId,
    /// `None` for a listed member: it exits when it is refused, but has to return.
    expiry: Option<Monotonic>,
}

impl Fence {
    /// Begins with the claims that an earlier run has stored, unless this one restores.
    pub(super) fn load(options: &NodeOptions) -> Result<Self, StartError> {
        let Some(data) = options.data.as_ref().filter(|_| options.recover_from.is_none()) else {
            return Ok(Self::default());
        };
        let mut names = claimants::load(&data.dir)
            .map_err(|error| StartError::Dir(data.dir.display().to_string(), error))?;
        names.retain(|name| options.peers.contains_key(name) || options.is_unlisted(name));
        let claim = |name: &String| (name.clone(), Claim { origin: UNKNOWN_ORIGIN, expiry: None });
        let claims = Mutex::new(names.iter().map(claim).collect());
        Ok(Self { claims, stored: Mutex::new(names), ..Self::default() })
    }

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
        if !self.is_durable() && !self.stores_records() {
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
        if origin == Some(UNKNOWN_ORIGIN) {
            return;
        }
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
            let listed = if self.is_alone(running) { listed } else { Vec::new() };
            self.store_claimants(&listed);
            return (2 * listed.len() >= self.options.peers.len()).then(|| {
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
            let wall = self.majority_time().map_or_else(|| self.clock.wall(), |it| it.earliest);
            // The groups' time does not follow a step of the machines' clocks.
            let times = running.slots.iter().skip(1).filter_map(|slot| Some(slot.now()?.epoch));
            times.chain([wall]).any(|now| own.is_created_within(NEW_CLUSTER_AGE, now))
        };
        let was_fenced = self.fence.is_up() || !self.fence.stored.lock().is_empty();
        let is_fenced = !unlisted.is_empty() && (was_fenced || is_new());
        self.store_claimants(if is_fenced { &unlisted } else { &[] });
        is_fenced.then(|| {
            format!(
                "the cluster does not serve, because it has started empty although unlisted members \
                 ({}) store an earlier one; restore a backup or only their directories with `tollgate \
                 serve --recover-from PATH`, or accept the loss by starting them with empty data \
                 directories",
                unlisted.join(", ")
            )
        })
    }

    /// The unlisted and the listed members whose data has another origin than `own`.
    fn claimants(&self, own: Option<ClusterId>) -> (Vec<String>, Vec<String>) {
        let now = self.clock.monotonic();
        let stored = self.fence.stored.lock().clone();
        let mut claims = self.fence.claims.lock();
        claims.retain(|name, claim| {
            stored.contains(name) || claim.expiry.is_none_or(|expiry| now < expiry)
        });
        let others = claims
            .iter()
            .filter(|(name, claim)| **name != self.options.name && Some(claim.origin) != own);
        others.map(|(name, _)| name.clone()).partition(|name| self.options.is_unlisted(name))
    }

    /// Refuses a bootstrap without inherited state if the operator or an unlisted member knows of data.
    pub(super) fn check_empty_bootstrap(&self) -> Result<(), String> {
        if let Some(requirement) = &self.options.requires_data {
            let data = self.options.data.as_ref();
            let root = data.and_then(|data| data.dir.parent()).unwrap_or(Path::new(""));
            let finding = format!("no listed member has data in {}", root.display());
            return Err(requirement.refusal(finding));
        }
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

    /// Why a node may not join: it would discard data that this cluster never had. A restore accepts
    /// that loss once a second listed member has joined.
    ///
    /// # Errors
    ///
    /// If the node must wait instead.
    pub(super) fn join_conflict(
        &self,
        running: &RunningGroups,
        request: &message::JoinRequest,
    ) -> Result<Option<String>, Status> {
        let theirs = ClusterId::from_bytes(&request.stored_origin);
        let own = read_meta(running, MetaState::origin).flatten();
        let Some((own, theirs)) = own.zip(theirs).filter(|(own, theirs)| own != theirs) else {
            return Ok(None);
        };
        let name = request.member.as_ref().map(|it| &it.name).filter(|it| is_valid_name(it));
        let Some(name) = name else { return Ok(None) };
        match (is_restored(running), self.options.is_unlisted(name)) {
            (true, _) if !self.is_alone(running) => Ok(None),
            (true, true) => {
                Err(Status::unavailable("the listed members must join a restored cluster first"))
            }
            (true, false) => Ok(Some(format!(
                "member `{name}` stores data of cluster {theirs}, which may be newer than what member \
                 `{}` has restored; move away the data directories of the cluster that you no longer \
                 need",
                self.options.name
            ))),
            // A refused node exits, and a listed member that is down now would not hear of it.
            (false, true) if let Some(reason) = self.update_fence() => {
                Err(Status::unavailable(reason))
            }
            (false, true) => Ok(Some(format!(
                "member `{name}` stores data of cluster {theirs}, but the listed members have \
                 started cluster {own} without it; {REMEDY}; if you no longer need that data, move \
                 the data directory of `{name}` away"
            ))),
            (false, false) => Ok(None),
        }
    }

    /// Whether this node has restored a cluster that no other listed node has joined yet.
    pub(super) fn awaits_listed(&self, running: &RunningGroups) -> bool {
        self.options.peers.len() > 1 && is_restored(running) && self.is_alone(running)
    }

    /// Whether no other listed node is a member.
    fn is_alone(&self, running: &RunningGroups) -> bool {
        let members = running.membership.spec().names();
        members.iter().all(|it| *it == self.options.name || self.options.is_unlisted(it))
    }

    /// Keeps the claims that fence this node until their members withdraw them. It blocks on the
    /// disk, but only when they change. After a failure, the next call tries again.
    fn store_claimants(&self, names: &[String]) {
        let Some(data) = &self.options.data else { return };
        let mut stored = self.fence.stored.lock();
        if *stored != names && claimants::store(&data.dir, names).is_ok() {
            *stored = names.to_vec();
        }
    }
}

/// Only a restore bootstraps a cluster of one member that others join.
fn is_restored(running: &RunningGroups) -> bool {
    read_meta(running, |meta| meta.initial_members().len() == 1) == Some(true)
}

fn read_meta<T>(running: &RunningGroups, read: impl FnOnce(&MetaState) -> T) -> Option<T> {
    running.meta.machine().read(|state| state.meta().map(read))
}
