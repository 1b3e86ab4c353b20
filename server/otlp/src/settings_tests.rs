//! Tests of the variables, against OpenTelemetry's specification of them.

use super::*;

/// `OTLP_` stands for `OTEL_EXPORTER_OTLP_`.
fn read(line: &str) -> Settings {
    let line = line.replace("OTLP_", "OTEL_EXPORTER_OTLP_");
    let pairs = line.split_whitespace().filter_map(|pair| pair.split_once('='));
    Settings::read(&mut Variables::new(pairs.map(|(name, value)| (name.into(), value.into()))))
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
        ("OTLP_TRACES_ENDPOINT=HTTP://c:1", "http://c:1/ -"),
        (
            "OTEL_TRACES_EXPORTER=OTLP OTLP_PROTOCOL=GRPC OTLP_TRACES_PROTOCOL=x",
            "http://localhost:4317 -",
        ),
        (
            "OTLP_ENDPOINT=http://c OTEL_TRACES_EXPORTER=otpl OTEL_METRICS_EXPORTER=console",
            "http://c/v1/traces -",
        ),
        ("OTLP_TRACES_ENDPOINT=http://[::1] OTEL_SDK_DISABLED=1", "http://[::1]/ -"),
        ("OTLP_ENDPOINT=http://c:99999", "- -"),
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
        ("OTEL_TRACES_SAMPLER=TraceIdRatio", false, 1.0),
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

#[test]
fn variable_without_effect_warns() {
    for line in [
        "OTLP_METRICS_TEMPORALITY_PREFERENCE=delta",
        "OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION=base2_exponential_bucket_histogram",
        "OTLP_LOGS_ENDPOINT=http://c",
        "OTLP_ENPOINT=http://c",
        "OTLP_CERTIFICATE=ca.pem OTEL_METRICS_EXPORTER=none",
        "OTLP_CLIENT_KEY=key.pem OTLP_ENDPOINT=https://c",
        "OTLP_INSECURE=true OTLP_ENDPOINT=https://c",
        "OTLP_TIMEOUT=10s",
        "OTEL_PROPAGATORS=tracecontext,b3",
        "OTEL_PROPAGATORS=none",
        "OTEL_TRACES_EXPORTER=otlp,zipkin",
        "OTEL_LOGS_EXPORTER=otlp",
        "OTEL_TRACES_SAMPLER=jaeger_remote",
        "OTEL_TRACES_SAMPLER_ARG=0.1",
        "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=9 OTEL_BSP_MAX_QUEUE_SIZE=8",
        "OTEL_SDK_DISABLED=1",
        "OTEL_CONFIG_FILE=otel.yaml",
        "OTEL_LOG_LEVEL=debug",
        "OTEL_RESOURCE_ATTRIBUTES=a=100%",
        "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT=-1",
    ] {
        let name = line.split('=').next().unwrap();
        let warnings = read(&format!("OTLP_ENDPOINT=http://c {line}")).warnings;
        assert_eq!(
            warnings.iter().filter(|it| it.contains(name)).count(),
            1,
            "{line}: {warnings:?}"
        );
    }
    assert_eq!(read("OTLP_PROTOCOL=grpc").warnings.len(), 1);
    let unreadable = read("OTLP_ENDPOINT=https://c OTLP_CERTIFICATE=missing.pem").warnings;
    assert!(unreadable[0].contains("missing.pem"), "{unreadable:?}");
}

#[test]
fn effective_variables_do_not_warn() {
    let settings = read(
        "OTLP_ENDPOINT=http://c OTLP_COMPRESSION=GZIP OTLP_TIMEOUT=5 OTLP_TRACES_TIMEOUT=0 \
         OTLP_METRICS_TEMPORALITY_PREFERENCE=Cumulative OTEL_PROPAGATORS=baggage,TraceContext \
         OTEL_ATTRIBUTE_COUNT_LIMIT=9 OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT=0 OTEL_LOG_LEVEL= \
         OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT=7 OTEL_BSP_EXPORT_TIMEOUT=2 OTEL_METRIC_EXPORT_TIMEOUT=3 \
         OTEL_COLLECTOR_SERVICE_HOST=c OTEL_COLLECTOR_PORT_4317_TCP=tcp://c OTEL_LOGS_EXPORTER=none",
    );
    assert_eq!(settings.warnings, [""; 0]);
    let (traces, metrics) = (settings.traces.unwrap(), settings.metrics.unwrap());
    assert_eq!(traces.limits, AttributeLimits { count_max: 0, value_chars_max: 7 });
    let timeouts = [traces.timeout, metrics.timeout, metrics.target.timeout, traces.target.timeout];
    assert_eq!(timeouts.map(|timeout| timeout.as_millis()), [2, 3, 5, i32::MAX as u128]);
    assert!(traces.target.is_gzip);
}

#[test]
fn resource_attributes_are_decoded() {
    let attributes = |text| read(&format!("OTEL_RESOURCE_ATTRIBUTES={text}")).resource;
    let decoded = attributes("a%3Db=c%2C%20%C3%A9+,service.instance.id=,");
    assert_eq!(decoded, [("a=b".to_owned(), "c, \u{e9}+".to_owned())].into());
    for invalid in ["a=1,b", "a=1,=2", "a=1,b=%ff", "a=1,b=%2"] {
        assert!(attributes(invalid).is_empty(), "{invalid}");
    }
}

#[test]
fn instance_ids_differ_unless_configured() {
    let resource = |line| resource::resource("host", read(line).resource);
    assert_ne!(resource(""), resource(""));
    let line = "OTEL_RESOURCE_ATTRIBUTES=service.instance.id=a";
    assert_eq!(resource(line), resource("TRACING_SERVICE_INSTANCE_ID=a"));
}

#[test]
fn redirect_keeps_credentials_and_tls() {
    let target = read("OTLP_ENDPOINT=https://c OTLP_HEADERS=a=b").traces.unwrap().target;
    for (location, expected) in [
        ("/x?y", Some(("https://c/x?y", 1))),
        ("x", Some(("https://c/v1/x", 1))),
        ("//d/x", Some(("https://d/x", 0))),
        ("https://c:1/x", Some(("https://c:1/x", 0))),
        ("http://c/x", None),
    ] {
        let next =
            target.redirected(location).map(|next| (next.uri.to_string(), next.headers.len()));
        assert_eq!(next.as_ref().map(|(uri, count)| (&**uri, *count)), expected);
    }
}
