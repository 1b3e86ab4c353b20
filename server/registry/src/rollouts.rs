//! Stores each rollout's state.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::watch;
use tollgate_core::time::{Wall, saturating_nanos};
use tollgate_core::traffic::{IntervalStats, Phase, Plan, Rollout, Weight};
use tollgate_proto::records as message;
use tollgate_raft::meta::{RecordWrite, VALUE_BYTES_MAX, WRITES_MAX};
use tollgate_raft::node::WriteError;

use super::Registry;
use super::codec::{from_seconds, seconds};
use super::rollout_owners::Owners;
use super::rollout_reports::{STATS_BYTES_MAX, report_id, stats_from_wire, stats_to_wire};
use crate::table::{Row, deletion};
use crate::tables::{ACME_PARTS, REPORTS, ROLLOUTS};

/// Maximum length of the reason for a rollout's state.
const REASON_BYTES_MAX: usize = 512;

/// Changes with every change to the records that standalone edges get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RolloutsVersion {
    count: usize,
    /// The revision of the record that changed last.
    latest: u64,
}

/// A rollout as the cluster keeps it.
#[derive(Clone, Debug, PartialEq)]
pub struct RolloutRecord {
    /// The rollout's name in the configuration.
    pub name: Arc<str>,
    /// The phase, weight and epoch.
    pub state: Rollout,
    /// The steps and thresholds.
    pub plan: Plan,
    /// The service that answered before.
    pub from: Arc<str>,
    /// The service of the new version.
    pub to: Arc<str>,
    /// The configurations that this state belongs to.
    pub owners: Owners,
    /// The reason for the current state.
    pub reason: String,
    /// When the rollout started.
    pub started: Wall,
    /// When the state last changed.
    pub changed: Wall,
    /// The revision of the source record; zero if there is none.
    pub revision: u64,
}

impl RolloutRecord {
    /// A rollout that is not stored yet.
    pub fn new(
        name: Arc<str>,
        state: Rollout,
        plan: Plan,
        from: Arc<str>,
        to: Arc<str>,
        now: Wall,
    ) -> Self {
        let (reason, owners) = ("started".to_owned(), Owners::default());
        Self {
            name,
            state,
            plan,
            from,
            to,
            owners,
            reason,
            started: now,
            changed: now,
            revision: 0,
        }
    }

    /// A copy with a new state.
    pub fn with_state(&self, state: Rollout, reason: String, now: Wall) -> Self {
        Self { state, reason, changed: now, ..self.clone() }
    }

    /// Reads a record of group 0.
    pub fn read(key: &[u8], value: &[u8], revision: u64) -> Option<Self> {
        let name = key.strip_prefix(&[ROLLOUTS.prefix])?;
        Self::from_message(name, &message::Rollout::decode(value).ok()?, revision)
    }

    /// Reads a row of the running or the ended rollouts, whose IDs both begin with the name.
    pub(super) fn from_row(row: &Row<message::Rollout>) -> Option<Self> {
        let name = row.id().split(|byte| *byte == 0).next()?;
        Self::from_message(name, &row.value, row.record.revision())
    }

    fn from_message(name: &[u8], read: &message::Rollout, revision: u64) -> Option<Self> {
        let (plan, owners) = (read.plan.as_ref()?, Owners::from_wire(read));
        let weight = |basis_points: u32| Weight::from_basis_points(u64::from(basis_points));
        let plan = Plan {
            steps: plan.steps.iter().copied().map(weight).collect::<Option<_>>()?,
            interval: Duration::from_nanos(plan.interval_nanos),
            requests_min: plan.requests_min,
            is_dry_run: plan.dry_run,
        };
        let state = Rollout {
            epoch: read.epoch,
            phase: match message::RolloutPhase::try_from(read.phase).ok()? {
                message::RolloutPhase::Progressing => Phase::Progressing,
                message::RolloutPhase::Paused => Phase::Paused,
                message::RolloutPhase::Promoted => Phase::Promoted,
                message::RolloutPhase::RolledBack => Phase::RolledBack,
            },
            step: usize::try_from(read.step).ok()?,
            weight: weight(read.weight)?,
            past: read.past.iter().map(stats_from_wire).collect(),
            held_for: Duration::from_millis(read.held_millis),
            held_step: usize::try_from(read.held_step).ok()?,
        };
        Some(Self {
            name: str::from_utf8(name).ok()?.into(),
            state,
            plan,
            from: read.from.as_str().into(),
            to: read.to.as_str().into(),
            owners,
            reason: read.reason.clone(),
            started: from_seconds(read.started),
            changed: from_seconds(read.changed),
            revision,
        })
    }

    fn write(&self) -> RecordWrite {
        ROLLOUTS.compare_and_swap(self.name.as_bytes(), self.revision, Some(&self.to_message()))
    }

