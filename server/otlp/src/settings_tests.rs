//! Tests of the variables, against OpenTelemetry's specification of them.

use super::*;

/// `OTLP_` stands for `OTEL_EXPORTER_OTLP_`.
fn read(line: &str) -> Settings {
    let line = line.replace("OTLP_", "OTEL_EXPORTER_OTLP_");
    let pairs: Vec<_> = line.split_whitespace().filter_map(|pair| pair.split_once('=')).collect();
    Settings::from_env(&|name| Some(pairs.iter().find(|pair| pair.0 == name)?.1.to_owned()))
}

/// The URIs of traces and of metrics, without gRPC's long paths; `-` for none.
fn targets(line: &str) -> String {
    let Settings { traces, metrics, .. } = read(line);
    let uris = [traces.map(|traces| traces.target), metrics.map(|metrics| metrics.target)];
    let short =
        |target: Target| target.uri.to_string().split("/opentel").next().unwrap().to_owned();
    uris.map(|target| target.map_or("-".to_owned(), short)).join(" ")
}

#[test]
fn variables_choose_signals_and_endpoints() {
    for (line, expected) in [
        ("", "- -"),
        ("OTEL_SERVICE_NAME=a OTLP_ENDPOINT=", "- -"),
        ("OTLP_ENDPOINT=http://c:1/base/", "http://c:1/base/v1/traces http://c:1/base/v1/metrics"),
        ("OTLP_TRACES_ENDPOINT=https://c/spans?x=1", "https://c/spans?x=1 -"),
        ("OTLP_ENDPOINT=http://c OTEL_TRACES_EXPORTER=none", "- http://c/v1/metrics"),
        ("OTEL_METRICS_EXPORTER=prometheus,otlp", "- http://localhost:4318/v1/metrics"),
        ("OTEL_TRACES_EXPORTER=otlp OTLP_PROTOCOL=grpc", "http://localhost:4317 -"),
        (
            "OTLP_ENDPOINT=c:1 OTLP_PROTOCOL=grpc OTLP_METRICS_INSECURE=true",
            "https://c:1 http://c:1",
        ),
        ("OTLP_ENDPOINT=http://c OTEL_SDK_DISABLED=TRUE", "- -"),
        ("OTLP_ENDPOINT=http://c TRACING_ENABLED=true", "http://c/v1/traces -"),
        ("OTLP_ENDPOINT=http://c TRACING_ENABLED=false", "- -"),
        ("TRACING_ENABLED=1 TRACING_EXPORTER_PROTOCOL=grpc", "http://localhost:4317 -"),
        ("OTLP_ENDPOINT=ftp://c", "- -"),
        ("OTLP_ENDPOINT=http://user:password@c", "- -"),
    ] {
        assert_eq!(targets(line), expected, "{line}");
    }
}

#[test]
fn samplers_follow_the_specification() {
    for (line, is_parent_based, ratio) in [
        ("", true, 1.0),
        ("TRACING_SAMPLING_RATE=0.1", true, 0.1),
        ("OTEL_TRACES_SAMPLER=always_off TRACING_SAMPLING_RATE=0.1", false, 0.0),
        ("OTEL_TRACES_SAMPLER=traceidratio", false, 1.0),
        ("OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0.25", true, 0.25),
        ("OTEL_TRACES_SAMPLER=parentbased_always_off OTEL_TRACES_SAMPLER_ARG=0.25", true, 0.0),
    ] {
        let traces = read(&format!("OTEL_TRACES_EXPORTER=otlp {line}")).traces.unwrap();
        assert_eq!(traces.options.sampler, TraceSampler { is_parent_based, ratio }, "{line}");
    }
}

#[test]
fn invalid_values_warn_without_showing_them() {
    let settings = read(
        "OTLP_ENDPOINT=http://c OTLP_HEADERS=hunter2 OTLP_PROTOCOL=http/json \
         OTEL_BSP_MAX_QUEUE_SIZE=0 OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=NaN",
    );
    assert_eq!(settings.warnings.len(), 4, "{:?}", settings.warnings);
    assert!(!format!("{settings:?}").contains("hunter2"));
    let TraceOptions { sampler, queue_max, .. } = settings.traces.unwrap().options;
    assert_eq!((sampler.ratio, queue_max), (1.0, QUEUE_DEFAULT));
}

#[test]
fn headers_are_decoded_and_hidden() {
    let settings = read("OTLP_ENDPOINT=http://c OTLP_HEADERS=Authorization=Basic%20hunter2==,a=b,");
    assert!(!format!("{settings:?}").contains("hunter2"));
    let headers = settings.metrics.unwrap().target.headers;
    assert_eq!((headers.len(), headers["authorization"].as_bytes()), (2, &b"Basic hunter2=="[..]));
}
