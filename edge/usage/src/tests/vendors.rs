//! Vendors' variants, and the ends of streams. A model wrote `fixtures/variants.json` after the
//! vendors' SDKs and the reports of wrong bills that its entries name.

use serde_json::{Value, json};
use tollgate_core::descriptor::Entry;
use tollgate_core::response::UsageFormat::{
    self, Anthropic, Gemini, GeminiInteractions, OpenAiChat, OpenAiResponses,
};
use tollgate_core::response::{Output, Prompt, ResponseSummary};

use super::{Case, DELTA, USAGE, events};
use crate::{read_prompt, summary_from_envoy};

#[test]
fn variants_have_their_billed_tokens() {
    let all: Vec<Value> =
        serde_json::from_str(include_str!("../../fixtures/variants.json")).unwrap();
    for case in all {
        let format = UsageFormat::ALL.into_iter().find(|it| it.name() == case["format"]).unwrap();
        let body = case["events"].as_array().unwrap().iter().map(|it| events(&[&it.to_string()]));
        let usage = Case::new(format).run_splits(body.collect::<String>()).0.usage.unwrap();
        let found =
            json!([usage.input, usage.output, usage.cache_read, usage.cache_write, usage.is_final]);
        assert_eq!(found, case["usage"], "{}", case["source"]);
    }
}

/// The input, output, read and written tokens of a JSON response, at the edge and behind Envoy.
fn parts(format: UsageFormat, usage: &Value) -> [u64; 4] {
    let case = Case::new(format);
    let scanned = case.run_splits(json!({"usage": usage}).to_string()).0.usage.unwrap();
    let text = usage.to_string();
    let report = [("responded", "1"), ("complete", "1"), ("body:/usage", &text)];
    let entries = report.into_iter().map(|(key, value)| Entry { key, value });
    assert_eq!(summary_from_envoy(&case.selection, entries).unwrap().usage.unwrap(), scanned);
    [scanned.input, scanned.output, scanned.cache_read, scanned.cache_write]
}

#[test]
fn each_spelling_of_cached_tokens_counts() {
    for (read, write) in [
        ("cached_tokens", "cache_write_tokens"),
        ("cache_read_input_tokens", "cache_creation_input_tokens"),
        ("prompt_cache_hit_tokens", "cache_creation_tokens"),
        ("num_cached_tokens", "created_cache_tokens"),
        ("cacheReadInputTokens", "cacheWriteInputTokens"),
        ("cached_read_tokens", "cached_write_tokens"),
        ("cache_read_tokens", "cache_write_input_tokens"),
        ("cached_tokens", "cached_creation_tokens"),
    ] {
        for (format, input, output) in [
            (OpenAiChat, "prompt_tokens", "completion_tokens"),
            (OpenAiResponses, "input_tokens", "output_tokens"),
        ] {
            let details = format!("{input}_details");
            let zeros = json!({"cached_tokens": 0, "cache_write_tokens": 0});
            let flat = json!({input: 100, output: 5, read: 60, write: 30, &details: zeros});
            let nested = json!({input: 100, output: 5, &details: {read: 60, write: 30}});
            for usage in [flat, nested] {
                assert_eq!(parts(format, &usage), [100, 5, 60, 30], "{usage}");
            }
        }
    }
}

#[test]
fn input_always_includes_cached_tokens() {
    for (prompt, total, read, write, input) in [
        (368, 10_923, 10_536, 0, 10_904),
        (900, 1_219, 200, 100, 1_200),
        (20, 39, 15, 1_000, 1_020),
        // A cache that is created and read at once has the same tokens in both parts.
        (100, 119, 90, 90, 100),
    ] {
        let usage = json!({
            "prompt_tokens": prompt, "completion_tokens": 19, "total_tokens": total,
            "cache_read_input_tokens": read, "cache_creation_input_tokens": write,
        });
        assert_eq!(parts(OpenAiChat, &usage), [input, 19, read, write], "{usage}");
    }
}

