//! Tests that a sender cannot evade an edit by a member's spelling or a value's shape.

use super::pointer;
use crate::{EditError, Edits, Json};

fn remove(paths: &[&str]) -> Edits<()> {
    Edits { remove: paths.iter().map(|path| pointer(path)).collect(), ..Edits::default() }
}

fn set(paths: &[&str]) -> Edits<()> {
    Edits { set: paths.iter().map(|path| (pointer(path), ())).collect(), ..Edits::default() }
}

fn rename(path: &str, to: &str) -> Edits<()> {
    Edits { rename: vec![(pointer(path), to.into())], ..Edits::default() }
}

/// Every value that is set is 7.
fn enforced(mut edits: Edits<()>, text: &str) -> Result<String, EditError> {
    edits.ignore_case();
    let edited = edits.enforce(Json::parse(text).unwrap(), |()| Json::from_validated("7"));
    edited.map(|json| json.to_string())
}

#[test]
fn edits_cover_every_letter_case() {
    for (edits, text, expected) in [
        (remove(&["/is_admin"]), r#"{"Is_Admin":1,"iſ_admin":1,"isadmin":2}"#, r#"{"isadmin":2}"#),
        (remove(&["/kind"]), r#"{"\u212aind":1,"kınd":1,"KİND":1,"kind\u0000x":1}"#, "{}"),
        (remove(&["/größe"]), r#"{"GRÖẞE":1}"#, "{}"),
        (remove(&["/u/role"]), r#"{"u":{},"U":{"ROLE":1,"a":2}}"#, r#"{"u":{},"U":{"a":2}}"#),
        (remove(&["/*/role"]), r#"[{"Role":1}]"#, "[{}]"),
        (set(&["/id"]), r#"{"id":1,"ID":2,"a":3}"#, r#"{"id":7,"a":3}"#),
        (set(&["/u/id"]), r#"{"U":{"Id":1,"a":2}}"#, r#"{"u":{"id":7},"U":{"a":2,"id":7}}"#),
        (set(&["/u/id"]), r#"{"u":{},"U":null}"#, r#"{"u":{"id":7},"U":{"id":7}}"#),
        (rename("/a", "b"), r#"{"a":1,"A":2,"B":3}"#, r#"{"b":1}"#),
        (rename("/a", "b"), r#"{"A":2}"#, r#"{"b":2}"#),
        (rename("/a", "b"), r#"{"B":3}"#, r#"{"B":3}"#),
        (rename("/userID", "userId"), r#"{"userId":1}"#, r#"{"userId":1}"#),
        (Edits { keep: vec![pointer("/a")], ..Edits::default() }, r#"{"a":1,"A":2}"#, r#"{"a":1}"#),
    ] {
        assert_eq!(enforced(edits, text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn evasive_shapes_are_rejected() {
    for (edits, text) in [
        (remove(&["/a"]), r#"[{"a":1}]"#),
        (remove(&["/a"]), r#""{\"a\":1}""#),
        (remove(&["/a"]), r#"{"__proto__":{"a":1}}"#),
        (remove(&["/a"]), r#"{"constructor":{"prototype":{"a":1}}}"#),
        (remove(&["/a"]), r#"{"a\ud800":1}"#),
        (remove(&["/u/a"]), r#"{"U":[{"a":1}]}"#),
        (remove(&["/u/a"]), r#"{"u":" {\"a\":1}"}"#),
        (remove(&["/u/a"]), r#"{"u":{"\u005f_proto__":{"a":1}}}"#),
        (remove(&["/*/a"]), r#"[[{"a":1}]]"#),
        (remove(&["/*/a"]), r#"{"a":1}"#),
        (remove(&["/0/a"]), r#"{"a":1}"#),
        (rename("/a", "b"), r#"[{"a":1}]"#),
        (set(&["/id"]), "[]"),
        (set(&["/id"]), "1"),
        (set(&["/u/id"]), r#"{"u":{},"U":"x"}"#),
        (set(&["/items/*/owner"]), r#"{"items":[{},1]}"#),
        (set(&["/items/*/owner"]), r#"{"items":{"name":"x"}}"#),
        (Edits { unwrap: Some(pointer("/data")), ..remove(&["/a"]) }, r#"{"data":[{"a":1}]}"#),
    ] {
        assert_eq!(enforced(edits, text), Err(EditError::Shape), "{text}");
    }
}

#[test]
fn harmless_shapes_are_edited() {
    for (edits, text, expected) in [
        (remove(&["/a", "/*/a"]), r#"[{"a":1},2]"#, "[{},2]"),
        (remove(&["/a", "/*/a"]), r#"{"a":1,"tags":["x"]}"#, r#"{"tags":["x"]}"#),
        (remove(&["/*/a"]), r#"{"x":{"a":1},"n":[1]}"#, r#"{"x":{},"n":[1]}"#),
        (remove(&["/u/a"]), r#"{"u":"name","v":[1]}"#, r#"{"u":"name","v":[1]}"#),
        (remove(&["/__proto__"]), r#"{"__proto__":1,"constructor":2}"#, r#"{"constructor":2}"#),
        (set(&["/id"]), "null", r#"{"id":7}"#),
        (set(&["/id", "/*/id"]), "[{}]", r#"[{"id":7}]"#),
        (Edits { wrap: Some(pointer("/all")), ..Edits::default() }, "[1]", r#"{"all":[1]}"#),
    ] {
        assert_eq!(enforced(edits, text).as_deref(), Ok(expected), "{text}");
    }
}
