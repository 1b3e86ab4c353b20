//! Encodes the page of `/metrics` as cumulative OTLP metrics, under the same names and labels, so
//! that the alerts and dashboards work on either.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, ScopeMetrics, Sum,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message as _;
use tollgate_core::time::Wall;

use crate::exposition::{self, Family, Sample};
use crate::resource;

/// Lines in one message. With labels of a kibibyte it stays below gRPC's usual 4 MiB.
const SAMPLES_MAX: usize = 2_000;

/// The time that a page covers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    /// The start of the process.
    pub(crate) start: Wall,
    pub(crate) now: Wall,
}

/// The messages that export a page.
pub(crate) fn encode(page: &str, period: Period, resource: &Resource) -> Vec<Vec<u8>> {
    let mut batches: Vec<(usize, Vec<Metric>)> = Vec::new();
    for family in exposition::parse(page) {
        // A histogram's lines belong together.
        let size = if family.kind == "histogram" { usize::MAX } else { SAMPLES_MAX };
        for samples in family.samples.chunks(size) {
            let metric = metric(&family, samples, period);
            match batches.last_mut() {
                Some((count, batch)) if *count + samples.len() <= SAMPLES_MAX => {
                    *count += samples.len();
                    batch.push(metric);
                }
                _ => batches.push((samples.len(), vec![metric])),
            }
        }
    }
    let message = |(_, metrics)| {
        let scope = Some(resource::scope());
        let scope_metrics = vec![ScopeMetrics { scope, metrics, ..ScopeMetrics::default() }];
        let (resource, schema_url) = (Some(resource.clone()), String::new());
        let resource_metrics = vec![ResourceMetrics { resource, scope_metrics, schema_url }];
        ExportMetricsServiceRequest { resource_metrics }.encode_to_vec()
    };
    batches.into_iter().map(message).collect()
}

fn metric(family: &Family<'_>, samples: &[Sample<'_>], period: Period) -> Metric {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let numbers = || samples.iter().map(|sample| number(sample, period)).collect();
    let data = match family.kind {
        "counter" => {
            Data::Sum(Sum { data_points: numbers(), aggregation_temporality, is_monotonic: true })
        }
        "histogram" => {
            let series = samples.split_inclusive(|sample| sample.suffix == "_count");
            let data_points = series.map(|series| histogram(series, period)).collect();
            Data::Histogram(Histogram { data_points, aggregation_temporality })
        }
        _ => Data::Gauge(Gauge { data_points: numbers() }),
    };
    let unit = match family.name.trim_end_matches("_total").rsplit('_').next() {
        Some("seconds") => "s",
        Some("microseconds") => "us",
        Some("bytes") => "By",
        _ => "",
    };
    let (name, description) = (family.name.to_owned(), family.help.to_owned());
    Metric { name, description, unit: unit.to_owned(), data: Some(data), ..Metric::default() }
}

fn number(sample: &Sample<'_>, period: Period) -> NumberDataPoint {
    NumberDataPoint {
        attributes: attributes(sample),
        start_time_unix_nano: period.start.as_nanos(),
        time_unix_nano: period.now.as_nanos(),
        value: sample.value.parse().ok().map(Value::AsDouble),
        ..NumberDataPoint::default()
    }
}

/// One series: its cumulative buckets, its sum and its count.
fn histogram(series: &[Sample<'_>], period: Period) -> HistogramDataPoint {
    let (start_time_unix_nano, time_unix_nano) = (period.start.as_nanos(), period.now.as_nanos());
    let mut point =
        HistogramDataPoint { start_time_unix_nano, time_unix_nano, ..Default::default() };
    for sample in series {
        match sample.suffix {
            "_bucket" => {
                let bound = sample.labels.iter().find(|(name, _)| *name == "le");
                let bound = bound.and_then(|(_, bound)| bound.parse::<f64>().ok());
                point.explicit_bounds.extend(bound.filter(|bound| bound.is_finite()));
                let within = sample.value.parse().unwrap_or(point.count).max(point.count);
                point.bucket_counts.push(within - point.count);
                point.count = within;
            }
            "_sum" => point.sum = sample.value.parse().ok(),
            _ => point.attributes = attributes(sample),
        }
    }
    point
}

fn attributes(sample: &Sample<'_>) -> Vec<KeyValue> {
    let attribute = |(name, value): &(&str, String)| {
        let value = Some(opentelemetry::Value::from(value.clone()).into());
        KeyValue { key: (*name).to_owned(), value, ..KeyValue::default() }
    };
    sample.labels.iter().map(attribute).collect()
}

#[cfg(test)]
mod tests {
    use opentelemetry_proto::tonic::common::v1::any_value::Value::StringValue;

    use super::*;

    fn metrics(page: &str) -> Vec<Vec<Metric>> {
        let period = Period { start: Wall::from_nanos(1), now: Wall::from_nanos(2) };
        let decode = |message: Vec<u8>| {
            let mut message = ExportMetricsServiceRequest::decode(&*message).unwrap();
            message.resource_metrics.remove(0).scope_metrics.remove(0).metrics
        };
        let resource = Resource::default();
        encode(page, period, &resource).into_iter().map(decode).collect()
    }

    #[test]
    fn counters_keep_labels_and_values() {
        let page = "# HELP a_total Some.\n# TYPE a_total counter\na_total{x=\"\\\"},\\n\\\\\",y=\"\"} 7\n\n\
                    # TYPE b_bytes gauge\nb_bytes 0.5\n";
        let [counter, gauge] = &metrics(page)[0][..] else { panic!() };
        let Some(Data::Sum(Sum { data_points, is_monotonic: true, .. })) = &counter.data else {
            panic!("{counter:?}")
        };
        let label = data_points[0].attributes[0].value.clone().unwrap().value;
        assert_eq!(label, Some(StringValue("\"},\n\\".to_owned())));
        assert_eq!(
            (data_points[0].value, &*counter.description),
            (Some(Value::AsDouble(7.0)), "Some.")
        );
        assert!(matches!(gauge.data, Some(Data::Gauge(_))) && gauge.unit == "By", "{gauge:?}");
    }

    #[test]
    fn histogram_buckets_stop_being_cumulative() {
        let series = |api| {
            format!(
                "t_bucket{{api=\"{api}\",le=\"0.1\"}} 2\nt_bucket{{api=\"{api}\",le=\"1\"}} 5\n\
                 t_bucket{{api=\"{api}\",le=\"+Inf\"}} 6\nt_sum{{api=\"{api}\"}} 4.5\nt_count{{api=\"{api}\"}} 6\n"
            )
        };
        let found = metrics(&format!("# TYPE t histogram\n{}{}", series("a"), series("b")));
        let Some(Data::Histogram(Histogram { data_points, .. })) = &found[0][0].data else {
            panic!()
        };
        let point = &data_points[1];
        assert_eq!(
            (&*point.explicit_bounds, &*point.bucket_counts),
            (&[0.1, 1.0][..], &[2, 3, 1][..])
        );
        assert_eq!((point.count, point.sum, point.attributes.len()), (6, Some(4.5), 1));
    }

    #[test]
    fn long_pages_become_several_messages() {
        let lines: String = (0..4_500).map(|number| format!("a{{n=\"{number}\"}} 1\n")).collect();
        let found = metrics(&format!("# TYPE a gauge\n{lines}# TYPE b gauge\nb 1\n"));
        assert_eq!(found.iter().map(Vec::len).collect::<Vec<_>>(), [1, 1, 2]);
    }
}
