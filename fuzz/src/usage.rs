//! Token usage: any bytes as a response body, as a request body, and as Envoy's report.

use bytes::Bytes;
use serde_json::Value;
use tollgate_core::descriptor::Entry;
use tollgate_core::response::{ResponseSelection, ResponseSummary, UsageFormat};
use tollgate_usage::{
    BodyHead, Scanner, ask_for_usage, read_prompt, request_size, summary_from_envoy,
};

/// Chunk boundaries never change the usage, and no chat stream avoids asking for it.
pub fn usage(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let content_encoding: &[u8] = if data.starts_with(b"\x1f") { b"gzip" } else { b"" };
    let head = BodyHead { content_encoding, ..BodyHead::default() };
    let hiding = BodyHead { hides_usage_event: true, ..head };
    for format in UsageFormat::ALL {
        let pointers = vec!["/timings/cache_n".into()];
        let selection = ResponseSelection { usage: Some(format), pointers, ..Default::default() };
        let whole = scan(&selection, &head, data, usize::MAX);
        for (head, size) in [(&head, 1), (&hiding, 2 + data.len() % 61)] {
            let split = scan(&selection, head, data, size);
            // The budget for inflating grows chunk by chunk.
            assert!(split == whole || !content_encoding.is_empty(), "{split:?}, {whole:?}");
        }
        let report =
            [Entry { key: "responded", value: "0" }, Entry { key: "body:/usage", value: &text }];
        assert!(summary_from_envoy(&selection, report.into_iter()).is_ok());
    }
    check_request(data);
}

fn scan(
    selection: &ResponseSelection,
    head: &BodyHead<'_>,
    body: &[u8],
    size: usize,
) -> ResponseSummary {
    let (mut scanner, mut output) = (Scanner::new(selection, head), Vec::new());
    for chunk in body.chunks(size) {
        output.extend_from_slice(&scanner.scan(Bytes::copy_from_slice(chunk)));
    }
    output.extend_from_slice(&scanner.flush());
    let may_edit = scanner.may_edit();
    let mut summary = ResponseSummary { is_complete: true, ..ResponseSummary::default() };
    scanner.finish(&mut summary);
    assert!(output == body || may_edit && summary.usage.is_some() && output.len() < body.len());
    summary
}

fn check_request(body: &[u8]) {
    for format in UsageFormat::ALL {
        if let Some(size) = request_size(format, body) {
            assert!(size.choices >= 1 && size.model.len() <= 128);
            assert!(size.output_cap != Some(0) || format == UsageFormat::Anthropic);
        }
        if let Ok(prompt) = read_prompt(format, body) {
            assert!(prompt.tokens <= body.len() as u64);
        }
    }
    let Ok(edited) = ask_for_usage(body) else { return };
    let sent = edited.as_deref().unwrap_or(body);
    assert_eq!(ask_for_usage(sent), Ok(None));
    let Ok(before) = serde_json::from_slice::<Value>(body) else { return };
    let after: Value = serde_json::from_slice(sent).unwrap_or_default();
    assert!(after["stream"] != true || after["stream_options"]["include_usage"] == true);
    for name in ["stream", "model", "max_tokens"] {
        assert_eq!(before[name], after[name]);
    }
}
