//! Stores each rollout's state and the stats reported for it.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::watch;
use tollgate_core::time::{Wall, saturating_nanos};
use tollgate_core::traffic::{
    Histogram, IntervalStats, Phase, Plan, Rollout, VersionStats, Weight,
};
use tollgate_proto::records as message;
use tollgate_raft::meta::{Precondition, RecordWrite, WRITES_MAX};
use tollgate_raft::node::WriteError;

use super::Registry;
use super::codec::{from_seconds, seconds};
use super::record_key::{self, RecordKind};

/// Maximum length of the reason for a rollout's state.
const REASON_BYTES_MAX: usize = 512;

/// Changes with every change to rollouts.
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
    /// Its phase, weight and epoch.
    pub state: Rollout,
    /// Its steps and thresholds.
    pub plan: Plan,
    /// The service that answered before.
    pub from: Arc<str>,
    /// That of the new version.
    pub to: Arc<str>,
    /// The reason for the current state.
    pub reason: String,
    /// When it started.
    pub started: Wall,
    /// When its state last changed.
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
        let reason = "started".to_owned();
        Self { name, state, plan, from, to, reason, started: now, changed: now, revision: 0 }
    }

    /// The same after a change.
    pub fn with_state(&self, state: Rollout, reason: String, now: Wall) -> Self {
        Self { state, reason, changed: now, ..self.clone() }
    }

    /// Reads a record of group 0.
    pub fn read(key: &[u8], value: &[u8], revision: u64) -> Option<Self> {
        let name = std::str::from_utf8(key.strip_prefix(RecordKind::Rollout.prefix())?).ok()?;
        let read = message::Rollout::decode(value).ok()?;
        let plan = read.plan?;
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
        };
        Some(Self {
            name: name.into(),
            state,
            plan,
            from: read.from.into(),
            to: read.to.into(),
            reason: read.reason,
            started: from_seconds(read.started),
            changed: from_seconds(read.changed),
            revision,
        })
    }

    fn write(&self) -> RecordWrite {
        let Self { state, plan, .. } = self;
        let points = |weight: &Weight| u32::from(weight.basis_points());
        let phase = match state.phase {
            Phase::Progressing => message::RolloutPhase::Progressing,
            Phase::Paused => message::RolloutPhase::Paused,
            Phase::Promoted => message::RolloutPhase::Promoted,
            Phase::RolledBack => message::RolloutPhase::RolledBack,
        };
        let value = message::Rollout {
            epoch: state.epoch,
            phase: phase.into(),
            step: u32::try_from(state.step).unwrap_or(u32::MAX),
            weight: points(&state.weight),
            past: state.past.iter().map(stats_to_wire).collect(),
            plan: Some(message::RolloutPlan {
                steps: plan.steps.iter().map(points).collect(),
                interval_nanos: saturating_nanos(plan.interval),
                requests_min: plan.requests_min,
                dry_run: plan.is_dry_run,
            }),
            from: self.from.to_string(),
            to: self.to.to_string(),
            reason: self.reason.chars().take(REASON_BYTES_MAX / 4).collect(),
            started: seconds(self.started),
            changed: seconds(self.changed),
        };
        RecordWrite {
            key: record_key::rollout(&self.name),
            value: Some(value.encode_to_vec().into()),
            precondition: match self.revision {
                0 => Precondition::Absent,
                revision => Precondition::Revision(revision),
            },
        }
    }

    /// Whether a configuration has it, between the same services.
    pub fn is_in(&self, configured: &[tollgate_config::Rollout]) -> bool {
        configured
            .iter()
            .any(|one| (&self.name, &self.from, &self.to) == (&one.name, &one.from, &one.to))
    }

    /// Whether it was promoted or rolled back.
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
        let records = self.records();
        let all = records.with_prefix(RecordKind::Rollout.prefix());
        all.filter_map(|one| RolloutRecord::read(one.key(), one.value(), one.revision())).collect()
    }

    /// How many there are.
    pub fn rollouts_count(&self) -> usize {
        self.index.count(RecordKind::Rollout)
    }

    /// Subscribes to rollout changes. One poll serves all subscribed edges.
    pub fn watch_rollouts(&self) -> watch::Receiver<Option<RolloutsVersion>> {
        self.rollouts.subscribe()
    }

    pub(super) fn publish_rollouts(&self) {
        let version = self.has_synced().then(|| self.rollouts_version());
        self.rollouts.send_if_modified(|existing| mem::replace(existing, version) != version);
    }

    fn rollouts_version(&self) -> RolloutsVersion {
        if self.rollouts_count() == 0 {
            return RolloutsVersion::default();
        }
        let records = self.records();
        let all = records.with_prefix(RecordKind::Rollout.prefix());
        all.fold(RolloutsVersion::default(), |RolloutsVersion { count, latest }, one| {
            RolloutsVersion { count: count + 1, latest: latest.max(one.revision()) }
        })
    }

    /// The raw keys and values of all rollouts.
    pub fn rollout_records(&self) -> Vec<(Bytes, Bytes)> {
        let records = self.records();
        let copied = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        let all = records.with_prefix(RecordKind::Rollout.prefix());
        all.map(|one| (copied(one.key()), copied(one.value()))).collect()
    }

    /// One of them.
    pub fn rollout(&self, name: &str) -> Option<RolloutRecord> {
        let record = self.index.find(&record_key::rollout(name))?;
        RolloutRecord::read(record.key(), record.value(), record.revision())
    }

    /// Writes a rollout by compare-and-swap; false if another write came first. Deletes its
    /// reports, which belong to the previous epoch.
    pub async fn write_rollout(&self, next: &RolloutRecord) -> Result<bool, WriteError> {
        let (records, reports) = (self.records(), record_key::reports(&next.name));
        let gone = records.with_prefix(&reports).map(|report| removal(report.key()));
        let writes = std::iter::once(next.write()).chain(gone).take(WRITES_MAX);
        self.try_write(writes.collect()).await
    }

    /// Forgets rollouts that are over and that no configuration has, by their names.
    pub async fn delete_rollouts(&self, names: &[Arc<str>]) -> Result<(), WriteError> {
        let records = self.records();
        let mut writes = Vec::new();
        for name in names {
            writes.push(removal(&record_key::rollout(name)));
            // A node may have reported after its end.
            let reports = record_key::reports(name);
            writes.extend(records.with_prefix(&reports).map(|report| removal(report.key())));
        }
        writes.truncate(WRITES_MAX);
        self.write(writes).await.map(drop)
    }

    /// Stores the edges' reports.
    pub async fn report(&self, reports: &[EdgeReport]) -> Result<(), WriteError> {
        let write = |report: &EdgeReport| {
            let stats = Some(stats_to_wire(&report.stats));
            let value = message::RolloutReport { epoch: report.epoch, stats };
            let key =
                [&record_key::reports(&report.rollout), report.edge.as_bytes()].concat().into();
            let value = Some(value.encode_to_vec().into());
            RecordWrite { key, value, precondition: Precondition::Any }
        };
        self.write(reports.iter().map(write).collect()).await.map(drop)
    }

    /// The sum of all edges' stats for a rollout in this epoch.
    pub fn reported_stats(&self, name: &str, epoch: u64) -> IntervalStats {
        let (records, prefix) = (self.records(), record_key::reports(name));
        let mut sum = IntervalStats::default();
        for record in records.with_prefix(&prefix) {
            let report = message::RolloutReport::decode(record.value()).unwrap_or_default();
            if let Some(stats) = report.stats.filter(|_| report.epoch == epoch) {
                sum.add(&stats_from_wire(&stats));
            }
        }
        sum
    }
}

