//! What `/metrics` shows of the cluster.

use metrics::{Label, counter, describe_counter, describe_gauge, gauge};
use tollgate_raft::gateway::Figures;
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
const TAKEN_BACK: &str = "tollgate_cluster_taken_back_total";
const UNANSWERED: &str = "tollgate_cluster_unanswered_total";
const REFUSED: &str = "tollgate_cluster_refused_total";

/// Says what the figures are.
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
    describe_counter!(TAKEN_BACK, "Charges rolled back because another group refused its part.");
    describe_counter!(UNANSWERED, "Calls that the cluster did not answer, by reason.");
    describe_counter!(REFUSED, "Refusals between this node and its peers, by reason.");
}

/// Brings the figures up to date.
pub(super) fn measure(ledger: &ReplicatedLedger) {
    let status = ledger.status();
    refusals(&status);
    for status in &status.groups {
        group(ledger, status);
    }
    for (at, waiting) in ledger.gateway().waiting().enumerate() {
        gauge!(WAITING, vec![of_group(at as u32 + 1)]).set(waiting as f64);
    }
    asked(ledger.gateway().figures());
}

/// Those that there are on a node that is no member yet, too.
pub(super) fn refusals(status: &ClusterStatus) {
    for (refusal, count) in &status.refusals {
        let (by, reason) = refusal.labels();
        counter!(REFUSED, "by" => by, "reason" => reason).absolute(*count);
    }
}

fn of_group(id: u32) -> Label {
    Label::new("group", id.to_string())
}

fn group(ledger: &ReplicatedLedger, status: &GroupStatus) {
    let label = || vec![of_group(status.id)];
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

fn asked(figures: &Figures) {
    for (name, count) in [
        (CALLS, &figures.batched),
        (BATCHES, &figures.batches),
        (BATCH_BYTES, &figures.batch_bytes),
        (FORWARDED, &figures.forwarded),
        (RESENT, &figures.resent),
        (ENTRIES, &figures.proposed),
        (DENIED, &figures.denied_locally),
        (TAKEN_BACK, &figures.taken_back),
    ] {
        counter!(name).absolute(count.total());
    }
    for (name, nanos) in [
        (QUEUE_TIME, &figures.queue_nanos),
        (COMMIT_TIME, &figures.commit_nanos),
        (FORWARD_TIME, &figures.forward_nanos),
    ] {
        // The exporter's counters are integers.
        counter!(name).absolute(nanos.total() / 1_000);
    }
    for (reason, count) in [
        ("overloaded", &figures.overloaded),
        ("not_sent", &figures.not_executed),
        ("no_leader", &figures.leaderless),
        ("timed_out", &figures.timed_out),
        ("refused", &figures.not_done),
    ] {
        counter!(UNANSWERED, "reason" => reason).absolute(count.total());
    }
}
