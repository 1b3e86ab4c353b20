//! What a node has of an earlier cluster's group 0, so that the next one can begin with it.
//!
//! Group 0 is on the disk whatever the counters are. A node that cannot go on as who it was has it all
//! the same: in `groups/0`, or, if another founding came to nothing since, in `lost/0`. It is told to
//! the others ([`birth`](crate::birth)), whose latest is what the next group 0 begins with.

use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;

use super::resident::Resident;
use crate::birth::Position;
use crate::durable::{self, NotOpened, Opened, Whole, Why};
use crate::group::Group;
use crate::machine::View;
use crate::meta::{META_GROUP, Meta, Spec};
use crate::snapshot::SnapshotData;
use crate::types::{LogId, Membership, NodeId, SnapshotMeta};

/// The state of an earlier cluster's group 0, with every entry of its log.
#[derive(Clone, Debug)]
pub(super) struct Legacy {
    pub(super) position: Position,
    meta: Meta,
}

impl Legacy {
    /// Nothing if the group never knew of a cluster.
    fn new(last: Option<LogId>, meta: Meta) -> Option<Self> {
        let position =
            Position { origin: meta.origin()?, last: last?, level: meta.spec()?.level() };
        Some(Self { position, meta })
    }

    /// What a group 0 has that was running a moment ago.
    fn of_group(group: &Group) -> Option<Self> {
        let (applied, view) = group.machine().view_at();
        let View::Meta(mut meta) = view else { return None };
        for entry in group.log().range(applied.map_or(0, |applied| applied.index + 1)..) {
            if let EntryPayload::Normal(data) = entry.payload {
                meta.apply(&data.0);
            }
        }
        Self::new(group.log().figures().last.or(applied), meta)
    }

    /// Whether this one takes the other's place: it is of another line, or not older.
    fn replaces(&self, other: &Self) -> bool {
        let (own, other) = (self.position, other.position);
        own.origin != other.origin || own.last >= other.last
    }

    /// Has group 0 of a cluster that this node founds begin with it.
    pub(super) async fn begin(
        &self,
        spec: &Spec,
        group: &mut Opened,
        own: NodeId,
    ) -> std::io::Result<()> {
        let last = self.position.last;
        let members = spec.members().iter().map(|start| (start.id, start.member.clone()));
        let members: std::collections::BTreeMap<_, _> = members.collect();
        let last_membership = Membership::new(Some(last), members.into());
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let state = SnapshotData::new(View::Meta(self.meta.inherited(spec)));
        group.begin_with(meta, state, own).await
    }
}

/// Where a node has what an earlier cluster left.
#[derive(Clone, Debug, Default)]
pub(super) struct Left {
    pub(super) legacy: Option<Arc<Legacy>>,
    /// It is among the files that were put aside, which must stay then.
    pub(super) is_aside: bool,
}

impl Resident {
    /// Reads what this node's folder has of an earlier cluster. Before anybody asks for it.
    ///
    /// # Errors
    ///
    /// If the folder cannot be read: a founding without it could lose what only this node has.
    pub(super) async fn read_legacy(&self) -> Result<(), String> {
        let Some(files) = &self.files else { return Ok(()) };
        let here = self.legacy_in(&files.group(META_GROUP)).await?;
        let aside = self.legacy_in(&files.lost(META_GROUP)).await?;
        let is_aside = match (&here, &aside) {
            (Some(here), Some(aside)) => !here.replaces(aside),
            (here, _) => here.is_none(),
        };
        let legacy = if is_aside { aside } else { here }.map(Arc::new);
        if let Some(Legacy { position, meta }) = legacy.as_deref() {
            tracing::info!(
                event = "inherited_state_found",
                origin = %position.origin,
                last = %position.last,
                records = meta.records().len(),
                "this node has state from an earlier cluster"
            );
        }
        let is_aside = is_aside && legacy.is_some();
        self.state.lock().left = Left { legacy, is_aside };
        Ok(())
    }

    async fn legacy_in(&self, folder: &Path) -> Result<Option<Legacy>, String> {
        match durable::whole(folder, &self.clock, self.work).await {
            Ok(Some(Whole { last, view: View::Meta(meta), .. })) => {
                Ok(Legacy::new(Some(last), meta))
            }
            Ok(_) => Ok(None),
            Err(error @ NotOpened { why: Why::Io(_) | Why::InUse, .. }) => Err(error.to_string()),
            // As good as a lost disk: a majority has what was acknowledged.
            Err(error) => {
                tracing::error!(event = "inherited_state_unreadable", %error);
                Ok(None)
            }
        }
    }

    /// Notes what a group 0 has that this node gives up.
    pub(super) fn keep_legacy(&self, group: &Group) {
        let Some(legacy) = Legacy::of_group(group) else { return };
        let mut state = self.state.lock();
        if state.left.legacy.as_ref().is_none_or(|before| legacy.replaces(before)) {
            state.left = Left { legacy: Some(Arc::new(legacy)), is_aside: false };
        }
    }
}
