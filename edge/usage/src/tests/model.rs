//! Compares the scanner with a naive model that has every event as a parsed tree.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use super::{Case, USAGE, tokens};

const NAMES: &[&str] = &["usage", "choices", "prompt_tokens", "a/~\"", "0"];
const POINTERS: &[&str] = &["/x", "/x/0", "/x/1/usage", "/x/a~1~0\"", "/usage/prompt_tokens"];

fn text() -> impl Strategy<Value = String> {
    vec(select(&["é", "\\", "\"", "}", "\n\ndata: ", USAGE][..]), 0..3).prop_map(|all| all.concat())
}

fn tree() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        any::<Option<bool>>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            vec((select(NAMES), inner), 0..3).prop_map(Value::from_iter),
        ]
    })
}

fn event() -> impl Strategy<Value = Value> {
    let delta = (text(), select(&[0, 0, 0, 9000][..])).prop_map(|(text, padding)| {
        json!({"choices": [{"delta": {"content": text + &"a".repeat(padding)}}], "usage": null})
    });
    let usage = (option::of(0..99), 0..9).prop_map(|(input, output)| {
        json!({"choices": [], "usage": {"prompt_tokens": input, "completion_tokens": output}})
    });
    let running = (option::of(1..99), 1..12).prop_map(|(input, output)| {
        let usage = json!({"prompt_tokens": input, "completion_tokens": output});
        json!({"choices": [{"delta": {"content": "a"}}], "model": "m", "usage": usage})
    });
    (prop_oneof![3 => delta, 3 => running, 1 => usage], option::of(tree())).prop_map(
        |(mut event, extra)| {
            event["x"] = extra.into();
            event
        },
    )
}

fn expected_tokens(events: &[Value]) -> Option<(u64, u64, bool)> {
    let (mut input, mut output, mut deltas, mut is_final) = (0, 0, 0, None);
    for event in events {
        if let Some(count) = event["usage"]["completion_tokens"].as_u64() {
            input = event["usage"]["prompt_tokens"].as_u64().filter(|it| *it > 0).unwrap_or(input);
            (output, is_final) = (if count > 0 { count } else { output }, Some(true));
        }
        if event["choices"][0]["delta"]["content"].as_str().is_some_and(|text| !text.is_empty()) {
            (deltas, is_final) = (deltas + 1, Some(false));
        }
    }
    Some((input, if is_final? { output } else { output.max(deltas) }, is_final?))
}

fn text_bytes(events: &[Value]) -> u64 {
    let texts = events.iter().filter_map(|event| event.pointer("/choices/0/delta/content"));
    texts.map(|text| text.to_string().len() as u64 - 2).sum()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn scanner_agrees_with_naive_model(
        events in vec(event(), 0..10),
        pointer in select(POINTERS),
        end in select(&["\n", "\r", "\r\n"][..]),
        start in select(&["data:", "data: ", "event: e\ndata: ", "id: 1\n:\ndata\ndata:"][..]),
        between in select(&["", "\n", ": \"ping\n"][..]),
        [is_pretty, is_ndjson, has_bom, is_cut] in any::<[bool; 4]>(),
        size in prop_oneof![1..9_usize, 9..2000_usize],
    ) {
        let mut body = String::from(if has_bom { "\u{feff}" } else { "" });
        let mut kept = body.clone();
        for (number, event) in (1..).zip(&events) {
            let mut text = if is_pretty { format!("{event:#}") } else { event.to_string() };
            if !is_ndjson {
                text = format!("{start}{}", text.replace('\n', "\ndata:"));
                body += between;
                kept += between;
            }
            text += if is_cut && number == events.len() { "" } else { "\n\n" };
            body += &text;
            kept += if is_ndjson || event["choices"][0].is_object() { &text } else { "" };
        }
        // A complete body of one document is no stream.
        let mut case = Case { is_complete: events.len() > 1, ..Case::hiding() };
        case.selection.pointers = vec![pointer.into()];
        let (summary, output) = case.run(body.replace('\n', end).as_bytes().chunks(size));
        prop_assert_eq!(String::from_utf8_lossy(&output), kept.replace('\n', end));
        let mut expected = expected_tokens(&events);
        // The length of the text can raise an output that is not final.
        if let Some(((_, least, false), usage)) = expected.as_mut().zip(summary.usage.as_ref()) {
            *least = usage.output.min(text_bytes(&events) / 4).max(*least);
        }
        prop_assert_eq!(tokens(&summary), expected);
        let mut values = events.iter().filter_map(|event| event.pointer(pointer));
        let last = values.rfind(|one| one.is_number() || one.is_string() || one.is_boolean());
        let member = last.map(|value| (pointer.into(), value.to_string()));
        prop_assert_eq!(summary.members, Vec::from_iter(member));
    }
}
