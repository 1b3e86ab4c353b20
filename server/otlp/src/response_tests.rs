//! Tests of responses, against the tables of the OTLP specification.

use std::io::Write as _;

use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsPartialSuccess, ExportMetricsServiceResponse,
};
use tonic_types::{RetryInfo, pb};

use super::*;

const NOW: Wall = Wall::from_nanos(10_000_000_000);

fn response(status: u16, fields: &[(&'static str, &str)], body: &[u8]) -> CollectorResponse {
    let fields = fields.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
    let status = StatusCode::from_u16(status).unwrap();
    CollectorResponse { status, fields: fields.collect(), body: body.to_vec() }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn only_listed_statuses_are_retried() {
    for result in [CollectorResponse::http_result, CollectorResponse::grpc_result] {
        let is_retried = |status: &u16| {
            result(&response(*status, &[("retry-after", "1")], b""), NOW)
                .unwrap_err()
                .retry_after()
                .is_some()
        };
        assert_eq!((300..600).filter(is_retried).collect::<Vec<_>>(), [429, 502, 503, 504]);
    }
    assert!(response(200, &[], b"").grpc_result(NOW).unwrap_err().retry_after().is_none());
}

#[test]
fn retry_info_sets_the_pause() {
    let mut info = pb::RetryInfo { retry_delay: Some(Default::default()) };
    info.retry_delay.iter_mut().for_each(|delay| delay.seconds = 7);
    let mut status = Status { details: vec![Default::default()], ..Status::default() };
    status.details[0].type_url = RetryInfo::TYPE_URL.to_owned();
    status.details[0].value = info.encode_to_vec();
    let details = STANDARD_NO_PAD.encode(status.encode_to_vec());
    for (details, seconds, codes) in [
        ("not Base64!", 0, &[1, 4, 10, 11, 14, 15][..]),
        (&details, 7, &[1, 4, 8, 10, 11, 14, 15]),
        (&format!("{details}="), 7, &[1, 4, 8, 10, 11, 14, 15]),
    ] {
        let pause = |code: u16| {
            let fields =
                [("grpc-status", &*code.to_string()), ("grpc-status-details-bin", details)];
            Some((
                code,
                response(200, &fields, b"").grpc_result(NOW).unwrap_err().retry_after()?.as_secs(),
            ))
        };
        assert!(
            (1..=17).filter_map(pause).eq(codes.iter().map(|code| (*code, seconds))),
            "{details}"
        );
    }
}

#[test]
fn retry_after_is_seconds_or_date() {
    let date = "Thu, 01 Jan 1970 00:00:30 GMT";
    for (value, sent, seconds) in [
        ("7", "", 7),
        ("99999999999999999999999", "", u64::MAX),
        (date, "", 20),
        (date, "Thu, 01 Jan 1970 00:00:25 GMT", 5),
        (date, "Thu, 01 Jan 1970 00:01:00 GMT", 0),
        ("-1", "", 0),
        ("", "", 0),
    ] {
        let error = response(429, &[("retry-after", value), ("date", sent)], b"").http_result(NOW);
        assert_eq!(error.unwrap_err().retry_after(), Some(Duration::from_secs(seconds)), "{value}");
    }
}

#[test]
fn partial_success_is_read_everywhere() {
    let partial =
        ExportMetricsPartialSuccess { rejected_data_points: 3, error_message: "a\nb".into() };
    let body = ExportMetricsServiceResponse { partial_success: Some(partial) }.encode_to_vec();
    let frame = |flag, body: &[u8]| [&[flag, 0, 0, 0, body.len() as u8], body].concat();
    let ok = [("grpc-status", "0")];
    for result in [
        response(200, &[], &body).http_result(NOW),
        response(200, &[("content-encoding", "gzip")], &gzip(&body)).http_result(NOW),
        response(200, &ok, &frame(0, &body)).grpc_result(NOW),
        response(200, &ok, &frame(1, &gzip(&body))).grpc_result(NOW),
    ] {
        assert_eq!(result.unwrap(), Accepted { rejected: 3, message: "a b".to_owned() });
    }
    for (status, body) in [(200, "OK"), (202, "{\"partialSuccess\":{}}"), (204, "")] {
        let result = response(status, &[], body.as_bytes()).http_result(NOW);
        assert_eq!(result.unwrap(), Accepted::default());
    }
}

#[test]
fn failure_has_the_collectors_message() {
    let status = Status { message: "no such tenant".to_owned(), ..Status::default() };
    let grpc = [("grpc-status", "3"), ("grpc-message", "no%20such tenant")];
    for result in [
        response(400, &[], &status.encode_to_vec()).http_result(NOW),
        response(401, &[("content-type", "text/plain")], b"no such tenant\n").http_result(NOW),
        response(200, &grpc, b"").grpc_result(NOW),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.ends_with(": no such tenant"), "{error}");
    }
}

#[test]
fn inflated_response_is_not_retried() {
    let body = gzip(&vec![0; RESPONSE_BYTES_MAX + 1]);
    let error = response(503, &[("content-encoding", "gzip")], &body).http_result(NOW).unwrap_err();
    assert!(matches!(error, ExportError::TooLarge) && error.retry_after().is_none());
}
