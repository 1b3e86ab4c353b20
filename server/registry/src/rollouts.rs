//! Rollouts of new versions: where each stands, and what nodes saw of it.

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
use tollgate_raft::meta::{Expects, WRITES_MAX, Write};
use tollgate_raft::node::NotWritten;

use super::Registry;
use super::place::{self, Kind};
use super::written::{of_seconds, seconds};

/// Bytes of the words that say why a rollout stands where it does.
const REASON_BYTES_MAX: usize = 512;

/// Another one after each change of rollouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RolloutsVersion {
    count: usize,
    /// The revision of the record that changed last.
    latest: u64,
}

/// A rollout as the cluster keeps it.
#[derive(Clone, Debug, PartialEq)]
pub struct Recorded {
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
    /// Why it stands there, in words.
    pub reason: String,
    /// When it started.
    pub started: Wall,
    /// When its state last changed.
    pub changed: Wall,
    /// Of the record that this was read from; zero for none.
    pub revision: u64,
}

impl Recorded {
    /// One that nobody has written down.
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
    pub fn with(&self, state: Rollout, reason: String, now: Wall) -> Self {
        Self { state, reason, changed: now, ..self.clone() }
    }

    /// Reads a record of group 0.
    pub fn read(key: &[u8], value: &[u8], revision: u64) -> Option<Self> {
        let name = std::str::from_utf8(key.strip_prefix(Kind::Rollout.prefix())?).ok()?;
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
            past: read.past.iter().map(of_interval).collect(),
        };
        Some(Self {
            name: name.into(),
            state,
            plan,
            from: read.from.into(),
            to: read.to.into(),
            reason: read.reason,
            started: of_seconds(read.started),
            changed: of_seconds(read.changed),
            revision,
        })
    }

    fn write(&self) -> Write {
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
            past: state.past.iter().map(to_interval).collect(),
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
        Write {
            key: place::rollout(&self.name),
            value: Some(value.encode_to_vec().into()),
            expects: match self.revision {
                0 => Expects::Absent,
                revision => Expects::Revision(revision),
            },
        }
    }

    /// Whether a configuration has it, between the same services.
    pub fn is_in(&self, configured: &[tollgate_config::Rollout]) -> bool {
        configured
            .iter()
            .any(|one| (&self.name, &self.from, &self.to) == (&one.name, &one.from, &one.to))
    }

    /// Whether nothing more comes of it by itself.
    pub const fn is_over(&self) -> bool {
        matches!(self.state.phase, Phase::Promoted | Phase::RolledBack)
    }
}

impl Registry {
    /// All rollouts that ever began, in the order of their names.
    pub fn rollouts(&self) -> Vec<Recorded> {
        if self.rollouts_count() == 0 {
            return Vec::new();
        }
        let records = self.records();
        let all = records.with_prefix(Kind::Rollout.prefix());
        all.filter_map(|one| Recorded::read(one.key(), one.value(), one.revision())).collect()
    }

    /// How many there are.
    pub fn rollouts_count(&self) -> usize {
        self.index.count(Kind::Rollout)
    }

    /// Hears of each change of them. It is looked for once for all who follow, however many edges those are.
    pub fn rollouts_changes(&self) -> watch::Receiver<Option<RolloutsVersion>> {
        self.rollouts.subscribe()
    }

    pub(super) fn note_rollouts(&self) {
        let version = self.is_complete().then(|| self.rollouts_version());
        self.rollouts.send_if_modified(|known| mem::replace(known, version) != version);
    }

    fn rollouts_version(&self) -> RolloutsVersion {
        if self.rollouts_count() == 0 {
            return RolloutsVersion::default();
        }
        let records = self.records();
        let all = records.with_prefix(Kind::Rollout.prefix());
        all.fold(RolloutsVersion::default(), |RolloutsVersion { count, latest }, one| {
            RolloutsVersion { count: count + 1, latest: latest.max(one.revision()) }
        })
    }

    /// The same as they stand in the records.
    pub fn rollout_records(&self) -> Vec<(Bytes, Bytes)> {
        let records = self.records();
        let copied = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        let all = records.with_prefix(Kind::Rollout.prefix());
        all.map(|one| (copied(one.key()), copied(one.value()))).collect()
    }

    /// One of them.
    pub fn rollout(&self, name: &str) -> Option<Recorded> {
        let record = self.index.find(&place::rollout(name))?;
        Recorded::read(record.key(), record.value(), record.revision())
    }

    /// Writes a rollout down in the place of the one that it was made of, or of none; false, if somebody else was
    /// faster. What edges saw until now was of the epoch before, and goes.
    pub async fn write_rollout(&self, next: &Recorded) -> Result<bool, NotWritten> {
        let (records, reports) = (self.records(), place::reports(&next.name));
        let gone = records.with_prefix(&reports).map(|report| removal(report.key()));
        let writes = std::iter::once(next.write()).chain(gone).take(WRITES_MAX);
        self.try_write(writes.collect()).await
    }

