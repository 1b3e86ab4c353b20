//! Vendors' variants, and the ends of streams. A model wrote `fixtures/variants.json` after the
//! vendors' SDKs and the reports of wrong bills that its entries name.

use serde_json::{Value, json};
use tollgate_core::response::Output;
use tollgate_core::response::UsageFormat::{
    self, Anthropic, Gemini, GeminiInteractions, OpenAiChat, OpenAiResponses,
};

use super::{Case, DELTA, USAGE, events};
use crate::read_prompt;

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
