//! Group 0 state inherited from an earlier cluster, which seeds the next one.
//!
//! Group 0 is on disk whatever the counters' durability, so even a node that cannot resume has it.
//! Nodes report it to each other ([`bootstrap`](crate::bootstrap)), and the latest seeds the
//! next group 0.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::data_dir::DataDir;
use super::inner::NodeInner;
use super::recovery::REMEDY;
use crate::bootstrap::{InheritedPosition, PeerInfo};
use crate::durable::{GroupStorage, SalvagedGroup};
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
    pub(super) fn new(last: Option<LogId>, meta: MetaState) -> Option<Self> {
        let position =
            InheritedPosition { origin: meta.origin()?, last: last?, level: meta.spec()?.level() };
        Some(Self { position, meta })
    }

    /// Captures the state of a group 0 that just stopped.
    pub(super) fn from_group(group: &Group) -> Option<Self> {
        Self::new(group.log_end().0, group.state_at_end().meta()?.clone())
    }

    /// Whether this supersedes an earlier incarnation's: it is of a later cluster, or not older.
    fn replaces(&self, earlier: &Self) -> bool {
        let cluster = |state: &Self| state.meta.spec().map(|spec| spec.cluster());
        cluster(self) != cluster(earlier) || self.position.last >= earlier.position.last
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
        let members: BTreeMap<_, _> = members.collect();
        let last_membership = Membership::new(Some(last), members.into());
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let state = SnapshotData::new(StateView::Meta(self.meta.inherited(spec)));
        group.seed(meta, state, local).await
    }
}

impl NodeInner {
    /// Retains an incarnation's group 0, unless an earlier one had more of it.
    pub(super) fn inherit(&self, found: Option<InheritedState>) {
        let Some(found) = found else { return };
        let inherited = &mut self.state.lock().inherited;
        if inherited.as_ref().is_none_or(|earlier| found.replaces(earlier)) {
            *inherited = Some(Arc::new(found));
        }
    }

    /// Inherits `lost/0`, where earlier versions kept the records during a bootstrap, if this node
    /// has no others.
    pub(super) async fn load_lost_records(&self, files: &DataDir) -> Result<(), String> {
        let is_empty = self.running().is_none() && self.state.lock().inherited.is_none();
        if is_empty
            && let Ok(Some(SalvagedGroup { last, view: StateView::Meta(meta), .. })) =
                self.read_log(&files.lost_dir(META_GROUP), false).await?
        {
            self.inherit(InheritedState::new(Some(last), meta));
        }
        Ok(())
    }

    /// Whether this node has any record in its data directory.
    pub(super) fn stores_records(&self) -> bool {
        let has_any = |meta: &MetaState| meta.records().revision() > 0;
        let is_inherited = self.state.lock().inherited.as_ref().is_some_and(|it| has_any(&it.meta));
        let is_running = self
            .running()
            .is_some_and(|it| it.meta.machine().read(|state| state.meta().is_some_and(has_any)));
        self.data_dir.is_some() && (is_inherited || is_running)
    }

    /// Refuses to bootstrap from the records of a minority, which may lack later revocations.
    pub(super) fn check_inherited(
        &self,
        responses: &BTreeMap<String, PeerInfo>,
    ) -> Result<(), String> {
        let empty = responses.values().filter(|peer| peer.inherited.is_none());
        let empty: Vec<_> = empty.map(|peer| peer.name.as_str()).collect();
        if !self.stores_records() || empty.len() <= responses.len() / 2 {
            return Ok(());
        }
        Err(format!(
            "this node's records, such as revocations, may be outdated, because most members ({}) \
             have started without their groups/0; {REMEDY}",
            empty.join(", ")
        ))
    }

    pub(super) fn log_inherited(&self) {
        if let Some(InheritedState { position, meta }) = self.state.lock().inherited.as_deref() {
            log!(
                events::INHERITED_STATE_FOUND,
                origin = %position.origin,
                last = %position.last,
                records = meta.records().len(),
                "found stored records, such as API keys, from a previous run"
            );
        }
    }
}
