//! What counts as usage in each format, and when it is final.

use tollgate_core::response::UsageFormat::{self, Anthropic, Gemini, OpenAiChat, OpenAiResponses};

use super::{Case, DELTA, USAGE, events, tokens};

#[test]
fn errors_and_lookalikes_have_no_usage() {
    let error = r#"{"type":"error","error":{"message":"\",\"usage\":{\"input_tokens\":1}"}}"#;
    let nested = r#"{"metadata":{"usage":{"prompt_tokens":1,"input_tokens":1}},"usage":{}}"#;
    let slash = r#"{"usage/prompt_tokens":1,"response":{"a":{"usage":{"input_tokens":1}}}}"#;
    for format in UsageFormat::ALL {
        for body in [error, nested, slash, "<html>Bad Gateway</html>", ""] {
            assert_eq!(Case::new(format).tokens(body), None);
            assert_eq!(Case::new(format).tokens(events(&[body; 5])), None);
        }
    }
}

#[test]
fn explicit_zero_is_final_usage() {
    let zero = r#"{"usage":{"prompt_tokens":0,"completion_tokens":0}}"#;
    let body = events(&[DELTA, zero, r#"{"usage":null}"#]);
    assert_eq!(Case::aborted(OpenAiChat).tokens(body), Some((0, 0, true)));
}

#[test]
fn deltas_bound_the_missing_output() {
    for (format, event) in [
        (OpenAiChat, r#"{"choices":[{"delta":{"content":null,"reasoning_content" : "@"}}]}"#),
        (OpenAiChat, r#"{"choices":[{"delta":{"tool_calls":[{"function":{"arguments":"@"}}]}}]}"#),
        (OpenAiChat, r#"{"choices":[{"text":"@"}]}"#),
        (OpenAiResponses, r#"{"type":"response.output_text.delta","delta":"@"}"#),
        (Anthropic, r#"{"delta":{"type":"thinking_delta","thinking":"@"}}"#),
        (Gemini, r#"{"candidates":[{"content":{"parts":[{"text":"@"}]}}]}"#),
    ] {
        let body = events(&[event, &event.replace('@', "")]).repeat(5);
        assert_eq!(Case::new(format).tokens(body), Some((0, 5, false)), "{event}");
    }
}

#[test]
fn running_counts_need_a_confirmed_end() {
    let running = DELTA.replace("null", r#"{"prompt_tokens":7,"completion_tokens":2}"#);
    let last = USAGE.replace("[]", r#"[{"finish_reason":"stop"}]"#);
    let (complete, aborted) = (Case::new(OpenAiChat), Case::aborted(OpenAiChat));
    assert_eq!(complete.tokens(events(&[&running])), Some((7, 2, false)));
    assert_eq!(aborted.tokens(events(&[&running, &last])), Some((7, 5, false)));
    assert_eq!(complete.tokens(events(&[&running, &last])), Some((7, 5, true)));
    assert_eq!(aborted.tokens(events(&[&running, &last, "[DONE]"])), Some((7, 5, true)));
    assert_eq!(aborted.tokens(events(&[DELTA, &last])), Some((7, 5, true)));
    assert_eq!(complete.tokens(events(&[USAGE, DELTA, "[DONE]"])), Some((7, 5, false)));
}

#[test]
fn one_finished_candidate_is_not_final() {
    let body = events(&[
        r#"{"candidates":[{"index":1}]}"#,
        r#"{"candidates":[{"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":7}}"#,
    ]);
    assert_eq!(Case::aborted(Gemini).tokens(&body), Some((7, 0, false)));
    assert_eq!(Case::new(Gemini).tokens(&body), Some((7, 0, true)));
}

#[test]
fn failed_responses_have_final_usage() {
    let event =
        r#"{"response":{"usage":{"input_tokens":7,"output_tokens":5}},"type":"response.@"}"#;
    for (outcome, is_final) in [("incomplete", true), ("failed", true), ("created", false)] {
        let body = events(&[&event.replace('@', outcome)]);
        assert_eq!(Case::aborted(OpenAiResponses).tokens(body), Some((7, 5, is_final)));
    }
}

#[test]
fn anthropic_adds_caches_and_extra_iterations() {
    let start = concat!(
        r#"{"type":"message_start","message":{"usage":{"input_tokens":1,"output_tokens":1,"#,
        r#""cache_read_input_tokens":2,"cache_creation_input_tokens":4}}}"#,
    );
    let end = concat!(
        r#"{"type":"message_delta","usage":{"input_tokens":null,"output_tokens":5,"iterations":["#,
        r#"{"input_tokens":100,"output_tokens":10,"type":"compaction"},"#,
        r#"{"type":"message","input_tokens":1},{"type":"advisor_message","input_tokens":200}]}}"#,
    );
    let case = Case::new(Anthropic);
    assert_eq!(case.tokens(events(&[start, r#"{"type":"error"}"#])), Some((7, 1, false)));
    assert_eq!(case.tokens(events(&[start, end, end])), Some((307, 15, true)));
}

#[test]
fn zeros_do_not_erase_real_counts() {
    let start = r#"{"type":"message_start","message":{"usage":{"input_tokens":90}}}"#;
    for (cached, input) in [(0, 90), (80, 80)] {
        let usage =
            format!(r#""input_tokens":0,"cache_read_input_tokens":{cached},"output_tokens":5"#);
        let end = format!(r#"{{"type":"message_delta","usage":{{{usage}}}}}"#);
        assert_eq!(Case::new(Anthropic).tokens(events(&[start, &end])), Some((input, 5, true)));
    }
    let zero = USAGE.replace(['7', '5'], "0");
    assert_eq!(Case::new(OpenAiChat).tokens(events(&[USAGE, &zero])), Some((7, 5, true)));
}

#[test]
fn zeros_in_every_event_are_not_final() {
    let text = DELTA.replace("null", r#"{"prompt_tokens":0,"completion_tokens":0}"#);
    let (start, case) = (events(&[text.as_str(); 9]), Case::new(OpenAiChat));
    let (failed, _) = case.run_splits(start.clone() + &events(&[r#"{"error":{}}"#, "[DONE]"]));
    assert_eq!((tokens(&failed), failed.is_done), (Some((0, 9, false)), true));
    assert_eq!(case.tokens(start + &events(&[USAGE, "[DONE]"])), Some((7, 5, true)));
}
