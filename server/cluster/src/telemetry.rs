//! The cluster's metrics.

use metrics::{Label, counter, describe_counter, describe_gauge, gauge};
use tollgate_raft::gateway::GatewayStats;
use tollgate_raft::group::GroupStatus;
use tollgate_raft::status::ClusterStatus;

use super::ReplicatedLedger;

const LEADS: &str = "tollgate_raft_leads";
const HAS_LEADER: &str = "tollgate_raft_has_leader";
const ELECTIONS: &str = "tollgate_raft_elections_total";
const TERM: &str = "tollgate_raft_term";
const COMMITTED: &str = "tollgate_raft_committed_index";
const APPLIED: &str = "tollgate_raft_applied_index";
const LAG: &str = "tollgate_raft_lag_entries";
const LOG_BYTES: &str = "tollgate_raft_log_bytes";
const SNAPSHOTS: &str = "tollgate_raft_snapshots_installed_total";
const KEYS: &str = "tollgate_raft_keys";
const BYTES: &str = "tollgate_raft_bytes";
const SESSIONS: &str = "tollgate_raft_sessions";
const MEMBERS: &str = "tollgate_cluster_members";
const WAITING: &str = "tollgate_cluster_waiting_calls";
const CALLS: &str = "tollgate_cluster_calls_total";
const BATCHES: &str = "tollgate_cluster_batches_total";
const BATCH_BYTES: &str = "tollgate_cluster_batch_bytes_total";
const QUEUE_TIME: &str = "tollgate_cluster_queue_microseconds_total";
const COMMIT_TIME: &str = "tollgate_cluster_commit_microseconds_total";
const FORWARD_TIME: &str = "tollgate_cluster_forward_microseconds_total";
const FORWARDED: &str = "tollgate_cluster_forwarded_batches_total";
const RESENT: &str = "tollgate_cluster_resent_batches_total";
const ENTRIES: &str = "tollgate_cluster_entries_total";
const DENIED: &str = "tollgate_cluster_denied_from_memory_total";
const ROLLED_BACK: &str = "tollgate_cluster_taken_back_total";
const UNANSWERED: &str = "tollgate_cluster_unanswered_total";
const REFUSED: &str = "tollgate_cluster_refused_total";

/// Registers the metric descriptions.
pub(super) fn describe() {
    describe_gauge!(LEADS, "1 if this node leads the group.");
    describe_gauge!(HAS_LEADER, "1 if this node knows of a leader that reaches a majority.");
    describe_counter!(
        ELECTIONS,
        "Elections that gave the group a leader, since this node's start."
    );
    describe_gauge!(TERM, "The group's term: attempts to elect a leader, failed ones included.");
    describe_gauge!(COMMITTED, "The commit index, as this node knows it.");
    describe_gauge!(APPLIED, "The newest entry that this node has applied.");
    describe_gauge!(LAG, "Committed entries that this node has not applied yet.");
    describe_gauge!(LOG_BYTES, "Bytes of entries that this node keeps.");
    describe_counter!(SNAPSHOTS, "Snapshots of the group that this node installed from a leader.");
    describe_gauge!(KEYS, "Keys of the group on this node.");
    describe_gauge!(BYTES, "Bytes that the group's keys account for.");
    describe_gauge!(SESSIONS, "Nodes whose last answers the group remembers.");
    describe_gauge!(MEMBERS, "Members, by whether they answer this node.");
    describe_gauge!(WAITING, "Calls that wait on this node for a batch of the group.");
    describe_counter!(CALLS, "Calls that were put into batches; one over several groups in each.");
    describe_counter!(BATCHES, "Batches that this node made.");
    describe_counter!(BATCH_BYTES, "Bytes of the batches that this node made.");
    describe_counter!(QUEUE_TIME, "Time that calls waited for their batch.");
    describe_counter!(COMMIT_TIME, "Time from a batch's creation to its responses.");
    describe_counter!(FORWARDED, "Batches forwarded to the leader on another node.");
    describe_counter!(FORWARD_TIME, "Time until the leader responded to forwarded batches.");
    describe_counter!(RESENT, "Batches that were sent again because their leader was lost.");
    describe_counter!(ENTRIES, "Entries that this node proposed as a leader.");
    describe_counter!(DENIED, "Charges that this node denied from memory, without an entry.");
    describe_counter!(ROLLED_BACK, "Charges rolled back because another group refused its part.");
    describe_counter!(UNANSWERED, "Calls that the cluster did not answer, by reason.");
    describe_counter!(REFUSED, "Refusals between this node and its peers, by reason.");
}

/// Updates all metrics.
pub(super) fn refresh(ledger: &ReplicatedLedger) {
    let status = ledger.status();
    record_refusals(&status);
    let answers = |id| id == status.id || status.contacts.incarnations.contains(&id);
    let up = status.members.iter().filter(|member| answers(member.id)).count();
    gauge!(MEMBERS, "state" => "up").set(up as f64);
    gauge!(MEMBERS, "state" => "down").set((status.members.len() - up) as f64);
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
        (LEADS, f64::from(u8::from(status.state == "leader"))),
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
