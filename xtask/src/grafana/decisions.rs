//! The dashboard of those who own the limits: what is decided, and how fast.

use super::Kind::{Stat, TimeSeries};
use super::Unit::{Count, PerSecond, Ratio, Seconds};
use super::{Dashboard, Panel};

pub(super) const DASHBOARD: Dashboard = Dashboard {
    name: "decisions",
    title: "Decisions",
    variables: &[("domain", "tollgate_limit_hits_total"), ("limit", "tollgate_limit_hits_total")],
    panels: PANELS,
};

const PANELS: &[Panel] = &[
    Panel {
        kind: Stat,
        title: "Requests",
        description: "Over all APIs, in the last five minutes. From the rules in deploy/prometheus.",
        unit: PerSecond,
        queries: &[("", "sum(tollgate:requests:rate5m{SCOPE})")],
    },
    Panel {
        kind: Stat,
        title: "Hits over a limit",
        description: "Their share of all hits, shadows included.",
        unit: Ratio,
        queries: &[(
            "",
            r#"sum(rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"over"}[RANGE])) / sum(rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"within|over"}[RANGE]))"#,
        )],
    },
    Panel {
        kind: Stat,
        title: "Error budget left",
        description: "Of 0.1 % in 30 days that may fail, be late or take over 10 ms.",
        unit: Ratio,
        queries: &[(
            "",
            "1 - sum(sum_over_time(tollgate:bad_requests:rate5m{SCOPE}[30d])) / sum(sum_over_time(tollgate:requests:rate5m{SCOPE}[30d])) / 0.001",
        )],
    },
    Panel {
        kind: Stat,
        title: "Burn rate",
        description: "In the last hour. At 1 the budget lasts exactly 30 days.",
        unit: Count,
        queries: &[(
            "",
            "sum(sum_over_time(tollgate:bad_requests:rate5m{SCOPE}[1h])) / sum(sum_over_time(tollgate:requests:rate5m{SCOPE}[1h])) / 0.001",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Rate-limit decisions",
        description: "Over RLS, JSON and the decision API.",
        unit: PerSecond,
        queries: &[(
            "{{api}} {{verdict}}",
            "sum by (api, verdict) (rate(tollgate_decisions_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Authorizations",
        description: "Over ext_authz and forward auth, and at the edge.",
        unit: PerSecond,
        queries: &[(
            "{{result}}",
            "sum by (result) (rate(tollgate_authorizations_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Share over the limit",
        description: "The ten limits with the greatest.",
        unit: Ratio,
        queries: &[(
            "{{limit}}",
            r#"topk(10, sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"over"}[RANGE])) / sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"within|over"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Hits near the limit",
        description: "Allowed hits beyond 80 % of a limit.",
        unit: PerSecond,
        queries: &[(
            "{{limit}}",
            r#"topk(10, sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"near"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Shadows would deny",
        description: "Hits that pass only because their limit is a shadow.",
        unit: PerSecond,
        queries: &[(
            "{{limit}}",
            r#"topk(10, sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"shadow_over"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Latency",
        description: "From the head of a call to its answer.",
        unit: Seconds,
        queries: &[
            (
                "p50 {{api}}",
                r#"histogram_quantile(0.5, sum by (api, le) (rate(tollgate_answer_seconds_bucket{SCOPE, api!="edge"}[RANGE])))"#,
            ),
            (
                "p99 {{api}}",
                r#"histogram_quantile(0.99, sum by (api, le) (rate(tollgate_answer_seconds_bucket{SCOPE, api!="edge"}[RANGE])))"#,
            ),
            (
                "p99.9 {{api}}",
                r#"histogram_quantile(0.999, sum by (api, le) (rate(tollgate_answer_seconds_bucket{SCOPE, api!="edge"}[RANGE])))"#,
            ),
        ],
    },
    Panel {
        kind: TimeSeries,
        title: "Late and abandoned calls",
        description: "Their callers have probably gone on without an answer.",
        unit: PerSecond,
        queries: &[
            ("late {{api}}", "sum by (api) (rate(tollgate_late_answers_total{SCOPE}[RANGE]))"),
            (
                "abandoned {{api}}",
                "sum by (api) (rate(tollgate_abandoned_calls_total{SCOPE}[RANGE]))",
            ),
        ],
    },
    Panel {
        kind: TimeSeries,
        title: "Without the ledger",
        description: "Errors, and what `on_unavailable` answered.",
        unit: PerSecond,
        queries: &[
            ("{{reason}}", "sum by (reason) (rate(tollgate_decision_errors_total{SCOPE}[RANGE]))"),
            (
                "on_unavailable {{answer}}",
                "sum by (answer) (rate(tollgate_unavailable_answers_total{SCOPE}[RANGE]))",
            ),
        ],
    },
];