    pub(super) fn to_message(&self) -> message::Rollout {
        let Self { state, plan, .. } = self;
        let points = |weight: &Weight| u32::from(weight.basis_points());
        let phase = match state.phase {
            Phase::Progressing => message::RolloutPhase::Progressing,
            Phase::Paused => message::RolloutPhase::Paused,
            Phase::Promoted => message::RolloutPhase::Promoted,
            Phase::RolledBack => message::RolloutPhase::RolledBack,
        };
        let past = |stats: &IntervalStats| stats_to_wire(stats, STATS_BYTES_MAX);
        let mut value = message::Rollout {
            epoch: state.epoch,
            phase: phase.into(),
            step: u32::try_from(state.step).unwrap_or(u32::MAX),
            weight: points(&state.weight),
            past: state.past.iter().map(past).collect(),
            plan: Some(message::RolloutPlan {
                steps: plan.steps.iter().map(points).collect(),
                interval_nanos: saturating_nanos(plan.interval),
                requests_min: plan.requests_min,
                dry_run: plan.is_dry_run,
            }),
            from: self.from.to_string(),
            to: self.to.to_string(),
            reason: self.reason[..self.reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(),
            started: seconds(self.started),
            changed: seconds(self.changed),
            held_millis: u64::try_from(state.held_for.as_millis()).unwrap_or(u64::MAX),
            held_step: u32::try_from(state.held_step).unwrap_or(u32::MAX),
            nodes: self.owners.nodes.clone(),
            replaced_endpoints: self.owners.replaced_endpoints.clone(),
            reset: self.owners.is_reset,
        };
        while value.encoded_len() > VALUE_BYTES_MAX && !value.past.is_empty() {
            value.past.remove(0);
        }
        value
    }

    /// Whether the rollout was promoted or rolled back.
    pub const fn is_finished(&self) -> bool {
        matches!(self.state.phase, Phase::Promoted | Phase::RolledBack)
    }
}

impl Registry {
    /// All rollouts that ever began, in the order of their names.
    pub fn rollouts(&self) -> Vec<RolloutRecord> {
        if self.rollouts_count() == 0 {
            return Vec::new();
        }
        ROLLOUTS.page(self, None, usize::MAX, &|row| RolloutRecord::from_row(&row)).0
    }

    /// The time since this node's copy of the records was known to be complete. It is `None` while
    /// the node rejoins its cluster, when a missing record may exist.
    pub fn records_age(&self) -> Option<Duration> {
        self.store.get()?.age()
    }

    /// The number of stored rollouts.
    pub fn rollouts_count(&self) -> usize {
        ROLLOUTS.count(self)
    }

    /// Subscribes to rollout changes. One poll serves all subscribed edges.
    pub fn watch_rollouts(&self) -> watch::Receiver<Option<RolloutsVersion>> {
        self.rollouts.subscribe()
    }

    pub(super) fn publish_rollouts(&self) {
        let version = self.records_age().map(|_| self.rollouts_version());
        if self.rollouts.send_if_modified(|existing| mem::replace(existing, version) != version) {
            self.publish_acme();
        }
    }

    fn rollouts_version(&self) -> RolloutsVersion {
        if self.rollouts_count() + ACME_PARTS.count(self) == 0 {
            return RolloutsVersion::default();
        }
        let records = self.records();
        let all = ROLLOUTS.records(&records, &[]);
        all.chain(ACME_PARTS.records(&records, &[])).fold(
            RolloutsVersion::default(),
            |RolloutsVersion { count, latest }, one| RolloutsVersion {
                count: count + 1,
                latest: latest.max(one.revision()),
            },
        )
    }

    /// The raw keys and values of all rollouts.
    pub fn rollout_records(&self) -> Vec<(Bytes, Bytes)> {
        let records = self.records();
        let copied = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        let all = ROLLOUTS.records(&records, &[]);
        all.map(|one| (copied(one.key()), copied(one.value()))).collect()
    }

    /// The rollout with this name.
    pub fn rollout(&self, name: &str) -> Option<RolloutRecord> {
        RolloutRecord::from_row(&ROLLOUTS.get(self, name.as_bytes())?)
    }

    /// Writes a rollout by compare-and-swap; false if another write came first. Deletes its
    /// reports, which belong to the previous epoch.
    pub async fn write_rollout(&self, next: &RolloutRecord) -> Result<bool, WriteError> {
        let mut writes = vec![next.write()];
        writes.extend(self.record_end(next));
        writes.extend(self.delete_reports(&next.name));
        writes.truncate(WRITES_MAX);
        self.try_write(writes).await
    }

    /// Writes a rollout within its epoch, by compare-and-swap, and keeps its reports.
    pub async fn amend_rollout(&self, next: &RolloutRecord) -> Result<bool, WriteError> {
        self.try_write(vec![next.write()]).await
    }

    /// Forgets rollouts that are over and that no configuration has, by their names.
    pub async fn delete_rollouts(&self, names: &[Arc<str>]) -> Result<(), WriteError> {
        let mut writes = Vec::new();
        for name in names {
            writes.push(ROLLOUTS.delete(name.as_bytes()));
            // A node may have reported after its end.
            writes.extend(self.delete_reports(name));
        }
        writes.truncate(WRITES_MAX);
        self.write(writes).await.map(drop)
    }

    fn delete_reports(&self, name: &str) -> Vec<RecordWrite> {
        let start = report_id(name, "");
        REPORTS.records(&self.records(), &start).map(|report| deletion(report.key())).collect()
    }
}

#[cfg(test)]
#[path = "rollouts_tests.rs"]
mod tests;
