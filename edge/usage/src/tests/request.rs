//! Forcing `include_usage`, and measuring requests.

use tollgate_core::response::UsageFormat::{Anthropic, Gemini, OpenAiChat, OpenAiResponses};

use crate::{InvalidRequestError, ask_for_usage, read_prompt, request_size};

const ASKED: &str = r#""stream_options":{"include_usage":true}"#;

fn ask(members: &str) -> Option<String> {
    let edited = ask_for_usage(format!("{{{members}}}").as_bytes()).unwrap();
    edited.map(|body| String::from_utf8(body).unwrap())
}

#[test]
fn plain_requests_stay_as_written() {
    let asked = format!(r#""stream": true, {ASKED}"#);
    for members in ["", r#""stream": false "#, r#""stream":null,"a":{"stream":true}"#, &asked] {
        assert_eq!(ask(members), None);
    }
}

#[test]
fn no_spelling_avoids_the_usage() {
    for stream in [
        r#""stream":true,"seed":123456789012345678901234567890,"top_p":1.50e400"#,
        r#""stream":"true""#,
        r#""stream":false,"stream":1,"stream":false"#,
        r#""\u0073tream":true"#,
        r#""ſTREAM":true"#,
    ] {
        for options in [
            "",
            r#","stream_options":null"#,
            r#","stream_options":{"include_usage":false}"#,
            r#","stream_options":{"Include_Usage":true}"#,
            r#","Stream_Options":{"include_usage":true}"#,
            r#","stream_options":{"include_usage":true,"include_uſage":null}"#,
            &format!(r#",{ASKED},"stream\u005foptions":[]"#),
            &format!(r#","stream_options":null,{ASKED}"#),
        ] {
            assert_eq!(ask(&format!("{stream}{options}")), Some(format!("{{{stream},{ASKED}}}")));
        }
    }
}

#[test]
fn other_stream_options_are_kept() {
    let edited = ask(r#""stream_options":{"a":1.0},"stream":true"#).unwrap();
    assert_eq!(edited, r#"{"stream":true,"stream_options":{"a":1.0,"include_usage":true}}"#);
}

#[test]
fn unreadable_requests_are_rejected() {
    for body in [&b"[]"[..], b"{}{}", b"{\"a\":NaN}", b"{\"a\":\"\xff\"}", br#"{"s\ud800":1}"#] {
        assert_eq!(ask_for_usage(body), Err(InvalidRequestError));
    }
}

#[test]
fn size_takes_the_largest_reading() {
    for (format, body, cap, choices) in [
        (OpenAiChat, r#"{"max_tokens":1,"max_completion_tokens":6,"n":0}"#, 6, 1),
        (OpenAiChat, r#"{"max_tokens":9e2,"max_tokens":1,"n":"3","best_of":2}"#, 900, 3),
        (OpenAiChat, r#"{"max_tokens":6,"n":2,"prompt":["a","b"]}"#, 6, 4),
        (OpenAiResponses, r#"{"max_tokens":null,"max_output_tokens":6}"#, 6, 1),
        (Anthropic, r#"{"max_tokens":1,"fallbacks":[{"max_tokens":6}]}"#, 6, 2),
        (Gemini, r#"{"generationConfig":{"maxOutputTokens":6,"candidateCount":2}}"#, 6, 2),
        (Gemini, r#"{"generation_config":{"max_output_tokens":6,"candidate_count":2}}"#, 6, 2),
    ] {
        let size = request_size(format, body.as_bytes()).unwrap();
        assert_eq!((size.output_cap, size.choices), (Some(cap), choices), "{body}");
        assert!(size.is_cap_binding, "{body}");
    }
    let long = format!(r#"{{"model":"{}"}}"#, "€".repeat(99));
    assert_eq!(request_size(OpenAiChat, long.as_bytes()).unwrap().model, "€".repeat(42));
}

#[test]
fn only_anthropic_takes_zero_for_a_cap() {
    for (format, body, cap, is_binding) in [
        (Anthropic, r#"{"max_tokens":0}"#, Some(0), true),
        (Anthropic, r#"{"max_tokens":0,"max_tokens":7}"#, Some(7), true),
        (Anthropic, r#"{"max_tokens":0,"max_tokens":null}"#, Some(0), false),
        (Anthropic, r#"{"Max_Tokens":0}"#, None, false),
        (OpenAiChat, r#"{"max_tokens":0}"#, None, false),
    ] {
        let size = request_size(format, body.as_bytes()).unwrap();
        assert_eq!((size.output_cap, size.is_cap_binding), (cap, is_binding), "{body}");
    }
}

#[test]
fn ignorable_caps_do_not_bind() {
    for (format, body) in [
        (OpenAiChat, r#"{"max_tokens":7,"max_tokens":null}"#),
        (OpenAiChat, r#"{"max_tokens":7,"n_predict":-1}"#),
        (OpenAiChat, r#"{"max_tokens":"7"}"#),
        (OpenAiChat, r#"{"MAX_TOKENS":7}"#),
        (OpenAiChat, r#"{"generationConfig":{"max_tokens":7}}"#),
        (OpenAiResponses, r#"{"max_tokens":7}"#),
        (Gemini, r#"{"generationConfig":{"maxOutputTokens":7},"generationConfig":{}}"#),
    ] {
        let size = request_size(format, body.as_bytes()).unwrap();
        assert_eq!((size.output_cap, size.is_cap_binding), (Some(7), false), "{body}");
    }
    for body in [r#"{"a":NaN,"max_tokens":9}"#, r#"{"model":"small","Model":"large"}"#] {
        assert_eq!(request_size(OpenAiChat, body.as_bytes()), None);
    }
}

#[test]
fn prompt_counts_only_visible_text() {
    for (body, tokens, is_hidden) in [
        (r#"{"model":"m","input":"12345678","thinking":{"type": "disabled"}}"#, 2, false),
        (r#"{"input":[1,2,3],"Reasoning":{"effort":"high"}}"#, 3, true),
        (r#"{"input":[{"image_url":"data:image/png;base64,AAAAAAAA"}]}"#, 3, true),
        (r#"{"tools":[{"type":"function","parameters":{"file":{}}}]}"#, 7, false),
        (r#"{"tools":[{"type":"web_search"}]}"#, 4, true),
        (r#"{"previous_response_id":"a"}"#, 0, true),
    ] {
        let prompt = read_prompt(OpenAiResponses, body.as_bytes()).unwrap();
        assert_eq!((prompt.tokens, prompt.has_hidden_work), (tokens, is_hidden), "{body}");
    }
    let twice = br#"{"BACKGROUND":1,"background":false}"#;
    assert!(read_prompt(OpenAiResponses, twice).unwrap().is_background);
}
