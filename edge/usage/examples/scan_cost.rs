//! Prints the scanner's time per event:
//! `cargo run --release -p tollgate-usage --example scan_cost`.

use std::hint::black_box;
use std::time::Instant;

use bytes::Bytes;
use tollgate_core::response::{ResponseSelection, UsageFormat};
use tollgate_usage::{BodyHead, Scanner};

const CHAT: &str = concat!(
    r#"data: {"id":"chatcmpl-nEPxSfVgCVpolIb2GWD10XIZkoBXB","object":"chat.completion.chunk","#,
    r#""created":1798518644,"model":"gpt-4o-mini-2024-07-18","choices":[{"index":0,"#,
    r#""delta":{"content":" word"},"logprobs":null,"finish_reason":null}],"usage":null}"#,
);
const RESPONSES: &str = concat!(
    "event: response.output_text.delta\n",
    r#"data: {"type":"response.output_text.delta","sequence_number":7,"output_index":0,"#,
    r#""item_id":"msg_vTN8JFw1iANJMq169JQcbDjqsv2GNXnz","content_index":0,"delta":" word"}"#,
);
const ANTHROPIC: &str = concat!(
    "event: content_block_delta\n",
    r#"data: {"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":" a"}}"#,
);
const GEMINI: &str = concat!(
    r#"data: {"candidates":[{"content":{"parts":[{"text":" word"}],"role":"model"},"index":0}],"#,
    r#""usageMetadata":{"promptTokenCount":20,"candidatesTokenCount":3,"totalTokenCount":23},"#,
    r#""modelVersion":"gemini-2.5-flash"}"#,
);

/// The best of many short rounds is one that nothing interrupted.
const ROUNDS: usize = 300;
const EVENTS: usize = 1024;

fn main() {
    println!("format            hides  bytes  ns alone  ns in chunks of 64");
    for (format, event, hides) in [
        (UsageFormat::OpenAiChat, CHAT, false),
        (UsageFormat::OpenAiChat, CHAT, true),
        (UsageFormat::OpenAiResponses, RESPONSES, false),
        (UsageFormat::Anthropic, ANTHROPIC, false),
        (UsageFormat::Gemini, GEMINI, false),
    ] {
        let selection = ResponseSelection { usage: Some(format), ..ResponseSelection::default() };
        let head = BodyHead { hides_usage_event: hides, ..BodyHead::default() };
        let (mut scanner, event) = (Scanner::new(&selection, &head), format!("{event}\n\n"));
        let [alone, coalesced] = [1, 64].map(|count| {
            (0..ROUNDS).map(|_| event_ns(&mut scanner, &event, count)).min().unwrap_or_default()
        });
        println!("{:17} {hides:5} {:6} {alone:9} {coalesced:19}", format.name(), event.len());
    }
}

#[expect(clippy::disallowed_methods, reason = "a benchmark reads the real clock")]
fn event_ns(scanner: &mut Scanner, event: &str, events_per_chunk: usize) -> u128 {
    let mut chunk = Bytes::from(event.repeat(events_per_chunk));
    let start = Instant::now();
    for _ in 0..EVENTS / events_per_chunk {
        chunk = scanner.scan(black_box(chunk));
    }
    start.elapsed().as_nanos() / EVENTS as u128
}
