//! Generates `docs/reference/metrics.md`. This crate is the lowest that sees every declaration.

use tollgate_telemetry::metrics::TOPICS;
use tollgate_telemetry::metrics::catalog::Metric;
use tollgate_testing::generated::assert_current;
use tollgate_testing::markdown::Page;

use super::METRICS;

const INTRODUCTION: &str = "\
The admin listener serves these at `GET /metrics`, and [OTLP](../operations/monitoring.md#opentelemetry) \
exports them under the same names. A reload keeps their values. A feature's metrics appear once it \
is in use. The names of envoyproxy/ratelimit appear only on the listener \
`telemetry.ratelimit_prometheus`.";

fn row(metric: &Metric) -> [String; 4] {
    let labels = metric.labels.iter().map(|(name, values)| match *values {
        "" => format!("`{name}`"),
        values => format!("`{name}`: {values}"),
    });
    let labels = labels.collect::<Vec<_>>().join("; ");
    [format!("`{}`", metric.name), metric.kind.name().into(), labels, metric.help.into()]
}

#[test]
fn generated_file_is_current() {
    let mut page = Page::new("Metrics", "each `declare_metrics!` under `server/`");
    page.block(INTRODUCTION);
    let mut topics = TOPICS.to_vec();
    topics.insert(1, ("Cluster", METRICS));
    for (topic, metrics) in topics {
        page.block(&format!("## {topic}"));
        page.table(["metric", "type", "labels", "meaning"], metrics.iter().map(row));
    }
    assert_current("docs/reference/metrics.md", page.text());
}
