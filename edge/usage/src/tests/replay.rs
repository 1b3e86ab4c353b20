//! Replays whole responses. A fixture's name starts with its format.
//!
//! `fixtures/recorded` comes from llama.cpp, through `cargo xtask llm --record`. A language model
//! wrote `fixtures/model-written` after the types of Gemini's SDK; no server sent those.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tollgate_core::response::{Usage, UsageFormat};

use super::Case;

fn for_each_fixture(check: impl Fn(&str, UsageFormat, &[u8], Usage)) {
    for folder in ["fixtures/recorded", "fixtures/model-written"] {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
        let read = |name: &str| fs::read(folder.join(name)).unwrap();
        let expected: Value = serde_json::from_slice(&read("expected.json")).unwrap();
        for (name, reported) in expected.as_object().unwrap() {
            let format = UsageFormat::ALL.into_iter().find(|one| name.starts_with(one.name()));
            let count = |key: &str| reported[key].as_u64().unwrap_or(0);
            let usage = Usage {
                input: count("input"),
                output: count("output"),
                cache_read: count("cache_read"),
                cache_write: count("cache_write"),
                reasoning: count("reasoning"),
                model: reported["model"].as_str().unwrap().into(),
                is_final: true,
            };
            check(name, format.unwrap(), &read(name), usage);
        }
    }
}

#[test]
fn every_split_finds_reported_usage() {
    for_each_fixture(|name, format, body, reported| {
        let (summary, output) = Case::new(format).run_splits(body);
        assert_eq!(summary.usage, Some(reported), "{name}");
        assert_eq!(output, body, "{name}");
    });
}

#[test]
fn every_abort_gives_lower_bounds() {
    for_each_fixture(|name, format, body, reported| {
        let mut was_final = false;
        for at in 0..=body.len() {
            let seen = Case::aborted(format).run([&body[..at]]).0.usage.unwrap_or_default();
            assert!(seen.input <= reported.input && seen.output <= reported.output, "{name}:{at}");
            was_final |= seen.is_final;
            assert!(!was_final || seen == reported, "{name}:{at}");
        }
        assert!(was_final, "{name}");
    });
}

#[test]
fn hiding_removes_only_the_usage_event() {
    for_each_fixture(|name, format, body, reported| {
        if format == UsageFormat::OpenAiChat {
            let events = str::from_utf8(body).unwrap().split_inclusive("\n\n");
            let kept: String = events.filter(|event| !event.contains(r#""choices":[]"#)).collect();
            let (summary, output) = Case::hiding().run_splits(body);
            assert_eq!((summary.usage, output), (Some(reported), kept.into_bytes()), "{name}");
        }
    });
}
