//! Tests memory bounds on hostile input.

use super::{edited, pointer};
use crate::{BudgetError, Edits, Json};

/// Bytes of each text.
const LENGTH: usize = 1 << 20;

/// Memory that a text may take while it is edited, as a multiple of its length.
const TIMES_MAX: u64 = 40;

/// The longest texts of their kind: members and elements that are as short as they can be, names
/// that need escapes.
fn texts() -> Vec<String> {
    let list = |one: &str| format!("[{}]", vec![one; LENGTH / (one.len() + 1)].join(","));
    let members = |member: &dyn Fn(usize) -> String| {
        let count = LENGTH / (member(LENGTH).len() + 1);
        format!("{{{}}}", (0..count).map(member).collect::<Vec<_>>().join(","))
    };
    vec![
        list("0"),
        list("{}"),
        list("[0,0,0,0]"),
        list(r#"{"a":0}"#),
        list(r#"{"a":{"a":{"a":0}}}"#),
        members(&|at| format!(r#""{at}":0"#)),
        members(&|at| format!(r#""\u0061{at}":0"#)),
        members(&|_| r#""a":0"#.to_owned()),
        format!("\"{}\"", "\\n".repeat(LENGTH / 2)),
        format!("[{}]", "[".repeat(62) + &"0,".repeat(LENGTH / 2) + "0" + &"]".repeat(62)),
    ]
}

#[test]
fn memory_is_bounded_for_any_text() {
    let edits = [
        Edits { remove: vec![pointer("/*/a")], ..Edits::default() },
        Edits { keep: vec![pointer("/*/*"), pointer("/a")], ..Edits::default() },
        Edits { rename: vec![(pointer("/*/a"), "b".into())], ..Edits::default() },
        Edits { set: vec![(pointer("/*/b"), "0")], ..Edits::default() },
    ];
    for text in texts() {
        for edits in &edits {
            let max = TIMES_MAX * text.len() as u64;
            let apply = || {
                let make = |value: &&str| Json::from_serialized((*value).to_owned());
                let edited = edits.apply(Json::parse(&text).unwrap(), make);
                let _: Result<String, BudgetError> = edited.map(|edited| edited.to_string());
            };
            let used = allocation_counter::measure(apply).bytes_max;
            assert!(used <= max, "{used} of {max} for {text:.40} and {edits:?}");
        }
    }
}

#[test]
fn long_lists_pass_unless_expanded() {
    let text = format!(r#"{{"points":[{}0],"x":1}}"#, "0,".repeat(LENGTH / 2));
    let edits = Edits { remove: vec![pointer("/x")], ..Edits::default() };
    assert_eq!(edited(&text, &edits).len(), text.len() - 6);
    let edits = Edits { remove: vec![pointer("/points/*/x")], ..Edits::<()>::default() };
    let opened = edits.apply(Json::parse(&text).unwrap(), |()| Json::null());
    assert_eq!(opened.err(), Some(BudgetError));
}

/// A long value that is set at each of many places would make gigabytes of a megabyte.
#[test]
fn wildcard_set_is_bounded() {
    let text = format!("[{}0]", "0,".repeat(9_000));
    let long = format!("\"{}\"", "x".repeat(100_000));
    let edits = Edits { set: vec![(pointer("/*"), long.as_str())], ..Edits::default() };
    let make = |value: &&str| Json::from_serialized((*value).to_owned());
    assert_eq!(edits.apply(Json::parse(&text).unwrap(), make).err(), Some(BudgetError));
    assert_eq!(edited("[0]", &edits).len(), long.len() + 2);
}
