//! The cluster's metrics.

use metrics::{Label, counter, gauge};
use tollgate_raft::gateway::GatewayStats;
use tollgate_raft::group::GroupStatus;
use tollgate_raft::status::{ClusterStatus, MemberState};

use super::ReplicatedLedger;
use super::quorum::failures_tolerated;

use tollgate_telemetry::declare_metrics;
use tollgate_telemetry::metrics::catalog;

declare_metrics! {
    /// 1 if this node leads the group and reaches a quorum.
    LEADS: Gauge = "tollgate_raft_leads" { group: "`0` holds the membership and API keys" };
    /// 1 if this node knows of a leader that reaches a quorum.
    HAS_LEADER: Gauge = "tollgate_raft_has_leader" { group: "" };
    /// Elections that gave the group a leader, since this node's start.
    ELECTIONS: Counter = "tollgate_raft_elections_total" { group: "" };
    /// The group's term, which also counts failed elections.
    TERM: Gauge = "tollgate_raft_term" { group: "" };
    /// The commit index, as this node knows it.
    COMMITTED: Gauge = "tollgate_raft_committed_index" { group: "" };
    /// The newest entry that this node has applied.
    APPLIED: Gauge = "tollgate_raft_applied_index" { group: "" };
    /// Committed entries that this node has not applied yet. Alert if it stays above 1,000.
    LAG: Gauge = "tollgate_raft_lag_entries" { group: "" };
    /// Bytes of log entries that this node keeps.
    LOG_BYTES: Gauge = "tollgate_raft_log_bytes" { group: "" };
    /// Snapshots that this node installed from a leader.
    SNAPSHOTS: Counter = "tollgate_raft_snapshots_installed_total" { group: "" };
    /// Counters of the group on this node.
    KEYS: Gauge = "tollgate_raft_keys" { group: "" };
    /// Bytes of the group's counters.
    BYTES: Gauge = "tollgate_raft_bytes" { group: "" };
    /// Nodes whose last responses the group keeps to deduplicate resent batches.
    SESSIONS: Gauge = "tollgate_raft_sessions" { group: "" };
    /// Members, including this node. One that is unreachable, unready or cannot write is down.
    MEMBERS: Gauge = "tollgate_cluster_members" { state: "`up`, `down`" };
    /// Further members that may fail before a Raft group loses its quorum.
    FAILURES_TOLERATED: Gauge = "tollgate_cluster_failures_tolerated";
    /// The last measured round trip from this node to another member.
    ROUND_TRIP: Gauge = "tollgate_cluster_round_trip_seconds" { member: "" };
    /// Calls that wait on this node for a batch.
    WAITING: Gauge = "tollgate_cluster_waiting_calls" { group: "" };
    /// Calls that were put into batches. A call counts once for each of its groups.
    CALLS: Counter = "tollgate_cluster_calls_total";
    /// Batches that this node made.
    BATCHES: Counter = "tollgate_cluster_batches_total";
    /// Bytes of the batches that this node made.
    BATCH_BYTES: Counter = "tollgate_cluster_batch_bytes_total";
    /// Time that calls waited for their batch.
    QUEUE_TIME: Counter = "tollgate_cluster_queue_microseconds_total";
    /// Time from a batch's creation to its responses.
    COMMIT_TIME: Counter = "tollgate_cluster_commit_microseconds_total";
    /// Batches forwarded to the leader on another node.
    FORWARDED: Counter = "tollgate_cluster_forwarded_batches_total";
    /// Time until the leader responded to forwarded batches.
    FORWARD_TIME: Counter = "tollgate_cluster_forward_microseconds_total";
    /// Batches that were sent again because their leader was lost.
    RESENT: Counter = "tollgate_cluster_resent_batches_total";
    /// Entries that this node proposed as a leader.
    ENTRIES: Counter = "tollgate_cluster_entries_total";
    /// Charges that this node denied from its denial cache, without a log entry.
    DENIED: Counter = "tollgate_cluster_denied_from_memory_total";
    /// Charges rolled back because another group denied its part of the request.
    ROLLED_BACK: Counter = "tollgate_cluster_taken_back_total";
    /// Calls that got no response from the cluster.
    UNANSWERED: Counter = "tollgate_cluster_unanswered_total" {
        reason: "`overloaded`, `not_sent` (the deadline passed in the queue), `no_leader`, \
            `timed_out`, `refused`",
    };
    /// Rejected calls and connections between peers, and rounds without a response. A node exports
    /// it before it is a member, too.
    REFUSED: Counter = "tollgate_cluster_refused_total" {
        by: "`node` (this one), `peer`",
        reason: "`secret`, `not_a_member`, `connections` (too many), `silent` (no secret in \
            time), `no_answer`, `version` (too old)",
    };
}

