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
        description: "As the member that reaches the most others sees it.",
        unit: Count,
        queries: &[("", r#"max(tollgate_cluster_members{SCOPE, state="up"})"#)],
    },
    Panel {
        kind: Stat,
        title: "Groups without a leader",
        description: "Their limits answer by `on_unavailable`.",
        unit: Count,
        queries: &[(
            "",
            "sum(1 - max by (namespace, job, group) (tollgate_raft_has_leader{SCOPE}))",
        )],
    },
    Panel {
        kind: Stat,
        title: "Oldest records",
        description: "How long ago a node last knew of every change of keys.",
        unit: Seconds,
        queries: &[("", "max(tollgate_records_age_seconds{SCOPE})")],
    },
    Panel {
        kind: Stat,
        title: "Fullest ledger",
        description: "Its keys, as a part of `ledger.keys_max`.",
        unit: Ratio,
        queries: &[("", "max(tollgate_ledger_keys{SCOPE} / tollgate_ledger_keys_max{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Groups led",
        description: "Leaders are spread over the members.",
        unit: Count,
        queries: &[("{{instance}}", "sum by (instance) (tollgate_raft_leads{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Term changes",
        description: "Each is an attempt to elect a leader.",
        unit: Count,
        queries: &[(
            "group {{group}}",
            "max by (group) (changes(tollgate_raft_term{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Time of a batch",
        description: "From its making to its answers, which needs a majority.",
        unit: Seconds,
        queries: &[(
            "{{instance}}",
            "sum by (instance) (rate(tollgate_cluster_commit_microseconds_total{SCOPE}[RANGE])) / 1e6 / sum by (instance) (rate(tollgate_cluster_batches_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Lag",
        description: "Committed entries that a member has not applied.",
        unit: Count,
        queries: &[("{{instance}}", "max by (instance) (tollgate_raft_lag_entries{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Ledger keys",
        description: "Every member has all of them.",
        unit: Count,
        queries: &[("{{instance}}", "tollgate_ledger_keys{SCOPE}")],
    },
    Panel {
        kind: TimeSeries,
        title: "Ledger and log bytes",
        description: "What the keys account for, and the entries that Raft keeps.",
        unit: Bytes,
        queries: &[
            ("ledger {{instance}}", "tollgate_ledger_bytes{SCOPE}"),
            ("log {{instance}}", "sum by (instance) (tollgate_raft_log_bytes{SCOPE})"),
        ],
    },
    Panel {
        kind: TimeSeries,
        title: "Evictions and snapshots",
        description: "Counters given up while they counted; snapshots that members installed.",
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
        title: "Connections",
        description: "As a part of what each listener may have open.",
        unit: Ratio,
        queries: &[(
            "{{listener}}",
            "max by (listener) (tollgate_connections{SCOPE} / tollgate_connections_max{SCOPE})",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "CPU",
        description: "100 % is one core.",
        unit: Ratio,
        queries: &[(
            "{{instance}}",
            "rate(process_cpu_seconds_total{SCOPE}[RANGE]) and ignoring (version) tollgate_build_info{SCOPE}",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Resident memory",
        description: "Of each process.",
        unit: Bytes,
        queries: &[(
            "{{instance}}",
            "process_resident_memory_bytes{SCOPE} and ignoring (version) tollgate_build_info{SCOPE}",
        )],
    },
];
