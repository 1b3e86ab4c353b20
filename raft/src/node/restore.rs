//! `--recover-from`: bootstraps a new cluster of this node alone, which the other members then join.
//!
//! The sources are read and checked completely before the data directory changes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_core::replica::{Replica, View};

use super::division::Division;
use super::fencing::UNKNOWN_ORIGIN;
use super::groups::{RunningGroups, StoredGroups};
use super::inner::NodeInner;
use super::levels::refuse_outdated_peers;
use super::stranded::needs_disk;
use crate::backup::{self, Backup, DirReader, ReadNodeCounters, Replacement};
use crate::bootstrap;
use crate::events::{self, log};
use crate::machine::StateView;
use crate::meta::{ClusterId, ClusterSpec, Incarnation, LEVEL_MIN, META_GROUP, MetaState};
use crate::snapshot::SnapshotData;
use crate::types::{Member, Membership, SnapshotMeta, log_id};

/// The sources and the target of a restore.
#[derive(Clone, Debug)]
pub struct Recovery {
    /// One backup file, or snapshots and data directories.
    pub sources: Vec<PathBuf>,
    /// Reads a source that is a single node's directory.
    pub read_node: ReadNodeCounters,
    /// The ledger that receives the counters.
    pub target: RecoveryTarget,
}

/// The kind of ledger that a restore fills.
#[derive(Clone, Copy, Debug)]
pub enum RecoveryTarget {
    /// A single node, whose counters this function writes into a data directory.
    Node(fn(&Path, Backup) -> io::Result<()>),
    /// The groups of a cluster.
    Cluster {
        /// Whether the operator chose the number of groups.
        is_group_count_set: bool,
        /// Whether several values of a descriptor may share a counter.
        has_shared_counters: bool,
    },
}

impl NodeInner {
    /// Bootstraps a cluster from a backup. The other configured members may join it.
    pub(super) async fn recover(&self, recovery: &Recovery) -> Result<Arc<RunningGroups>, String> {
        let peers_level = self.check_peers().await?;
        self.change_files(|files| files.undo()).await?;
        let mut backup = self.read_sources(recovery).await?;
        let level = backup.meta.spec().map_or(LEVEL_MIN, |spec| spec.level());
        if level > self.options.level() {
            return Err(format!(
                "the backup requires feature level {level}, but this node supports at most {}; \
                 upgrade this node, or raise `max_feature_level`",
                self.options.level()
            ));
        }
        let (groups, is_unchanged) = self.regroup(&mut backup, recovery.target).await?;
        let (spec, local) = self.new_cluster(&backup, groups.len() as u32, is_unchanged)?;
        let spec = spec.with_level(level.max(peers_level)).unwrap_or(spec);
        let meta = backup.meta.restored(&spec);
        for loss in &backup.losses {
            log!(events::RESTORED_WITH_LOSS, loss, "the restored data may be incomplete");
        }
        self.change_files(|files| files.begin()).await?;
        let storage = self.seed_groups(spec.cluster(), &local, meta, groups).await?;
        if let RecoveryTarget::Node(write) = recovery.target {
            self.change_files(move |files| write(&files.0, backup)).await?;
        }
        let sources = recovery.sources.clone();
        let replaced = self.change_files(move |files| files.commit(&sources)).await?;
        let running = RunningGroups::start(self, local.id, spec, None, storage).await?;
        self.state.lock().running = Some(Arc::clone(&running));
        let from: Vec<_> = recovery.sources.iter().map(|it| it.display().to_string()).collect();
        let old = replaced.map(|dir| format!(", and kept the old files in {}", dir.display()));
        let others = match self.is_single() {
            true => "",
            false => "start the other members with empty data directories, and ",
        };
        log!(
            events::CLUSTER_RECOVERED,
            cluster = %running.cluster,
            from = from.join(", "),
            "restored the data{}; {others}omit `--recover-from` at the next start",
            old.unwrap_or_default()
        );
        Ok(running)
    }

    /// Refuses to start a second cluster. Returns the feature level that the waiting nodes support.
    async fn check_peers(&self) -> Result<u32, String> {
        let mut local = self.local();
        local.peers.remove(&local.name);
        // A call without data would lift the fence that this node's data has raised.
        local.stored_origin = Some(UNKNOWN_ORIGIN);
        let responses = bootstrap::hello_all(&self.peers, &local).await;
        refuse_outdated_peers(self)?;
        if let Some(other) = responses.values().find(|peer| peer.cluster.is_some()) {
            return Err(format!(
                "cannot use `--recover-from` while node `{}` is still running in a cluster; omit \
                 the flag to join that cluster, or stop all of its members first",
                other.name
            ));
        }
        if let Some(other) = responses.values().find(|peer| peer.inherited.is_some()) {
            return Err(format!(
                "cannot use `--recover-from` while node `{}` waits with stored data, which may be \
                 newer; omit the flag, or stop that node and move its data directory away",
                other.name
            ));
        }
        Ok(responses.values().map(|peer| peer.level).fold(self.options.level(), u32::min))
    }

