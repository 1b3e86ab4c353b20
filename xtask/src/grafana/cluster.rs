//! The dashboard of those who run the nodes: Raft, the ledger and the processes.

use super::Kind::{Stat, TimeSeries};
use super::Unit::{Bytes, Count, Ratio, Seconds};
use super::{Dashboard, Panel};

pub(super) const DASHBOARD: Dashboard =
    Dashboard { name: "cluster", title: "Cluster", variables: &[], panels: PANELS };

const PANELS: &[Panel] = &[
    Panel {
        kind: Stat,
        title: "Members up",
        description: "Members that are up, as seen by the member that reaches the most peers.",
        unit: Count,
        queries: &[("", r#"max(tollgate_cluster_members{SCOPE, state="up"})"#)],
    },
    Panel {
        kind: Stat,
        title: "Raft groups without a leader",
        description: "Limits follow `on_unavailable` while their Raft group has no leader.",
        unit: Count,
        queries: &[(
            "",
            "sum(1 - max by (namespace, job, group) (tollgate_raft_has_leader{SCOPE}))",
        )],
    },
    Panel {
        kind: Stat,
        title: "API key staleness",
        description: "Longest time since any node confirmed that its API keys are up to date.",
        unit: Seconds,
        queries: &[("", "max(tollgate_records_age_seconds{SCOPE})")],
    },
    Panel {
        kind: Stat,
        title: "Counter store usage",
        description: "Percentage of `counter_store.max_size` in use on the fullest node.",
        unit: Ratio,
        queries: &[("", "max(tollgate_ledger_bytes{SCOPE} / tollgate_ledger_bytes_max{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Raft leaders by member",
        description: "Raft groups that each member leads. One member leads all while it has room.",
        unit: Count,
        queries: &[("{{instance}}", "sum by (instance) (tollgate_raft_leads{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Raft term changes",
        description: "Each term change is an attempt to elect a leader.",
        unit: Count,
        queries: &[(
            "group {{group}}",
            "max by (group) (changes(tollgate_raft_term{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Batch commit latency",
        description: "Mean time from creating a batch to its results, which require a quorum.",
        unit: Seconds,
        queries: &[(
            "{{instance}}",
            "sum by (instance) (rate(tollgate_cluster_commit_microseconds_total{SCOPE}[RANGE])) / 1e6 / sum by (instance) (rate(tollgate_cluster_batches_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Raft apply lag",
        description: "Committed entries that a member has not applied.",
        unit: Count,
        queries: &[("{{instance}}", "max by (instance) (tollgate_raft_lag_entries{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Counters",
        description: "Counters in the counter store. Every member holds a copy of each counter.",
        unit: Count,
        queries: &[("{{instance}}", "tollgate_ledger_keys{SCOPE}")],
    },
    Panel {
        kind: TimeSeries,
        title: "Counter store and Raft log size",
        description: "Bytes used by counters and by retained Raft log entries.",
        unit: Bytes,
        queries: &[
            ("counters {{instance}}", "tollgate_ledger_bytes{SCOPE}"),
            ("log {{instance}}", "sum by (instance) (tollgate_raft_log_bytes{SCOPE})"),
        ],
    },
    Panel {
        kind: TimeSeries,
        title: "Evictions and snapshots",
        description: "Evictions of active counters, and Raft snapshots that members installed.",
        unit: Count,
        queries: &[
            (
                "evicted {{reason}}",
                "max by (reason) (increase(tollgate_ledger_evicted_total{SCOPE}[RANGE]))",
            ),
            (
                "snapshots {{instance}}",
                "sum by (instance) (increase(tollgate_raft_snapshots_installed_total{SCOPE}[RANGE]))",
            ),
        ],
    },
    Panel {
        kind: TimeSeries,
        title: "Connection usage",
        description: "Open connections, as a percentage of each listener's maximum.",
        unit: Ratio,
        queries: &[(
            "{{listener}}",
            "max by (listener) (tollgate_connections{SCOPE} / tollgate_connections_max{SCOPE})",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "CPU",
        description: "CPU usage of each Tollgate process. 100% is one core.",
        unit: Ratio,
        queries: &[(
            "{{instance}}",
            "rate(process_cpu_seconds_total{SCOPE}[RANGE]) and ignoring (version) tollgate_build_info{SCOPE}",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Resident memory",
        description: "Resident memory of each Tollgate process.",
        unit: Bytes,
        queries: &[(
            "{{instance}}",
            "process_resident_memory_bytes{SCOPE} and ignoring (version) tollgate_build_info{SCOPE}",
        )],
    },
];
