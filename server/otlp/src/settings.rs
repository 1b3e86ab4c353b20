//! What is exported, by OpenTelemetry's variables and those of envoyproxy/ratelimit.

use std::time::Duration;

use opentelemetry::KeyValue;
use tollgate_telemetry::trace::{TraceOptions, TraceSampler};

use crate::target::{Signal, Target};
use crate::variables::Variables;

/// The specification's defaults.
const QUEUE_DEFAULT: usize = 2_048;
const BATCH_DEFAULT: usize = 512;
const DELAY_DEFAULT: Duration = Duration::from_secs(5);
const INTERVAL_DEFAULT: Duration = Duration::from_secs(60);

/// Spans that may wait: about 100 MiB.
const QUEUE_MAX: usize = 100_000;

/// Spans in a message, so that it stays below gRPC's usual 4 MiB.
const BATCH_MAX: usize = 2_048;

/// What is exported, and where.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub(crate) traces: Option<TraceSettings>,
    pub(crate) metrics: Option<MetricSettings>,
    /// The service, as the reference's variables name it.
    pub(crate) service: Vec<KeyValue>,
    /// A sentence for each variable that is ignored.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TraceSettings {
    pub(crate) target: Target,
    pub(crate) options: TraceOptions,
    /// The longest wait for a batch to fill.
    pub(crate) delay: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MetricSettings {
    pub(crate) target: Target,
    pub(crate) interval: Duration,
}

impl Settings {
    /// Reads the variables. Nothing is exported unless one of them asks for it.
    pub fn from_env(lookup: &dyn Fn(&str) -> Option<String>) -> Self {
        let variables = &mut Variables::new(lookup);
        let is_on = variables.flag("OTEL_SDK_DISABLED") != Some(true);
        // Envoy Gateway sets it with an endpoint that is meant for traces alone.
        let reference = variables.flag("TRACING_ENABLED");
        let has_endpoint = variables.text("OTEL_EXPORTER_OTLP_ENDPOINT").is_some();
        let mut target = |signal, by_default| {
            let is_wanted = is_on && is_wanted(variables, signal, by_default);
            is_wanted.then(|| Target::read(variables, signal))?
        };
        let traces = match reference {
            Some(false) => None,
            _ => target(Signal::Traces, has_endpoint || reference.is_some()),
        };
        let metrics = target(Signal::Metrics, has_endpoint && reference.is_none());
        let service = [
            ("service.name", "TRACING_SERVICE_NAME"),
            ("service.namespace", "TRACING_SERVICE_NAMESPACE"),
            ("service.instance.id", "TRACING_SERVICE_INSTANCE_ID"),
        ];
        let attribute = |(key, name)| Some(KeyValue::new(key, variables.text(name)?));
        Self {
            service: service.into_iter().filter_map(attribute).collect(),
            traces: traces.map(|target| trace_settings(variables, target)),
            metrics: metrics.map(|target| {
                let interval = variables.millis("OTEL_METRIC_EXPORT_INTERVAL");
                MetricSettings { target, interval: interval.unwrap_or(INTERVAL_DEFAULT) }
            }),
            warnings: std::mem::take(&mut variables.warnings),
        }
    }
}

fn is_wanted(variables: &mut Variables<'_>, signal: Signal, by_default: bool) -> bool {
    let name = format!("OTEL_{}_EXPORTER", signal.name().to_ascii_uppercase());
    if variables.text(&name).is_none() {
        return by_default || variables.text(&signal.variable("ENDPOINT")).is_some();
    }
    let parse = |text: &str| {
        let has_otlp = text.split(',').any(|exporter| exporter.trim() == "otlp");
        (has_otlp || text == "none").then_some(has_otlp)
    };
    variables.parse(&name, "otlp or none", parse).unwrap_or(false)
}

fn trace_settings(variables: &mut Variables<'_>, target: Target) -> TraceSettings {
    let queue_max = variables.count("OTEL_BSP_MAX_QUEUE_SIZE", QUEUE_MAX).unwrap_or(QUEUE_DEFAULT);
    let batch_max = variables.count("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", BATCH_MAX);
    let batch_max = batch_max.unwrap_or(BATCH_DEFAULT).min(queue_max);
    TraceSettings {
        target,
        options: TraceOptions { sampler: sampler(variables), queue_max, batch_max },
        delay: variables.millis("OTEL_BSP_SCHEDULE_DELAY").unwrap_or(DELAY_DEFAULT),
    }
}

fn sampler(variables: &mut Variables<'_>) -> TraceSampler {
    let parse = |text: &str| {
        let root = text.strip_prefix("parentbased_");
        let ratio = match root.unwrap_or(text) {
            "always_on" => Some(1.0),
            "always_off" => Some(0.0),
            "traceidratio" => None,
            _ => return None,
        };
        Some((root.is_some(), ratio))
    };
    let expected = "always_on, always_off or traceidratio, each also after parentbased_";
    let (is_parent_based, ratio) = match variables.parse("OTEL_TRACES_SAMPLER", expected, parse) {
        Some((by_parent, None)) => (by_parent, variables.ratio("OTEL_TRACES_SAMPLER_ARG")),
        Some(fixed) => fixed,
        None => (true, variables.ratio("TRACING_SAMPLING_RATE")),
    };
    TraceSampler { is_parent_based, ratio: ratio.unwrap_or(1.0) }
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
