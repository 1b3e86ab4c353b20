//! Bedrock's answers and streams. A language model wrote them after botocore's shapes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use flate2::Crc;
use proptest::collection::vec;
use proptest::prelude::*;
use tollgate_core::response::UsageFormat::Bedrock;
use tollgate_core::response::{Output, ResponseSummary, Usage};

use super::{Case, tokens};
use crate::{read_prompt, request_size};

const USAGE: &str = r#""usage":{"inputTokens":7,"outputTokens":5,"totalTokens":42,
    "cacheReadInputTokens":20,"cacheWriteInputTokens":10,"cacheDetails":[{"inputTokens":99}]}"#;
const METRICS: &str =
    r#""amazon-bedrock-invocationMetrics":{"inputTokenCount":7,"outputTokenCount":5}"#;
const CLAUDE_USAGE: &str = r#""usage":{"input_tokens":7,"output_tokens":1,
    "cache_read_input_tokens":20,"cache_creation_input_tokens":10}"#;

fn reported() -> Usage {
    let usage = Usage { input: 37, output: 5, is_final: true, ..Usage::default() };
    Usage { cache_read: 20, cache_write: 10, ..usage }
}

fn add_checksum(bytes: &mut Vec<u8>) {
    let mut crc = Crc::new();
    crc.update(bytes);
    bytes.extend(crc.sum().to_be_bytes());
}

fn frame(headers: &[(&str, &str)], payload: &str) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in headers {
        block.push(name.len() as u8);
        block.extend(name.bytes().chain([7]));
        block.extend((value.len() as u16).to_be_bytes());
        block.extend(value.bytes());
    }
    let mut frame = ((16 + block.len() + payload.len()) as u32).to_be_bytes().to_vec();
    frame.extend((block.len() as u32).to_be_bytes());
    add_checksum(&mut frame);
    frame.extend(block.into_iter().chain(payload.bytes()));
    add_checksum(&mut frame);
    frame
}

fn event(kind: &str, payload: &str) -> Vec<u8> {
    frame(&[(":event-type", kind), (":message-type", "event")], payload)
}