fn removal(key: &[u8]) -> RecordWrite {
    RecordWrite { key: Bytes::copy_from_slice(key), value: None, precondition: Precondition::Any }
}

/// Decodes stats that an edge or a node sent.
pub fn decode_stats(bytes: &[u8]) -> Option<IntervalStats> {
    message::IntervalStats::decode(bytes).ok().map(|stats| stats_from_wire(&stats))
}

/// Encodes stats for a node.
pub fn encode_stats(stats: &IntervalStats) -> Vec<u8> {
    stats_to_wire(stats).encode_to_vec()
}

fn stats_from_wire(read: &message::IntervalStats) -> IntervalStats {
    let version = |read: &Option<message::VersionStats>| {
        let read = read.clone().unwrap_or_default();
        VersionStats {
            requests: read.requests,
            errors: read.errors.min(read.requests),
            refusals: read.refusals.min(read.requests),
            latency: Histogram::from_counts(&read.latency),
        }
    };
    IntervalStats { stable: version(&read.stable), canary: version(&read.canary) }
}

fn stats_to_wire(stats: &IntervalStats) -> message::IntervalStats {
    let version = |stats: &VersionStats| {
        let counts = stats.latency.counts();
        let used = counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
        Some(message::VersionStats {
            requests: stats.requests,
            errors: stats.errors,
            refusals: stats.refusals,
            latency: counts.iter().take(used).copied().collect(),
        })
    };
    message::IntervalStats { stable: version(&stats.stable), canary: version(&stats.canary) }
}