#[test]
fn late_error_event_is_a_failure() {
    for (format, error) in [
        (OpenAiChat, r#"{"error":{}}"#),
        (OpenAiChat, r#"{"x_groq":{"error":"over capacity"}}"#),
        (OpenAiResponses, r#"{"type":"response.failed"}"#),
        (Anthropic, r#"{"type":"error"}"#),
        (GeminiInteractions, r#"{"event_type":"error"}"#),
    ] {
        let (summary, _) = Case::new(format).run_splits(events(&["{}", "{}", "{}", error]));
        assert!(summary.has_failed && summary.output == Output::None, "{error}");
    }
}

#[test]
fn usage_is_awaited_after_the_text() {
    let last = r#"{"choices":[{"delta":{"content":"a"},"finish_reason":"stop"}]}"#;
    let mut scanner = Case::new(OpenAiChat).scanner();
    for (event, awaits) in
        [(DELTA, false), (last, true), (DELTA, false), ("{}", true), (USAGE, false)]
    {
        scanner.scan(events(&[event; 3]).into());
        assert_eq!(scanner.awaits_usage(), awaits, "{event}");
    }
}

#[test]
fn output_counts_in_any_form_and_length() {
    let text = "a".repeat(2_000);
    let part = |part| json!({"candidates": [{"content": {"parts": [part]}}]});
    for (format, event, output, tokens) in [
        (OpenAiChat, json!({"choices": [{"delta": {"content": text}}]}), Output::Text, 500),
        (Gemini, part(json!({"functionCall": {"args": {"a": [text]}}})), Output::Text, 500),
        (Gemini, part(json!({"executableCode": {"code": text}})), Output::Text, 500),
        (Gemini, part(json!({"inlineData": {"data": text}})), Output::Opaque, 0),
    ] {
        for before in [events(&[]), events(&["{}"; 3])] {
            let body = before + &events(&[&event.to_string()]);
            let (summary, _) = Case::aborted(format).run(body.as_bytes().chunks(700));
            assert_eq!(
                (summary.output, summary.usage.unwrap_or_default().output),
                (output, tokens)
            );
        }
    }
}

#[test]
fn short_forms_shrink_no_charge() {
    let read = |format, body: Value| read_prompt(format, body.to_string().as_bytes()).unwrap();
    assert!(read(OpenAiResponses, json!({"input": [{"id": "m"}]})).has_hidden_work);
    assert!(
        !read(OpenAiResponses, json!({"input": [{"id": "m", "content": "a"}]})).has_hidden_work
    );
    assert_eq!(
        read(OpenAiChat, json!({"prompt": "a", "max_completion_tokens": 1})).output_cap,
        None
    );
    assert_eq!(read(OpenAiChat, json!({"prompt": "a", "max_tokens": 1})).output_cap, Some(1));
}

#[test]
fn unreported_reasoning_is_hidden_work() {
    let signed = json!([{"content": {"parts": [{"thoughtSignature": "a".repeat(2_000)}]}}]);
    let details = json!([{"type": "reasoning.encrypted", "data": "a"}]);
    for (format, event, is_hidden) in [
        (OpenAiResponses, json!({"item": {"type": "reasoning"}}), true),
        (OpenAiResponses, json!({"item": {"type": "message"}}), false),
        (OpenAiChat, json!({"choices": [{"delta": {"reasoning_details": details}}]}), true),
        (OpenAiChat, json!({"choices": [{"delta": {"reasoning": "a"}}]}), false),
        (Anthropic, json!({"content_block": {"type": "thinking"}}), true),
        (Anthropic, json!({"content_block": {"type": "redacted_thinking"}}), true),
        (GeminiInteractions, json!({"step": {"type": "thought"}}), true),
        (Gemini, json!({"candidates": signed}), true),
        (Gemini, json!({"candidates": signed, "usageMetadata": {"thoughtsTokenCount": 9}}), false),
    ] {
        let mut scanner = Case::aborted(format).scanner();
        scanner.scan(events(&["{}", "{}", "{}", &event.to_string()]).into());
        let mut summary = ResponseSummary { prompt: Some(Prompt::default()), ..Default::default() };
        scanner.finish(&mut summary);
        assert_eq!(summary.prompt.unwrap().has_hidden_work, is_hidden, "{event}");
    }
}

#[test]
fn unfinished_json_counts_its_text() {
    for (format, start) in [
        (OpenAiChat, r#"{"choices":[{"message":{"content":""#),
        (OpenAiChat, r#"{"choices":[{"text":""#),
        (OpenAiResponses, r#"{"output":[{"content":[{"text":""#),
        (Anthropic, r#"{"content":[{"text":""#),
        (Gemini, r#"{"candidates":[{"content":{"parts":[{"text":""#),
        (GeminiInteractions, r#"{"steps":[{"content":[{"text":""#),
    ] {
        for (tokens, end) in [(5, ""), (5, "\"}"), (300, ""), (300, "\"}")] {
            let body = [start, &"word".repeat(tokens), end].concat();
            assert_eq!(Case::aborted(format).tokens(body), Some((0, tokens as u64, false)));
        }
    }
}

#[test]
fn moonshot_choices_share_one_prompt() {
    let usage =
        json!({"prompt_tokens": 7, "completion_tokens": 3, "total_tokens": 10, "cached_tokens": 4});
    let end = &*json!({"choices": [{"finish_reason": "stop", "usage": usage}]}).to_string();
    for (all, output, is_final) in [
        (&[DELTA, end, "[DONE]"][..], 3, true),
        (&[DELTA, end, DELTA], 3, false),
        (&[DELTA, end, DELTA, end, "[DONE]"], 6, true),
        (&[DELTA, end, USAGE], 5, true),
    ] {
        assert_eq!(Case::aborted(OpenAiChat).tokens(events(all)), Some((7, output, is_final)));
    }
    assert_eq!(Case::new(OpenAiChat).run_splits(events(&[end])).0.usage.unwrap().cache_read, 4);
}

#[test]
fn text_of_an_error_is_free() {
    let mut scanner = Case::new(Anthropic).scanner();
    scanner.scan(r#"{"content":[{"text":"Please try again."}]}"#.into());
    let mut summary = ResponseSummary { status: Some(500), ..Default::default() };
    scanner.finish(&mut summary);
    assert_eq!(summary.usage, None);
}

#[test]
fn broken_json_is_output_behind_envoy() {
    for (error, output) in [("-", Output::Opaque), ("true", Output::None)] {
        let report =
            [("responded", "1"), ("flags", "UC"), ("last", "json"), ("body:/error", error)];
        let entries = report.into_iter().map(|(key, value)| Entry { key, value });
        let summary = summary_from_envoy(&Case::new(OpenAiChat).selection, entries).unwrap();
        assert_eq!(summary.output, output);
    }
}
