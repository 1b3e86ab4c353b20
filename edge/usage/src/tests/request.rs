//! Forcing `include_usage`, and measuring requests.

use crate::{InvalidRequestError, ask_for_usage, request_size};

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
    for (body, cap, choices) in [
        (r#"{"max_tokens":1,"max_completion_tokens":6,"n":0}"#, Some(6), 1),
        (r#"{"max_tokens":9e2,"max_tokens":1,"n":"3","best_of":2}"#, Some(900), 3),
        (r#"{"max_tokens":null,"max_output_tokens":6}"#, Some(6), 1),
        (r#"{"generationConfig":{"maxOutputTokens":6,"candidateCount":2}}"#, Some(6), 2),
        (r#"{"generation_config":{"max_output_tokens":6,"candidate_count":2}}"#, Some(6), 2),
        (r#"{"max_tokens":1,"max_tokens":null}"#, None, 1),
        (r#"{"max_tokens":1,"n_predict":-1}"#, None, 1),
        (r#"{"max_tokens":0}"#, None, 1),
        (r#"{"max_tokens":1,"#, None, 1),
    ] {
        let size = request_size(body.as_bytes());
        assert_eq!((size.output_cap, size.choices), (cap, choices), "{body}");
    }
    let long = format!(r#"{{"model":"{}"}}"#, "€".repeat(99));
    assert_eq!(request_size(long.as_bytes()).model, "€".repeat(42));
}