/// An edge's stats for a running rollout.
#[derive(Clone, Debug, PartialEq)]
pub struct EdgeReport {
    /// A node's name, or the instance id of a standalone edge.
    pub edge: Arc<str>,
    /// The rollout's name.
    pub rollout: Arc<str>,
    /// The epoch that the stats cover.
    pub epoch: u64,
    /// The requests observed for both versions.
    pub stats: IntervalStats,
    /// Whether the emergency brake has cut off the canary.
    pub is_braked: bool,
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::time::ManualClock;

    use super::*;

    fn recorded() -> RolloutRecord {
        let plan = Plan::default();
        let mut stats = IntervalStats::default();
        stats.canary.requests = 300;
        stats.canary.errors = 7;
        (0..300).for_each(|millis| stats.canary.latency.record(Duration::from_millis(millis)));
        let state = Rollout { past: vec![stats; 3], ..Rollout::start(&plan, 77) };
        RolloutRecord::new(
            "orders-2".into(),
            state,
            plan,
            "shop".into(),
            "shop-next".into(),
            Wall::from_nanos(5_000_000_000),
        )
    }

    #[tokio::test]
    async fn a_rollout_is_read_as_written() {
        let registry = Registry::in_memory(Arc::new(ManualClock::default()));
        assert!(registry.rollouts().is_empty() && registry.rollout("orders-2").is_none());
        let first = recorded();
        assert!(registry.write_rollout(&first).await.unwrap());
        let read = registry.rollout("orders-2").unwrap();
        assert_eq!(RolloutRecord { revision: 0, ..read.clone() }, first);
        assert_eq!(registry.rollouts(), std::slice::from_ref(&read));
        let (key, value) = registry.rollout_records().remove(0);
        assert_eq!(RolloutRecord::read(&key, &value, read.revision), Some(read.clone()));
        // A write based on an older revision changes nothing.
        assert!(!registry.write_rollout(&first).await.unwrap());
        assert!(registry.write_rollout(&read).await.unwrap());
        assert!(!registry.write_rollout(&read).await.unwrap());
    }

    #[tokio::test]
    async fn stats_of_one_epoch_are_summed() {
        let registry = Registry::in_memory(Arc::new(ManualClock::default()));
        let mut rollout = recorded();
        registry.write_rollout(&rollout).await.unwrap();
        let stats = rollout.state.past[0].clone();
        let report = |(edge, epoch): (&str, u64)| EdgeReport {
            edge: edge.into(),
            rollout: "orders-2".into(),
            epoch,
            stats: stats.clone(),
            is_braked: false,
        };
        // One edge reattaches from another node and resends everything.
        for seen in [("a", 77), ("b", 77), ("c", 76), ("a", 77)] {
            registry.report(&[report(seen)]).await.unwrap();
        }
        let sum = registry.reported_stats("orders-2", 77);
        assert_eq!((sum.canary.requests, sum.canary.errors), (600, 14));
        assert_eq!(registry.reported_stats("orders", 77), IntervalStats::default());
        rollout = registry.rollout("orders-2").unwrap();
        rollout.state.phase = Phase::RolledBack;
        registry.write_rollout(&rollout).await.unwrap();
        assert_eq!(registry.reported_stats("orders-2", 77), IntervalStats::default());
    }

    #[test]
    fn malformed_record_is_not_a_rollout() {
        let (key, value) = (record_key::rollout("x"), recorded().write().value.unwrap());
        assert!(RolloutRecord::read(&key, &value, 1).is_some());
        assert!(RolloutRecord::read(b"k123", &value, 1).is_none());
        assert!(RolloutRecord::read(&key, b"\xff\xff", 1).is_none());
        assert!(RolloutRecord::read(&key, b"", 1).is_none(), "without a plan");
    }
}