fn chunk(json: &str) -> Vec<u8> {
    event("chunk", &format!(r#"{{"bytes":"{}","p":"abc"}}"#, STANDARD.encode(json)))
}

fn converse_stream() -> Vec<Vec<u8>> {
    vec![
        event("messageStart", r#"{"p":"abcd","role":"assistant"}"#),
        event("contentBlockDelta", r#"{"contentBlockIndex":0,"delta":{"text":"Hello, w"}}"#),
        event("contentBlockDelta", r#"{"contentBlockIndex":1,"delta":{"toolUse":{"input":"{}"}}}"#),
        event("contentBlockStop", r#"{"contentBlockIndex":1}"#),
        event("messageStop", r#"{"stopReason":"tool_use"}"#),
        event("metadata", &format!(r#"{{"metrics":{{"latencyMs":3}},{USAGE}}}"#)),
    ]
}

fn claude_stream() -> Vec<Vec<u8>> {
    vec![
        chunk(&format!(r#"{{"type":"message_start","message":{{{CLAUDE_USAGE}}}}}"#)),
        chunk(r#"{"type":"content_block_delta","delta":{"type":"text_delta","text":"Hello, w"}}"#),
        chunk(
            r#"{"type":"message_delta","delta":{"stop_reason":"a"},"usage":{"output_tokens":5}}"#,
        ),
        chunk(&format!(r#"{{"type":"message_stop",{METRICS}}}"#)),
    ]
}

fn nova_stream() -> Vec<Vec<u8>> {
    let usage = r#"{"cacheReadInputTokenCount":20,"cacheWriteInputTokenCount":10}"#;
    vec![
        chunk(r#"{"messageStart":{"role":"assistant"}}"#),
        chunk(r#"{"contentBlockDelta":{"delta":{"text":"Hello, w"},"contentBlockIndex":0}}"#),
        chunk(r#"{"messageStop":{"stopReason":"end_turn"}}"#),
        chunk(&format!(r#"{{"metadata":{{"usage":{usage}}},{METRICS}}}"#)),
    ]
}

fn aborted(body: &[u8]) -> ResponseSummary {
    Case::aborted(Bedrock).run_splits(body).0
}

#[test]
fn every_split_and_abort_is_right() {
    let answer = format!(r#"{{"output":{{"message":{{"content":[{{"text":"Hi"}}]}}}},{USAGE}}}"#);
    let streams = [converse_stream(), claude_stream(), nova_stream()];
    for body in streams.map(|frames| frames.concat()).into_iter().chain([answer.into_bytes()]) {
        let (summary, output) = Case::new(Bedrock).run_splits(&body);
        assert_eq!(summary.usage, Some(reported()));
        assert_eq!(output, body);
        for at in 0..body.len() {
            let seen = Case::aborted(Bedrock).run([&body[..at]]).0.usage.unwrap_or_default();
            assert!(seen.input <= 37 && seen.output <= 5, "{at}");
            assert!(!seen.is_final || seen == reported(), "{at}");
        }
    }
}

#[test]
fn aborted_stream_counts_its_text() {
    for (frames, input) in [(converse_stream(), 0), (claude_stream(), 37), (nova_stream(), 0)] {
        let summary = aborted(&frames[..2].concat());
        assert_eq!(tokens(&summary), Some((input, 2, false)));
        assert_eq!(summary.output, Output::Text);
    }
    for json in [
        r#"{"generation":"Hello, w"}"#,
        r#"{"outputText":"Hello, w"}"#,
        r#"{"outputs":[{"text":"Hello, w"}]}"#,
        r#"{"choices":[{"delta":{"content":"Hello, w"}}]}"#,
    ] {
        assert_eq!(tokens(&aborted(&chunk(json))), Some((0, 2, false)), "{json}");
    }
}

#[test]
fn usage_is_awaited_after_the_text() {
    let mut scanner = Case::new(Bedrock).scanner();
    let mut awaits = Vec::new();
    for frame in converse_stream() {
        scanner.scan(frame.into());
        awaits.push(scanner.awaits_usage());
    }
    assert_eq!(awaits, [false, false, false, true, true, false]);
}

#[test]
fn headers_and_body_complete_each_other() {
    let mut scanner = Case::new(Bedrock).scanner();
    scanner.read_headers(|name| match name {
        "x-amzn-bedrock-input-token-count" => Some(&b"7"[..]),
        "x-amzn-bedrock-output-token-count" => Some(&b"5"[..]),
        _ => None,
    });
    let mut early = ResponseSummary::default();
    scanner.peek(&mut early);
    assert_eq!(tokens(&early), Some((7, 5, true)));
    scanner.scan(format!(r#"{{"type":"message",{CLAUDE_USAGE}}}"#).into());
    let mut summary = ResponseSummary { is_complete: true, ..ResponseSummary::default() };
    scanner.finish(&mut summary);
    assert_eq!(summary.usage, Some(reported()));
}

#[test]
fn exception_is_a_failure() {
    for kind in ["exception", "error"] {
        let failure = frame(&[(":message-type", kind)], r#"{"message":"too many tokens"}"#);
        let (summary, _) = Case::new(Bedrock).run_splits(&failure);
        assert!(summary.has_failed && summary.output == Output::None && summary.usage.is_none());
        let late = [converse_stream()[..2].concat(), failure].concat();
        let (summary, _) = Case::new(Bedrock).run_splits(late);
        assert!(summary.has_failed);
        assert_eq!(tokens(&summary), Some((0, 2, false)));
    }
}

#[test]
fn unreadable_output_is_opaque() {
    let mut damaged = converse_stream();
    damaged[2][3] ^= 1;
    let mut too_short = [15_u32.to_be_bytes(), [0; 4]].concat();
    add_checksum(&mut too_short);
    for body in [
        damaged.concat(),
        too_short,
        event("chunk", r#"{"bytes":"not base64"}"#),
        event("chunk", "{}"),
        chunk(r#"{"words":"of a new model"}"#),
    ] {
        let summary = aborted(&body);
        assert_eq!(summary.output, Output::Opaque);
        assert!(!summary.usage.unwrap_or_default().is_final);
    }
}

#[test]
fn escaped_base64_is_decoded() {
    let encoded = STANDARD.encode(format!(r#"{{"text":"???>>>?",{METRICS}}} "#));
    let escaped = encoded.replace('/', "\\/").replace('+', "\\u002B").replace('=', "\\u003d");
    assert!(escaped.contains("\\/") && escaped.contains("\\u"), "{escaped}");
    let body = event("chunk", &format!(r#"{{"p":"bytes", "bytes" : "{escaped}"}}"#));
    assert_eq!(Case::new(Bedrock).tokens(body), Some((7, 5, true)));
}

#[test]
fn long_frame_takes_little_memory() {
    let json = format!(r#"{{"text":"{}",{METRICS}}}"#, "a".repeat(1 << 20));
    let payload = format!(r#"{{"bytes":"{}"}}"#, STANDARD.encode(json));
    let long = "a".repeat(60_000);
    let body = Bytes::from(frame(&[(":event-type", "chunk"), ("x", &long)], &payload));
    let mut scanner = Case::new(Bedrock).scanner();
    let measured = allocation_counter::measure(|| drop(scanner.scan(body.clone())));
    assert!(measured.bytes_max < 16 << 10, "{measured:?}");
    let mut summary = ResponseSummary::default();
    scanner.finish(&mut summary);
    assert_eq!(tokens(&summary), Some((7, 5, true)));
}

#[test]
fn only_the_cap_of_converse_binds() {
    for (body, cap, is_binding) in [
        (r#"{"inferenceConfig":{"maxTokens":9}}"#, Some(9), true),
        (r#"{"inferenceConfig":{"maxTokens":0}}"#, None, false),
        (r#"{"inferenceConfig":{"maxTokens":9},"inferenceConfig":{}}"#, Some(9), false),
        (
            r#"{"inferenceConfig":{"maxTokens":9},"additionalModelRequestFields":{"max_tokens":99}}"#,
            Some(99),
            true,
        ),
        (r#"{"anthropic_version":"a","max_tokens":9}"#, Some(9), false),
        (r#"{"max_gen_len":9}"#, Some(9), false),
        (r#"{"textGenerationConfig":{"maxTokenCount":9}}"#, Some(9), false),
    ] {
        let size = request_size(Bedrock, body.as_bytes()).unwrap();
        assert_eq!((size.output_cap, size.is_cap_binding), (cap, is_binding), "{body}");
    }
}

#[test]
fn media_and_stored_input_are_hidden() {
    for (body, is_hidden) in [
        (r#"{"messages":[{"role":"user","content":[{"text":"Hi"}]}]}"#, false),
        (r#"{"messages":[{"content":[{"image":{"source":{"bytes":"AA=="}}}]}]}"#, true),
        (r#"{"promptVariables":{"a":{"text":"b"}}}"#, true),
        (r#"{"resumption":{"type":"enabled","token":"a"}}"#, true),
        (r#"{"resumption":{"type":"disabled"}}"#, false),
        (r#"{"context_management":{"edits":[{"type":"compact_20260112"}]}}"#, true),
    ] {
        let prompt = read_prompt(Bedrock, body.as_bytes()).unwrap();
        assert_eq!(prompt.has_hidden_work, is_hidden, "{body}");
    }
}

proptest! {
    #[test]
    fn damaged_stream_passes_unchanged(
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        size in 1_usize..40,
    ) {
        let mut body = [claude_stream(), converse_stream()].concat().concat();
        for (at, byte) in changes {
            let at = at.index(body.len());
            body[at] = byte;
        }
        let case = Case::new(Bedrock);
        let whole = case.run([&body[..]]);
        prop_assert_eq!(&whole.1, &body);
        prop_assert_eq!(case.run(body.chunks(size)), whole);
    }
}
