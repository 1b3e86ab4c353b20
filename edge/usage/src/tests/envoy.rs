//! Envoy's reports. Those in `fixtures/envoy.json` come from Envoy 1.40, which ran the recipe
//! between stub services.

use serde_json::Value;
use tollgate_core::descriptor::Entry;
use tollgate_core::response::UsageFormat::{
    self, Anthropic, Gemini, OpenAiChat, OpenAiEmbeddings, OpenAiResponses,
};
use tollgate_core::response::{ResponseSelection, ResponseSummary};

use super::{Case, tokens};
use crate::summary_from_envoy;

fn recorded(name: &str, format: UsageFormat) -> ResponseSummary {
    let reports: Value = serde_json::from_str(include_str!("../../fixtures/envoy.json")).unwrap();
    let report = reports[name].as_object().unwrap();
    let entries = report.iter().map(|(key, value)| Entry { key, value: value.as_str().unwrap() });
    summary_from_envoy(&Case::new(format).selection, entries).unwrap()
}

#[test]
fn reports_carry_every_formats_usage() {
    for (name, format, expected) in [
        ("openai_chat.json", OpenAiChat, (34, 4, true)),
        ("openai_chat.sse", OpenAiChat, (34, 4, true)),
        ("done-abort.sse", OpenAiChat, (34, 4, true)),
        ("openai_responses.json", OpenAiResponses, (34, 4, true)),
        ("openai_responses.sse", OpenAiResponses, (34, 4, true)),
        ("openai_embeddings.json", OpenAiEmbeddings, (4, 0, true)),
        ("anthropic.json", Anthropic, (34, 4, true)),
        ("anthropic.sse", Anthropic, (34, 4, true)),
        ("abort.sse", Anthropic, (34, 0, false)),
        ("gemini.sse", Gemini, (25, 36, true)),
        ("gemini.array.json", Gemini, (25, 36, true)),
        ("array-abort", Gemini, (25, 32, false)),
    ] {
        let summary = recorded(name, format);
        assert_eq!(tokens(&summary), Some(expected), "{name}");
        assert_ne!(summary.usage.unwrap().model, "", "{name}");
    }
}

#[test]
fn usage_must_cover_the_last_text() {
    let real = r#"{"prompt_tokens":3,"completion_tokens":5}"#;
    let zero = r#"{"prompt_tokens":0,"completion_tokens":0}"#;
    for (complete, usage, last, expected) in [
        ("1", "-", "finish", (0, 70, false)),
        ("-", real, "finish", (3, 70, false)),
        ("1", real, "text", (3, 70, false)),
        ("1", real, "finish", (3, 5, true)),
        ("1", zero, "finish", (0, 70, false)),
        ("1", zero, "usage", (0, 0, true)),
    ] {
        let keys = ["responded", "complete", "body:/usage", "deltas", "last"];
        let entries = keys.into_iter().zip(["0", complete, usage, "70", last]);
        let entries = entries.map(|(key, value)| Entry { key, value });
        let summary = summary_from_envoy(&Case::new(OpenAiChat).selection, entries).unwrap();
        assert_eq!(tokens(&summary), Some(expected), "{complete} {usage} {last}");
    }
}

#[test]
fn failures_are_told_apart() {
    for (name, expected) in [
        ("refused", (false, Some(503), false)),
        ("early-reset", (true, Some(503), false)),
        ("early-timeout", (true, Some(504), false)),
        ("early-abort", (true, None, false)),
        ("garbage", (true, Some(502), false)),
        ("reset.sse", (true, Some(200), false)),
        ("timeout.sse", (true, Some(200), false)),
        ("error", (true, Some(500), true)),
    ] {
        let summary = recorded(name, Anthropic);
        let found = (summary.reached_upstream, summary.status, summary.is_complete);
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn only_selected_values_are_kept() {
    let selection = ResponseSelection {
        headers: vec!["x-cost".into()],
        trailers: vec!["x-cost".into()],
        pointers: vec!["/bill/cents".into(), "/plan".into(), "/bill".into()],
        usage: None,
    };
    let entries = [
        ("responded", "0"),
        ("header:X-Cost", "5"),
        ("header:other", "1"),
        ("trailer:x-cost", "-"),
        ("body:/bill", r#"{"cents":3}"#),
        ("body:/plan", "gold"),
        ("staus", "200"),
    ];
    let entries = entries.into_iter().map(|(key, value)| Entry { key, value });
    assert_eq!(summary_from_envoy(&selection, entries.clone()).unwrap_err().key, "staus");
    let summary = summary_from_envoy(&selection, entries.take(6)).unwrap();
    assert_eq!((summary.headers, summary.trailers), (vec![("x-cost".into(), "5".into())], vec![]));
    let members = [("/bill/cents".into(), "3".into()), ("/plan".into(), "\"gold\"".into())];
    assert_eq!(summary.members, members);
}
