//! Group 0 state inherited from an earlier cluster, which seeds the next one.
//!
//! Group 0 is on disk whatever the counters' durability, so even a node that cannot resume has it:
//! in `groups/0` or, after a failed bootstrap, in `lost/0`. Nodes report it to each other
//! ([`bootstrap`](crate::bootstrap)), and the latest seeds the next group 0.

use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;

use super::inner::NodeInner;
use crate::bootstrap::InheritedPosition;
use crate::durable::{self, GroupStorage, OpenError, RecoveryError, SalvagedGroup};
use crate::events::{self, log};
use crate::group::Group;
use crate::machine::StateView;
use crate::meta::{ClusterSpec, META_GROUP, MetaState};
use crate::snapshot::SnapshotData;
use crate::types::{LogId, Membership, NodeId, SnapshotMeta};

/// The state of an earlier cluster's group 0, with every entry of its log.
#[derive(Clone, Debug)]
pub(super) struct InheritedState {
    pub(super) position: InheritedPosition,
    meta: MetaState,
}

impl InheritedState {
    /// `None` if the group was never bootstrapped.
    fn new(last: Option<LogId>, meta: MetaState) -> Option<Self> {
        let position =
            InheritedPosition { origin: meta.origin()?, last: last?, level: meta.spec()?.level() };
        Some(Self { position, meta })
    }

    /// Captures the state of a group 0 that just stopped.
    fn from_group(group: &Group) -> Option<Self> {
        let (applied, view) = group.machine().view_at();
        let StateView::Meta(mut meta) = view else { return None };
        for entry in group.log().range(applied.map_or(0, |applied| applied.index + 1)..) {
            if let EntryPayload::Normal(data) = entry.payload {
                meta.apply(&data.0);
            }
        }
        Self::new(group.log().stats().last.or(applied), meta)
    }

    /// Whether this supersedes the other: it has another lineage, or is not older.
    fn replaces(&self, other: &Self) -> bool {
        let (local, other) = (self.position, other.position);
        local.origin != other.origin || local.last >= other.last
    }

    /// Seeds group 0 of a cluster that this node bootstraps.
    pub(super) async fn seed(
        &self,
        spec: &ClusterSpec,
        group: &mut GroupStorage,
        local: NodeId,
    ) -> std::io::Result<()> {
        let last = self.position.last;
        let members =
            spec.members().iter().map(|incarnation| (incarnation.id, incarnation.member.clone()));
        let members: std::collections::BTreeMap<_, _> = members.collect();
        let last_membership = Membership::new(Some(last), members.into());
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let state = SnapshotData::new(StateView::Meta(self.meta.inherited(spec)));
        group.seed(meta, state, local).await
    }
}

/// A node's inherited state and its location.
#[derive(Clone, Debug, Default)]
pub(super) struct Inheritance {
    pub(super) inherited: Option<Arc<InheritedState>>,
    /// Whether the state is in the files that were set aside, which must then be kept.
    pub(super) is_aside: bool,
}

impl NodeInner {
    /// Loads the inherited state from the data directory, before peers are served.
    ///
    /// # Errors
    ///
    /// If the folder cannot be read: bootstrapping without it could lose what only this node has.
    pub(super) async fn load_inherited(&self) -> Result<(), String> {
        let Some(files) = &self.data_dir else { return Ok(()) };
        let current = self.read_inherited(&files.group_dir(META_GROUP)).await?;
        let aside = self.read_inherited(&files.lost_dir(META_GROUP)).await?;
        let is_aside = match (&current, &aside) {
            (Some(current), Some(aside)) => !current.replaces(aside),
            (current, _) => current.is_none(),
        };
        let inherited = if is_aside { aside } else { current }.map(Arc::new);
        if let Some(InheritedState { position, meta }) = inherited.as_deref() {
            log!(
                events::INHERITED_STATE_FOUND,
                origin = %position.origin,
                last = %position.last,
                records = meta.records().len(),
                "found stored records, such as API keys, from a previous run"
            );
        }
        let is_aside = is_aside && inherited.is_some();
        self.state.lock().inheritance = Inheritance { inherited, is_aside };
        Ok(())
    }

    async fn read_inherited(&self, dir: &Path) -> Result<Option<InheritedState>, String> {
        match durable::salvage(dir, &self.clock, self.executor, durable::Tolerance::None).await {
            Ok(Some(SalvagedGroup { last, view: StateView::Meta(meta), .. })) => {
                Ok(InheritedState::new(Some(last), meta))
            }
            Ok(_) => Ok(None),
            Err(error @ OpenError { reason: RecoveryError::Io(_) | RecoveryError::InUse, .. }) => {
                Err(error.to_string())
            }
            // Treat it as a lost disk: a majority has everything acknowledged.
            Err(error) => {
                log!(
                    events::INHERITED_STATE_UNREADABLE,
                    %error,
                    "ignoring unreadable records, such as API keys, from a previous run; check \
                     the disk"
                );
                Ok(None)
            }
        }
    }

    /// Retains the state of a group 0 that this node abandons.
    pub(super) fn inherit_from(&self, group: &Group) {
        let Some(inherited) = InheritedState::from_group(group) else { return };
        let mut state = self.state.lock();
        if state.inheritance.inherited.as_ref().is_none_or(|before| inherited.replaces(before)) {
            state.inheritance =
                Inheritance { inherited: Some(Arc::new(inherited)), is_aside: false };
        }
    }
}