    async fn read_sources(&self, recovery: &Recovery) -> Result<Backup, String> {
        if let [file] = &recovery.sources[..]
            && !file.is_dir()
        {
            let path = file.clone();
            let read = move || backup::read(&mut BufReader::new(File::open(path)?));
            let read = self.executor.run(read).await;
            return read.map_err(|error| format!("cannot restore {}: {error}", file.display()));
        }
        let clock = Arc::clone(&self.clock);
        let reader = DirReader::open(&recovery.sources, false, clock, self.executor)?;
        reader.read(recovery.read_node).await
    }

    /// The counter groups of the new cluster, and whether they are the backup's own.
    async fn regroup(
        &self,
        backup: &mut Backup,
        target: RecoveryTarget,
    ) -> Result<(Vec<View>, bool), String> {
        let RecoveryTarget::Cluster { is_group_count_set, has_shared_counters } = target else {
            return Ok((vec![Replica::new().view()], false));
        };
        let groups = std::mem::take(&mut backup.groups);
        if !self.is_durable() && groups.iter().any(|view| view.totals().durable > 0) {
            return Err(needs_disk("the backup"));
        }
        let stored = groups.len() as u32;
        let wanted = self.options.groups;
        let mut division = Division { stored, wanted, secret: backup.secret, has_shared_counters };
        if let Some(label) = division.obstacle(&groups) {
            let reason = format!(
                "cannot divide the counters into {wanted} Raft groups: the group of `{label}` is \
                 unknown, because its first value is too long or shared"
            );
            if is_group_count_set {
                return Err(format!("{reason}; set `cluster.groups` to {stored}"));
            }
            log!(events::GROUPS_NOT_DIVIDED, stored, wanted, "{reason}; keeping {stored}");
            division.wanted = stored;
        }
        if division.wanted == stored && !backup.is_single {
            return Ok((groups, true));
        }
        let bounds = self.settings.lock().bounds_of(division.wanted);
        let (groups, dropped) = self.executor.run(move || division.apply(groups, bounds)).await;
        if dropped > 0 {
            backup.losses.push(format!(
                "{dropped} evictable counters do not fit; raise `counter_store.max_size`"
            ));
        }
        Ok((groups, false))
    }

    /// The spec of the new cluster, and its only member.
    fn new_cluster(
        &self,
        backup: &Backup,
        groups: u32,
        keeps_bounds: bool,
    ) -> Result<(ClusterSpec, Incarnation), String> {
        let mut cluster = [0; 16];
        (self.random)(&mut cluster).map_err(|error| error.to_string())?;
        let cluster = ClusterId(u128::from_be_bytes(cluster));
        let bootstrap::LocalNode { name, id, mut peers, .. } = self.local();
        let address = peers.remove(&name).unwrap_or_default();
        let local = Incarnation { id, member: Member { name, address } };
        let bounds = self.settings.lock().bounds_of(groups);
        let secret = backup.secret.to_bytes();
        let sized_as = backup.meta.spec().filter(|_| keeps_bounds).map(|spec| &**spec);
        let spec = ClusterSpec::new(cluster, secret, groups, bounds, vec![local.clone()])
            .and_then(|spec| spec.restored(peers.into_keys().collect(), sized_as));
        Ok((spec.ok_or("`cluster.members` does not form a valid cluster")?, local))
    }

    async fn seed_groups(
        &self,
        cluster: ClusterId,
        local: &Incarnation,
        meta: MetaState,
        counters: Vec<View>,
    ) -> Result<StoredGroups, String> {
        self.write_identity(cluster, local.id).await?;
        let mut views = vec![StateView::Meta(meta)];
        views.extend(counters.into_iter().map(|view| StateView::Counters(Box::new(view))));
        // No log of the old cluster is compared with these, so they start anew.
        let last = Some(log_id(1, 1));
        let members = BTreeMap::from([(local.id, local.member.clone())]);
        let last_membership = Membership::new(last, members.into());
        let position = SnapshotMeta { last_log_id: last, last_membership };
        let mut storage = StoredGroups::default();
        for (group, view) in (META_GROUP..).zip(views) {
            let mut next = self.open_group(cluster, group).await.map_err(|it| it.to_string())?;
            let seeded = next.seed(position.clone(), SnapshotData::new(view), local.id).await;
            seeded.map_err(|error| format!("cannot restore Raft group {group}: {error}"))?;
            storage.replicas.insert(group, next);
        }
        Ok(storage)
    }

    /// Runs a step on the data directory, if there is one.
    async fn change_files<T: Default + Send + 'static>(
        &self,
        step: impl FnOnce(Replacement) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let Some(data) = &self.options.data else { return Ok(T::default()) };
        let files = Replacement(data.dir.clone());
        let result = self.executor.run(move || step(files)).await;
        result.map_err(|error| format!("cannot restore into {}: {error}", data.dir.display()))
    }
}