    /// Forgets rollouts that are over and that no configuration has, by their names.
    pub async fn forget_rollouts(&self, names: &[Arc<str>]) -> Result<(), NotWritten> {
        let records = self.records();
        let mut writes = Vec::new();
        for name in names {
            writes.push(removal(&place::rollout(name)));
            // A node may have reported after its end.
            let reports = place::reports(name);
            writes.extend(records.with_prefix(&reports).map(|report| removal(report.key())));
        }
        writes.truncate(WRITES_MAX);
        self.write(writes).await.map(drop)
    }

    /// Writes down what edges saw.
    pub async fn report(&self, reports: &[Seen]) -> Result<(), NotWritten> {
        let write = |report: &Seen| {
            let stats = Some(to_interval(&report.stats));
            let value = message::RolloutReport { epoch: report.epoch, stats };
            let key = [&place::reports(&report.rollout), report.edge.as_bytes()].concat().into();
            let value = Some(value.encode_to_vec().into());
            Write { key, value, expects: Expects::Anything }
        };
        self.write(reports.iter().map(write).collect()).await.map(drop)
    }

    /// What all edges saw of a rollout since its record has this epoch.
    pub fn reported(&self, name: &str, epoch: u64) -> IntervalStats {
        let (records, prefix) = (self.records(), place::reports(name));
        let mut sum = IntervalStats::default();
        for record in records.with_prefix(&prefix) {
            let report = message::RolloutReport::decode(record.value()).unwrap_or_default();
            if let Some(stats) = report.stats.filter(|_| report.epoch == epoch) {
                sum.add(&of_interval(&stats));
            }
        }
        sum
    }
}

fn removal(key: &[u8]) -> Write {
    Write { key: Bytes::copy_from_slice(key), value: None, expects: Expects::Anything }
}

/// Reads figures that an edge or a node sent.
pub fn read_stats(bytes: &[u8]) -> Option<IntervalStats> {
    message::IntervalStats::decode(bytes).ok().map(|stats| of_interval(&stats))
}

/// Writes them for a node.
pub fn write_stats(stats: &IntervalStats) -> Vec<u8> {
    to_interval(stats).encode_to_vec()
}

fn of_interval(read: &message::IntervalStats) -> IntervalStats {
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

fn to_interval(stats: &IntervalStats) -> message::IntervalStats {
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

/// What an edge saw of a rollout that is under way.
#[derive(Clone, Debug, PartialEq)]
pub struct Seen {
    /// Who it is: a node's name, or the instance of an edge apart.
    pub edge: Arc<str>,
    /// The rollout's name.
    pub rollout: Arc<str>,
    /// Since its record has this epoch.
    pub epoch: u64,
    /// The requests observed for both versions.
    pub stats: IntervalStats,
    /// Whether it sends the new version nothing more, because that is broken.
    pub is_braked: bool,
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::time::ManualClock;

    use super::*;

    fn recorded() -> Recorded {
        let plan = Plan::default();
        let mut stats = IntervalStats::default();
        stats.canary.requests = 300;
        stats.canary.errors = 7;
        (0..300).for_each(|millis| stats.canary.latency.record(Duration::from_millis(millis)));
        let state = Rollout { past: vec![stats; 3], ..Rollout::started(&plan, 77) };
        Recorded::new(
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
        assert_eq!(Recorded { revision: 0, ..read.clone() }, first);
        assert_eq!(registry.rollouts(), std::slice::from_ref(&read));
        let (key, value) = registry.rollout_records().remove(0);
        assert_eq!(Recorded::read(&key, &value, read.revision), Some(read.clone()));
        // Whoever has seen an older state changes nothing.
        assert!(!registry.write_rollout(&first).await.unwrap());
        assert!(registry.write_rollout(&read).await.unwrap());
        assert!(!registry.write_rollout(&read).await.unwrap());
    }

    #[tokio::test]
    async fn figures_of_the_same_epoch_are_added() {
        let registry = Registry::in_memory(Arc::new(ManualClock::default()));
        let mut rollout = recorded();
        registry.write_rollout(&rollout).await.unwrap();
        let stats = rollout.state.past[0].clone();
        let report = |(edge, epoch): (&str, u64)| Seen {
            edge: edge.into(),
            rollout: "orders-2".into(),
            epoch,
            stats: stats.clone(),
            is_braked: false,
        };
        // One comes from another node, and tells all again.
        for seen in [("a", 77), ("b", 77), ("c", 76), ("a", 77)] {
            registry.report(&[report(seen)]).await.unwrap();
        }
        let sum = registry.reported("orders-2", 77);
        assert_eq!((sum.canary.requests, sum.canary.errors), (600, 14));
        assert_eq!(registry.reported("orders", 77), IntervalStats::default());
        rollout = registry.rollout("orders-2").unwrap();
        rollout.state.phase = Phase::RolledBack;
        registry.write_rollout(&rollout).await.unwrap();
        assert_eq!(registry.reported("orders-2", 77), IntervalStats::default());
    }

    #[test]
    fn what_no_version_wrote_is_no_rollout() {
        let (key, value) = (place::rollout("x"), recorded().write().value.unwrap());
        assert!(Recorded::read(&key, &value, 1).is_some());
        assert!(Recorded::read(b"k123", &value, 1).is_none());
        assert!(Recorded::read(&key, b"\xff\xff", 1).is_none());
        assert!(Recorded::read(&key, b"", 1).is_none(), "without a plan");
    }
}
