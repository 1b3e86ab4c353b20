//! Stores and encodes the stats that edges report for rollouts.

use std::sync::Arc;

use prost::Message as _;
use tollgate_core::traffic::{ClientId, ClientStats, Histogram, IntervalStats, VersionStats};
use tollgate_proto::records as message;
use tollgate_raft::node::WriteError;

use super::Registry;
use crate::tables::REPORTS;

/// Bytes of one interval's stats: half of a record's value. The totals always fit.
pub(super) const STATS_BYTES_MAX: usize = 2 << 10;

/// Clients read from one message; an edge sends fewer.
const CLIENTS_MAX: usize = 16;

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

impl Registry {
    /// Stores the edges' reports.
    pub async fn report(&self, reports: &[EdgeReport]) -> Result<(), WriteError> {
        let write = |report: &EdgeReport| {
            let stats = Some(stats_to_wire(&report.stats, STATS_BYTES_MAX));
            let value = message::RolloutReport { epoch: report.epoch, stats };
            REPORTS.put(&report_id(&report.rollout, &report.edge), &value)
        };
        self.write(reports.iter().map(write).collect()).await.map(drop)
    }

    /// The sum of all edges' stats for a rollout in this epoch.
    pub fn reported_stats(&self, name: &str, epoch: u64) -> IntervalStats {
        let mut sum = IntervalStats::default();
        for record in REPORTS.records(&self.records(), &report_id(name, "")) {
            let report = REPORTS.decode(record).map(|row| row.value).unwrap_or_default();
            if let Some(stats) = report.stats.filter(|_| report.epoch == epoch) {
                sum.add(&stats_from_wire(&stats));
            }
        }
        sum.retain_influential_clients();
        sum
    }
}

/// The ID of an edge's report. Names contain no zero byte.
pub(super) fn report_id(rollout: &str, edge: &str) -> Vec<u8> {
    [rollout.as_bytes(), edge.as_bytes()].join(&0)
}

/// Decodes stats that an edge or a node sent.
pub fn decode_stats(bytes: &[u8]) -> Option<IntervalStats> {
    message::IntervalStats::decode(bytes).ok().map(|stats| stats_from_wire(&stats))
}

/// Encodes stats for a node, without the last clients if they exceed `bytes_max`.
pub fn encode_stats(stats: &IntervalStats, bytes_max: usize) -> Vec<u8> {
    stats_to_wire(stats, bytes_max).encode_to_vec()
}

pub(super) fn stats_from_wire(read: &message::IntervalStats) -> IntervalStats {
    let client = |read: &message::ClientStats| ClientStats {
        id: ClientId(read.id),
        stable: version_from_wire(read.stable.as_ref()),
        canary: version_from_wire(read.canary.as_ref()),
    };
    IntervalStats {
        stable: version_from_wire(read.stable.as_ref()),
        canary: version_from_wire(read.canary.as_ref()),
        clients: read.clients.iter().take(CLIENTS_MAX).map(client).collect(),
    }
}

pub(super) fn stats_to_wire(stats: &IntervalStats, bytes_max: usize) -> message::IntervalStats {
    let client = |client: &ClientStats| message::ClientStats {
        id: client.id.0,
        stable: Some(version_to_wire(&client.stable)),
        canary: Some(version_to_wire(&client.canary)),
    };
    let mut wire = message::IntervalStats {
        stable: Some(version_to_wire(&stats.stable)),
        canary: Some(version_to_wire(&stats.canary)),
        clients: stats.clients.iter().map(client).collect(),
    };
    while wire.encoded_len() > bytes_max && wire.clients.pop().is_some() {}
    wire
}

fn version_from_wire(read: Option<&message::VersionStats>) -> VersionStats {
    let Some(read) = read else { return VersionStats::default() };
    VersionStats {
        requests: read.requests,
        errors: read.errors.min(read.requests),
        refusals: read.refusals.min(read.requests),
        retries: read.retries.min(read.requests),
        abandoned: read.abandoned.min(read.requests),
        latency: Histogram::from_counts(&read.latency),
        duration: Histogram::from_counts(&read.duration),
    }
}

fn version_to_wire(stats: &VersionStats) -> message::VersionStats {
    let used = |histogram: &Histogram| {
        let counts = histogram.counts();
        let used = counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
        counts.iter().take(used).copied().collect()
    };
    message::VersionStats {
        requests: stats.requests,
        errors: stats.errors,
        refusals: stats.refusals,
        retries: stats.retries,
        abandoned: stats.abandoned,
        latency: used(&stats.latency),
        duration: used(&stats.duration),
    }
}
