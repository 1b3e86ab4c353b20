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
        description: "5-minute request rate of all APIs. Needs the rules in deploy/prometheus.",
        unit: PerSecond,
        queries: &[("", "sum(tollgate:requests:rate5m{SCOPE})")],
    },
    Panel {
        kind: Stat,
        title: "Hits over a limit",
        description: "Percentage of hits that exceeded a limit, including limits in shadow mode.",
        unit: Ratio,
        queries: &[(
            "",
            r#"sum(rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"over"}[RANGE])) / sum(rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"within|over"}[RANGE]))"#,
        )],
    },
    Panel {
        kind: Stat,
        title: "Error budget remaining",
        description: "In 30 days, 0.1% of requests may fail, be late or take over 10 ms.",
        unit: Ratio,
        queries: &[(
            "",
            "1 - sum(sum_over_time(tollgate:bad_requests:rate5m{SCOPE}[30d])) / sum(sum_over_time(tollgate:requests:rate5m{SCOPE}[30d])) / 0.001",
        )],
    },
    Panel {
        kind: Stat,
        title: "Burn rate",
        description: "Error budget burn rate in the last hour. At 1, the budget lasts 30 days.",
        unit: Count,
        queries: &[(
            "",
            "sum(sum_over_time(tollgate:bad_requests:rate5m{SCOPE}[1h])) / sum(sum_over_time(tollgate:requests:rate5m{SCOPE}[1h])) / 0.001",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Rate-limit decisions",
        description: "Decisions of the rate-limit service (gRPC and JSON) and the decision API.",
        unit: PerSecond,
        queries: &[(
            "{{api}} {{verdict}}",
            "sum by (api, verdict) (rate(tollgate_decisions_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Authorizations",
        description: "Authorization results of ext_authz, ext_proc, forward auth and the edge.",
        unit: PerSecond,
        queries: &[(
            "{{result}}",
            "sum by (result) (rate(tollgate_authorizations_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Over-limit percentage by limit",
        description: "The ten limits with the highest percentage of hits over their quota.",
        unit: Ratio,
        queries: &[(
            "{{limit}}",
            r#"topk(10, sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"over"}[RANGE])) / sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"within|over"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Hits near the limit",
        description: "Hits that were allowed after 80% of the quota was used.",
        unit: PerSecond,
        queries: &[(
            "{{limit}}",
            r#"topk(10, sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"near"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Over-limit hits in shadow mode",
        description: "Hits that were allowed only because their limit is in shadow mode.",
        unit: PerSecond,
        queries: &[(
            "{{limit}}",
            r#"topk(10, sum by (limit) (rate(tollgate_limit_hits_total{SCOPE, domain=~"$domain", limit=~"$limit", outcome=~"shadow_over"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Latency",
        description: "Time from receiving the request headers to sending the response.",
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
        description: "Calls whose callers probably continued without waiting for the decision.",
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
        title: "Errors and fallback decisions",
        description: "Errors, and decisions made by `on_unavailable` without the counter store.",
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
