//! The dashboard of those who own the services: routes, upstreams and rollouts.

use super::Kind::{Stat, TimeSeries};
use super::Unit::{Count, PerSecond, Ratio, Seconds};
use super::{Dashboard, Panel};

pub(super) const DASHBOARD: Dashboard = Dashboard {
    name: "edge",
    title: "Edge",
    variables: &[("route", "tollgate_edge_requests_total")],
    panels: PANELS,
};

const PANELS: &[Panel] = &[
    Panel {
        kind: Stat,
        title: "Requests",
        description: "Finished requests on the chosen routes.",
        unit: PerSecond,
        queries: &[(
            "",
            r#"sum(rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE]))"#,
        )],
    },
    Panel {
        kind: Stat,
        title: "Errors",
        description: "The share of 5xx among them.",
        unit: Ratio,
        queries: &[(
            "",
            r#"(sum(rate(tollgate_edge_requests_total{SCOPE, route=~"$route", status=~"5.."}[RANGE])) or 0 * sum(rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE]))) / sum(rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE]))"#,
        )],
    },
    Panel {
        kind: Stat,
        title: "p99",
        description: "Until the response begins, over all routes.",
        unit: Seconds,
        queries: &[(
            "",
            r#"histogram_quantile(0.99, sum by (le) (rate(tollgate_answer_seconds_bucket{SCOPE, api="edge"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: Stat,
        title: "Servers out",
        description: "Their breaker is open, or health checks fail.",
        unit: Count,
        queries: &[(
            "",
            r#"sum(max by (service, state) (tollgate_edge_servers{SCOPE, state=~"open|down"}))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Requests by route",
        description: "The ten busiest.",
        unit: PerSecond,
        queries: &[(
            "{{route}}",
            r#"topk(10, sum by (route) (rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE])))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Errors by route",
        description: "The share of 5xx.",
        unit: Ratio,
        queries: &[(
            "{{route}}",
            r#"(sum by (route) (rate(tollgate_edge_requests_total{SCOPE, route=~"$route", status=~"5.."}[RANGE])) or 0 * sum by (route) (rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE]))) / sum by (route) (rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE]))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Responses by status",
        description: "499: the client went away.",
        unit: PerSecond,
        queries: &[(
            "{{status}}",
            r#"sum by (status) (rate(tollgate_edge_requests_total{SCOPE, route=~"$route"}[RANGE]))"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Latency",
        description: "Until the response begins, over all routes; and of each leg of a composed route.",
        unit: Seconds,
        queries: &[
            (
                "p50",
                r#"histogram_quantile(0.5, sum by (le) (rate(tollgate_answer_seconds_bucket{SCOPE, api="edge"}[RANGE])))"#,
            ),
            (
                "p99",
                r#"histogram_quantile(0.99, sum by (le) (rate(tollgate_answer_seconds_bucket{SCOPE, api="edge"}[RANGE])))"#,
            ),
            (
                "p99 {{route}} {{leg}}",
                r#"histogram_quantile(0.99, sum by (route, leg, le) (rate(tollgate_edge_leg_seconds_bucket{SCOPE, route=~"$route"}[RANGE])))"#,
            ),
        ],
    },
    Panel {
        kind: TimeSeries,
        title: "Servers by state",
        description: "As the edge that sees the most in each state.",
        unit: Count,
        queries: &[(
            "{{service}} {{state}}",
            "max by (service, state) (tollgate_edge_servers{SCOPE}) > 0",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Breakers of routes",
        description: "0 closed, 1 half open, 2 open.",
        unit: Count,
        queries: &[(
            "{{route}} {{service}}",
            r#"max by (route, service) (tollgate_edge_breaker_state{SCOPE, route=~"$route"})"#,
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Retries",
        description: "A server fails, and clients do not notice yet.",
        unit: PerSecond,
        queries: &[(
            "{{service}}",
            "sum by (service) (rate(tollgate_edge_retries_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Share of the new version",
        description: "Of each rollout.",
        unit: Ratio,
        queries: &[("{{rollout}}", "max by (rollout) (tollgate_rollout_weight{SCOPE})")],
    },
    Panel {
        kind: TimeSeries,
        title: "Requests by version",
        description: "Stable and canary, side by side.",
        unit: PerSecond,
        queries: &[(
            "{{rollout}} {{version}}",
            "sum by (rollout, version) (rate(tollgate_rollout_requests_total{SCOPE}[RANGE]))",
        )],
    },
    Panel {
        kind: TimeSeries,
        title: "Errors by version",
        description: "The share of 5xx.",
        unit: Ratio,
        queries: &[(
            "{{rollout}} {{version}}",
            r#"(sum by (rollout, version) (rate(tollgate_rollout_requests_total{SCOPE, status=~"5.."}[RANGE])) or 0 * sum by (rollout, version) (rate(tollgate_rollout_requests_total{SCOPE}[RANGE]))) / sum by (rollout, version) (rate(tollgate_rollout_requests_total{SCOPE}[RANGE]))"#,
        )],
    },
];
