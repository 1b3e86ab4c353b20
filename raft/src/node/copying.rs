//! Copies of a cluster's state: taken from a node that runs, and gone on from when a majority of a
//! cluster is lost for good.
//!
//! A copy is a folder like a node's own, but nobody can go on in it as the node that wrote it: what is
//! made of it is another cluster, of this node alone at first. The others join as new nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::Config;
use tollgate_core::time::Clock;

use super::files::{Data, Files};
use super::resident::Resident;
use super::running::Running;
use crate::birth;
use crate::durable::{self, Durability, Identity, Opened, Whole};
use crate::group::GroupId;
use crate::log::Retention;
use crate::machine::{Unwatched, View};
use crate::meta::{ClusterId, META_GROUP, Spec, Start};
use crate::snapshot::{SnapshotData, Whose, Work};
use crate::types::{Member, Membership, SnapshotMeta};

/// Writes the state of every group into `folder`, which must be empty or not there.
pub(super) async fn copy(resident: &Resident, folder: PathBuf) -> Result<(), String> {
    let running = resident.running().ok_or("this node is a member of no cluster")?;
    if folder.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(format!("{} is not empty", folder.display()));
    }
    // Nobody may go on by it as the node that this one is.
    let files = Files::open(&Data { folder, durability: Durability::Memory }, None);
    let files = files.map_err(|error| error.to_string())?;
    for group in &running.groups {
        let snapshot = group.machine().snapshot();
        let whose = Whose { cluster: running.cluster, group: group.id() };
        let mut opened =
            open(&files.group(group.id()), whose, &resident.clock, resident.work).await?;
        let begun = opened.begin_with(snapshot.meta, snapshot.snapshot, running.id).await;
        begun.map_err(|error| error.to_string())?;
        closed(opened).await?;
    }
    let name = &resident.options.name;
    files.note(running.cluster, name, running.id, true).map_err(|error| error.to_string())
}

impl Resident {
    /// Founds another cluster, of this node alone, that has what the copy in `from` has. The names of
    /// the old one may join it.
    pub(super) async fn recover(&self, from: &Path) -> Result<Arc<Running>, String> {
        let heard = birth::hello(&self.peers, &self.own()).await;
        if let Some(other) = heard.values().find(|answer| answer.cluster.is_some()) {
            return Err(format!(
                "{} is a member of a cluster: nothing is recovered beside it. End it first, if it cannot \
                 go on",
                other.name
            ));
        }
        let at = from.display();
        let identity = Identity::read(from).map_err(|error| format!("{at}: {error}"))?;
        let identity = identity.ok_or_else(|| format!("{at} has no backup of a cluster"))?;
        let id = self.state.lock().id;
        let mut cluster = [0; 16];
        (self.random)(&mut cluster).map_err(|error| error.to_string())?;
        let cluster = ClusterId(u128::from_be_bytes(cluster));
        let address = self.options.peers.get(&self.options.name).cloned().unwrap_or_default();
        let own = Start { id, member: Member { name: self.options.name.clone(), address } };
        let (mut states, mut spec) = (Vec::new(), None);
        while spec.as_ref().is_none_or(|spec: &Spec| states.len() <= spec.groups() as usize) {
            let group = GroupId::try_from(states.len()).unwrap_or(GroupId::MAX);
            let folder = from.join(Files::group_of(group));
            if !folder.exists() {
                return Err(format!("{at} lacks group {group}"));
            }
            let whole = durable::whole(&folder, &self.clock, self.work).await;
            let whole = whole.map_err(|error| error.to_string())?;
            let Whole { whose, last, view } =
                whole.ok_or_else(|| format!("{at}: group {group} is empty"))?;
            if whose != (Whose { cluster: identity.cluster, group }) {
                return Err(format!("{at}: group {group} is another's: {}", whose.cluster));
            }
            let view = match view {
                View::Meta(old) => {
                    let known = old.spec().ok_or_else(|| format!("{at} knows of no cluster"))?;
                    let recovered = known.recovered(cluster, own.clone());
                    let meta = old.inherited(&recovered);
                    spec = Some(recovered);
                    View::Meta(meta)
                }
                counters => counters,
            };
            states.push((last, view));
        }
        let spec = spec.ok_or("no group 0")?;
        self.read_legacy().await?;
        self.begin_files(cluster, id).await?;
        let mut opened = Vec::new();
        for (group, (last, view)) in (META_GROUP..).zip(states) {
            let mut next =
                self.open_group(cluster, group).await.map_err(|error| error.to_string())?;
            let members = BTreeMap::from([(id, own.member.clone())]);
            let last_membership = Membership::new(Some(last), members.into());
            let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
            let begun = next.begin_with(meta, SnapshotData::new(view), id).await;
            begun.map_err(|error| error.to_string())?;
            opened.push(next);
        }
        let config = Config { enable_elect: false, ..Config::clone(&self.config) };
        let running = Running::start(self, id, spec, None, opened, &Arc::new(config)).await?;
        self.state.lock().running = Some(Arc::clone(&running));
        tracing::warn!(event = "cluster_recovered", %cluster, from = %at);
        Ok(running)
    }
}

async fn open(
    folder: &Path,
    whose: Whose,
    clock: &Arc<dyn Clock>,
    work: Work,
) -> Result<Opened, String> {
    let options = durable::Options {
        whose,
        durability: Durability::Disk,
        retention: Retention::default(),
        clock: Arc::clone(clock),
        watcher: Arc::new(Unwatched),
        work,
    };
    durable::open(folder, options).await.map_err(|error| error.to_string())
}

/// Lets go of a folder, once everything is on the disk.
pub(super) async fn closed(opened: Opened) -> Result<(), String> {
    let Opened { log, store, keeper, .. } = opened;
    drop((log, store));
    keeper.closed().await.map_err(|error| error.to_string())
}
