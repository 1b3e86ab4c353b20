//! Compression, held bytes, and the bounds on memory and work.

use std::io::Read;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};
use tollgate_core::response::ResponseSummary;
use tollgate_core::response::UsageFormat::OpenAiChat;

use super::{Case, DELTA, USAGE, events, tokens};

fn read_all(mut encoder: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    encoder.read_to_end(&mut bytes).unwrap();
    bytes
}

fn gzip(text: &str) -> Vec<u8> {
    read_all(GzEncoder::new(text.as_bytes(), Compression::default()))
}

#[test]
fn compressed_bodies_are_read_unchanged() {
    let (text, level) = (events(&[DELTA; 300]) + &events(&[USAGE]), Compression::default());
    for (encoding, body) in [
        ("GZip", gzip(&text)),
        ("identity, gzip", [gzip(&text[..9]), gzip(&text[9..])].concat()),
        ("deflate", read_all(ZlibEncoder::new(text.as_bytes(), level))),
        ("deflate", read_all(DeflateEncoder::new(text.as_bytes(), level))),
        ("br", events(&[USAGE]).into_bytes()),
    ] {
        let mut case = Case::hiding();
        case.head.content_encoding = encoding.as_bytes();
        assert!(!case.scanner().may_edit());
        let (summary, output) = case.run_splits(&body);
        assert_eq!((tokens(&summary), output), ((encoding != "br").then_some((7, 5, true)), body));
    }
}

#[test]
fn compression_bomb_ends_the_scan() {
    let mut case = Case::new(OpenAiChat);
    case.head.content_encoding = b"gzip";
    let body = [gzip(&" ".repeat(1 << 20)).repeat(20), gzip(USAGE)].concat();
    assert_eq!(case.run(body.chunks(999)).0.usage, None);
}

#[test]
fn wrong_content_type_is_overruled() {
    let mut case = Case::new(OpenAiChat);
    for content_type in ["application/json", "text/event-stream"] {
        case.head.content_type = content_type.as_bytes();
        for body in [events(&[USAGE]), format!("\u{feff} {USAGE}"), format!("{DELTA}\n{USAGE}")] {
            assert_eq!(case.tokens(body), Some((7, 5, true)));
        }
    }
}

#[test]
fn only_possible_usage_is_held() {
    let long = format!("data: {{\"id\":\"{}", "a".repeat(9000));
    for start in [": ping\n", "data: [DO", r#"data: {"choices":[{"#, "data: {}\r\r", &long] {
        assert_eq!(Case::hiding().scanner().scan(start.to_owned().into()), start);
    }
    let (mut scanner, start) = (Case::hiding().scanner(), r#"data: {"choices":["#);
    assert_eq!(scanner.scan(start.into()), "");
    assert_eq!(scanner.flush(), start);
}

#[test]
fn error_with_usage_is_forwarded() {
    let body = events(&[r#"{"usage":{"prompt_tokens":7},"error":{}}"#]);
    assert_eq!(Case::hiding().run_splits(&body).1, body.as_bytes());
}

#[test]
fn ordinary_events_are_never_copied() {
    let mut scanner = Case::hiding().scanner();
    let chunk = scanner.scan(events(&[DELTA; 5]).into());
    let address = chunk.as_ptr();
    let used = allocation_counter::measure(|| assert_eq!(scanner.scan(chunk).as_ptr(), address));
    assert_eq!(used.count_total, 0);
}

#[test]
fn huge_values_take_bounded_memory() {
    for prefix in ["", "data: "] {
        for [start, first, second, end] in [
            [r#"{"data":["#, "0.1,", "{},", "1],"],
            [r#"{"model":""#, "a", "\\\"", "\","],
            [r#"{"choices":"#, "[", "]", ","],
            ["{\"", "a", "b", "\":1,"],
            ["{\"a\":", "1", " ", ","],
        ] {
            let fillers = [first, second].map(|text| Bytes::from(text.repeat(1 << 16)));
            let mut summary = ResponseSummary { is_complete: true, ..ResponseSummary::default() };
            let used = allocation_counter::measure(|| {
                let mut scanner = Case::new(OpenAiChat).scanner();
                scanner.scan(format!("{prefix}{start}").into());
                (0..32).for_each(|round| drop(scanner.scan(fillers[round / 16].clone())));
                scanner.scan(format!("{end}{}", &USAGE[1..]).into());
                scanner.finish(&mut summary);
            });
            assert!(used.bytes_max < 32 * 1024, "{start}: {used:?}");
            assert_eq!(tokens(&summary).map(|(input, output, _)| input + output), Some(12));
        }
    }
}
