//! The file that `PROMETHEUS_MAPPER_YAML` names, in the form of prometheus/statsd_exporter.
//!
//! Only one thing in it is used: the unit of response times. The reference measures milliseconds
//! and multiplies them by the mapping's `scale`, so a file without one, as older releases of Envoy
//! Gateway mount it, has milliseconds under a name that ends in `_seconds`. Names, labels and
//! buckets are always those of the reference's own mapping.

use std::io::Read as _;
use std::path::Path;

use saphyr_parser::{Event, Parser};
use tollgate_runtime::files::open_regular;
use tollgate_telemetry::metrics::ratelimit::RESPONSE_TIME;
use tollgate_telemetry::statistics::TimeUnit;

/// The variable.
pub(super) const NAME: &str = "PROMETHEUS_MAPPER_YAML";

/// Bytes of the file: what a ConfigMap may hold.
const BYTES_MAX: u64 = 1 << 20;

/// Nesting depth of a mapping's keys: the document, its list of mappings, the mapping.
const DEPTH: usize = 3;

/// The response time unit in the file at `path`; `None` if it is unreadable or the unit is
/// unsupported.
pub(super) fn unit(path: &str) -> Option<TimeUnit> {
    let file = open_regular(Path::new(path)).ok()?;
    let mut text = String::new();
    file.take(BYTES_MAX).read_to_string(&mut text).ok()?;
    let scale = scale(&text)?;
    let has_scale = |expected: f64| (scale / expected - 1.0).abs() < 1e-9;
    let units = [(0.001, TimeUnit::Seconds), (1.0, TimeUnit::Milliseconds)];
    units.into_iter().find(|(expected, _)| has_scale(*expected)).map(|(_, unit)| unit)
}

/// The `scale` of the first mapping for the response time metric.
fn scale(text: &str) -> Option<f64> {
    let mut parser = Parser::new_from_str(text);
    let (mut depth, mut key) = (0_usize, None);
    let (mut is_ours, mut scale) = (false, None);
    while let Some(next) = parser.next_event() {
        match next.ok()?.0 {
            Event::SequenceStart(..) | Event::MappingStart(..) => {
                depth += 1;
                if depth == DEPTH {
                    (key, is_ours, scale) = (None, false, Some(1.0));
                }
            }
            Event::SequenceEnd | Event::MappingEnd => {
                if depth == DEPTH && is_ours {
                    return scale;
                }
                depth = depth.saturating_sub(1);
                // It was the value of the last key.
                key = None;
            }
            Event::Scalar(text, ..) if depth == DEPTH => match key.take().as_deref() {
                None => key = Some(text),
                Some("name") => is_ours = text == RESPONSE_TIME,
                Some("scale") => scale = text.parse().ok(),
                Some(_) => {}
            },
            Event::Alias(_) => key = None,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// As Envoy Gateway has it, shortened, with further keys of the mapping.
    fn file(keys: &str) -> String {
        format!(
            r#"# Requires statsd exporter >= v0.6.0 since it uses the "drop" action.
defaults: {{histogram_options: {{buckets: [0.1, 1]}}}}
mappings:
  - match: "ratelimit.service.rate_limit.*.*.near_limit"
    name: "ratelimit_service_rate_limit_near_limit"
    scale: 7
    labels:
      domain: "$1"
      key1: "$2"
  - match: "ratelimit_server.*.response_time"
    name: "ratelimit_service_response_time_seconds"
    timer_type: histogram
    labels:
      grpc_method: "$1"
{keys}
  - match: "ratelimit.service.config_load_success"
    name: "ratelimit_service_config_load_success"
    match_metric_type: counter
"#
        )
    }

    fn unit_of(text: &str) -> Option<TimeUnit> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("conf.yaml");
        fs::write(&path, text).unwrap();
        unit(path.to_str().unwrap())
    }

    #[test]
    fn mapping_scale_selects_the_unit() {
        for (keys, expected) in [
            ("", Some(TimeUnit::Milliseconds)),
            ("    scale: 1", Some(TimeUnit::Milliseconds)),
            ("    scale: 0.001", Some(TimeUnit::Seconds)),
            ("    scale: 1e-3", Some(TimeUnit::Seconds)),
            ("    scale: 60", None),
            ("    scale: 0", None),
            ("    scale: much", None),
        ] {
            assert_eq!(unit_of(&file(keys)), expected, "{keys}");
        }
    }

    #[test]
    fn file_without_mapping_has_no_unit() {
        let other = file("").replace("response_time_seconds", "latency");
        for text in ["", "mappings: []", "mappings: [", "]", "name: a", &*other] {
            assert_eq!(unit_of(text), None, "{text}");
        }
        assert_eq!(unit("/no/such/file"), None);
        assert_eq!(unit("/"), None);
    }
}
