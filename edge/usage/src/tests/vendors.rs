//! Vendors' variants, and the ends of streams. A model wrote `fixtures/variants.json` after the
//! vendors' SDKs and the reports of wrong bills that its entries name.

use serde_json::{Value, json};
use tollgate_core::response::Output;
use tollgate_core::response::UsageFormat::{
    self, Anthropic, GeminiInteractions, OpenAiChat, OpenAiResponses,
};

use super::{Case, DELTA, USAGE, events};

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