/// Registers the metric descriptions.
pub(super) fn describe() {
    catalog::describe(METRICS);
}

/// Updates all metrics.
pub(super) fn refresh(ledger: &ReplicatedLedger) {
    let status = ledger.status();
    record_refusals(&status);
    let up = status.members.iter().filter(|member| member.state == MemberState::Up).count();
    gauge!(MEMBERS, "state" => "up").set(up as f64);
    gauge!(MEMBERS, "state" => "down").set((status.members.len() - up) as f64);
    gauge!(FAILURES_TOLERATED).set(failures_tolerated(&status) as f64);
    for member in &status.members {
        if let Some(round_trip) = member.round_trip {
            gauge!(ROUND_TRIP, "member" => member.name.clone()).set(round_trip);
        }
    }
    for status in &status.groups {
        record_group(ledger, status);
    }
    for (at, waiting) in ledger.gateway().queue_lengths().enumerate() {
        gauge!(WAITING, vec![group_label(at as u32 + 1)]).set(waiting as f64);
    }
    record_gateway(ledger.gateway().stats());
}

/// Updates the refusal counters, which exist even before the node is a member.
pub(super) fn record_refusals(status: &ClusterStatus) {
    for (refusal, count) in &status.refusals {
        let (by, reason) = refusal.labels();
        counter!(REFUSED, "by" => by, "reason" => reason).absolute(*count);
    }
}

fn group_label(id: u32) -> Label {
    Label::new("group", id.to_string())
}

fn record_group(ledger: &ReplicatedLedger, status: &GroupStatus) {
    let label = || vec![group_label(status.id)];
    let index = |index: Option<u64>| index.unwrap_or_default() as f64;
    let lag = status.committed.unwrap_or_default().saturating_sub(status.applied.unwrap_or(0));
    let totals = ledger.totals_of(status.id);
    let values = [
        (LEADS, f64::from(u8::from(status.state == "leader" && status.leader.is_some()))),
        (HAS_LEADER, f64::from(u8::from(status.leader.is_some()))),
        (TERM, status.term as f64),
        (COMMITTED, index(status.committed)),
        (APPLIED, index(status.applied)),
        (LAG, lag as f64),
        (LOG_BYTES, status.log_bytes as f64),
        (KEYS, totals.keys as f64),
        (BYTES, totals.bytes as f64),
        (SESSIONS, totals.sessions as f64),
    ];
    for (name, value) in values {
        gauge!(name, label()).set(value);
    }
    counter!(SNAPSHOTS, label()).absolute(status.installed);
    counter!(ELECTIONS, label()).absolute(status.elections);
}

fn record_gateway(stats: &GatewayStats) {
    for (name, count) in [
        (CALLS, &stats.batched),
        (BATCHES, &stats.batches),
        (BATCH_BYTES, &stats.batch_bytes),
        (FORWARDED, &stats.forwarded),
        (RESENT, &stats.resent),
        (ENTRIES, &stats.proposed),
        (DENIED, &stats.denied_locally),
        (ROLLED_BACK, &stats.rolled_back),
    ] {
        counter!(name).absolute(count.total());
    }
    for (name, nanos) in [
        (QUEUE_TIME, &stats.queue_nanos),
        (COMMIT_TIME, &stats.commit_nanos),
        (FORWARD_TIME, &stats.forward_nanos),
    ] {
        // The exporter's counters are integers.
        counter!(name).absolute(nanos.total() / 1_000);
    }
    for (reason, count) in [
        ("overloaded", &stats.overloaded),
        ("not_sent", &stats.not_executed),
        ("no_leader", &stats.leaderless),
        ("timed_out", &stats.timed_out),
        ("refused", &stats.rejected),
    ] {
        counter!(UNANSWERED, "reason" => reason).absolute(count.total());
    }
}

#[cfg(test)]
#[path = "metrics_reference_tests.rs"]
mod tests;
