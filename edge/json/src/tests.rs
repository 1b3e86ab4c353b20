//! Tests edits and merges against a model on parsed values.

mod bounds;
mod evasion;
mod model;

use proptest::prelude::*;
use serde_json::Value;

use self::model::{any_edits, any_json, any_pointer, pretty};
use super::*;

fn pointer(text: &str) -> Pointer {
    Pointer::parse(text).unwrap()
}

/// Applies edits whose values are JSON text.
fn edited(text: &str, edits: &Edits<&str>) -> String {
    let make = |value: &&str| Json::from_serialized((*value).to_owned());
    edits.apply(Json::parse(text).unwrap(), make).unwrap().to_string()
}

#[test]
fn edits_preserve_untouched_text() {
    let text =
        r#" {"big": 12345678901234567890.10, "a" : { "x":1e2,  "y": [ -0.0 ] }, "ä\u0041": "\/"} "#;
    let edits = Edits { remove: vec![pointer("/a/x")], ..Edits::default() };
    let expected = r#"{"big":12345678901234567890.10,"a":{"y":[ -0.0 ]},"ä\u0041":"\/"}"#;
    assert_eq!(edited(text, &edits), expected);
    assert_eq!(edited(text, &Edits::default()), text.trim());
}

/// A body that does not parse can pass unedited.
#[test]
fn no_member_name_is_reserved() {
    let kept = r#""a":{"$serde_json::private::RawValue":1}"#;
    let edits = Edits { remove: vec![pointer("/secret")], ..Edits::default() };
    assert_eq!(edited(&format!(r#"{{{kept},"secret":2}}"#), &edits), format!("{{{kept}}}"));
}

#[test]
fn edits_are_made_in_one_order() {
    let edits = Edits {
        unwrap: Some(pointer("/data")),
        keep: vec![pointer("/list/*/id"), pointer("/full~1name"), pointer("/x")],
        remove: vec![pointer("/x")],
        rename: vec![(pointer("/full~1name"), "name".into())],
        set: vec![(pointer("/source/by"), "[1.0]"), (pointer("/list/*/new"), "true")],
        wrap: Some(pointer("/a/b")),
    };
    let text = r#"{"data": {"full/name": "n", "name": 0, "x": 1,
        "list": [{"id": 1, "s": 2}, {"s": 3}, 4], "y": 5}}"#;
    let expected = r#"{"a":{"b":{"name":"n","list":[{"id":1,"new":true},{"new":true}],"source":{"by":[1.0]}}}}"#;
    assert_eq!(edited(text, &edits), expected);
}

#[test]
fn last_duplicate_member_wins() {
    let many: String = (0..40).map(|at| format!(r#","k{at}":{at}"#)).collect();
    for more in ["", &many] {
        let text = format!(r#"{{"a":1,"b":2,"\u0061":3{more}}}"#);
        let edits = Edits { remove: vec![pointer("/b")], ..Edits::default() };
        assert_eq!(edited(&text, &edits), format!(r#"{{"a":3{more}}}"#));
        let edits = Edits { remove: vec![pointer("/a")], ..Edits::default() };
        assert_eq!(edited(&text, &edits), format!(r#"{{"b":2{more}}}"#));
    }
}

#[test]
fn merge_prefers_later_values() {
    let mut page = Json::empty();
    for (at, text) in [
        ("/user", r#"{"id": 7, "name": "a"}"#),
        ("/user/orders", "[ 1.10 ]"),
        ("/user", r#"{"name": {"first": "b"}, "id": 8}"#),
        ("/", r#"{"user": {"name": {"last": "c"}}, "more": null}"#),
        ("/user/orders/0", r#"{"x": 2}"#),
    ] {
        assert!(page.merge(&pointer(at), &Json::parse(text).unwrap()).unwrap(), "{at}");
    }
    page.fill(&pointer("/more"), &Json::from_serialized(quote("none"))).unwrap();
    page.fill(&pointer("/less"), &Json::from_serialized(quote("none"))).unwrap();
    let expected = r#"{"user":{"id":8,"name":{"first": "b","last":"c"},"orders":[{"x":2}]},"more":"none","less":"none"}"#;
    assert_eq!(page.to_string().replace(": ", ":"), expected.replace(": ", ":"));
}

/// An array or scalar that blocks a path is never replaced.
#[test]
fn set_keeps_blocking_values() {
    let set = |path, text: &str| {
        edited(text, &Edits { set: vec![(pointer(path), "1")], ..Edits::default() })
    };
    assert_eq!(set("/source", "[1, 2]"), "[1,2]");
    assert_eq!(set("/a/b", r#"{"a":"x"}"#), r#"{"a":"x"}"#);
    assert_eq!(set("/a/b", r#"{"a":null}"#), r#"{"a":{"b":1}}"#);
    assert_eq!(set("/*/b", r#"[{}, 2, null]"#), r#"[{"b":1},2,{"b":1}]"#);
    let mut list = Json::parse("[1]").unwrap();
    assert!(!list.merge(&pointer("/errors"), &Json::null()).unwrap());
    assert_eq!(list.to_string(), "[1]");
}

#[test]
fn fill_adds_only_missing_values() {
    let mut page = Json::parse(r#"{"a": 1, "b": {"c": null}, "l": [1]}"#).unwrap();
    let more = Json::parse(r#"{"a": 2, "b": {"c": 3, "d": 4}, "e": []}"#).unwrap();
    page.fill(&pointer("/"), &more).unwrap();
    let more = Json::parse("[2,3]").unwrap();
    for (path, is_list) in [("/l", true), ("/new", true), ("/a", false), ("/l/x", false)] {
        assert_eq!(page.append(&pointer(path), &more).unwrap(), is_list, "{path}");
    }
    let expected = r#"{"a": 1,"b":{"c":3,"d": 4},"l":[1,2,3],"e": [],"new":[2,3]}"#;
    assert_eq!(page.to_string().replace(' ', ""), expected.replace(' ', ""));
}

#[test]
fn removal_uses_original_indexes() {
    let remove = ["/0", "/1/x", "/1", "/10", "/2/x"].map(pointer).to_vec();
    let edits = Edits { remove, ..Edits::default() };
    assert_eq!(edited(r#"[0,{"x":1},{"x":2,"y":3},3]"#, &edits), r#"[{"y":3},3]"#);
}

#[test]
fn removals_never_shift_each_other() {
    for (remove, expected) in [
        (&["/a/0", "/x", "/a/1"] as &[&str], r#"{"a":[2]}"#),
        (&["/a/0", "/*/1", "/x"], r#"{"a":[2]}"#),
        (&["/a/1", "/*/1", "/x"], r#"{"a":[0,2]}"#),
    ] {
        let edits =
            Edits { remove: remove.iter().map(|at| pointer(at)).collect(), ..Edits::default() };
        assert_eq!(edited(r#"{"a":[0,1,2],"x":0}"#, &edits), expected, "{remove:?}");
    }
}

#[test]
fn scalars_and_lists_render_as_text() {
    let text_at = |text, at| Json::parse(text).unwrap().text(&pointer(at)).unwrap();
    let text = r#"{"id": 1.50, "s": "\u00e4/", "l": [1, "b"], "o": [{"id": 3}, {"id": 4}], "n": null, "m": [1, null], "e": []}"#;
    for (at, expected) in [
        ("/id", Some("1.50")),
        ("/s", Some("ä/")),
        ("/l", Some("1,b")),
        ("/o/*/id", Some("3,4")),
        ("/o/1/id", Some("4")),
        ("/l/01", None),
        ("/n", None),
        ("/m", None),
        ("/o", None),
        ("/none", None),
        ("/e", Some("")),
        ("/e/*/id", Some("")),
        ("/id/*", None),
    ] {
        assert_eq!(text_at(text, at).as_deref(), expected, "{at}");
    }
}

#[test]
fn invalid_json_is_refused() {
    for text in ["", "{", "{'a': 1}", "[1,]", "01", "nul", "1 2", "\"\u{1}\"", "NaN"] {
        assert!(matches!(Json::parse(text), Err(JsonError::Syntax(_))), "{text}");
    }
    let deep = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert!(Json::parse(&deep(DEPTH_MAX)).is_ok());
    assert_eq!(Json::parse(&deep(DEPTH_MAX + 1)).err(), Some(JsonError::TooDeep));
    assert_eq!(Json::parse(&deep(1_000_000)).err(), Some(JsonError::TooDeep));
    assert!(Json::parse(r#""[[\"[[""#).is_ok());
    assert_eq!(Json::parse("\u{feff} {} ").unwrap().to_string(), "{}");
}

#[test]
fn pointer_round_trips_through_display() {
    for text in ["/", "/a", "/a/*/0", "/~0~1x/ "] {
        assert_eq!(pointer(text).to_string(), text);
    }
    for text in ["", "a", "//", "/a/", "a/b"] {
        assert_eq!(Pointer::parse(text), Err(PointerError::Malformed), "{text}");
    }
    assert_eq!(Pointer::parse(&"/a".repeat(17)), Err(PointerError::TooLong));
}

proptest! {
    #[test]
    fn edits_match_the_model((json, edits, spaces) in (any_json(), any_edits(), any::<u64>())) {
        let text = pretty(&json, spaces);
        let edited = edits.apply(Json::parse(&text).unwrap(), |value| Json::from_serialized(value.to_string()));
        let edited: Value = serde_json::from_str(&edited.unwrap().to_string()).unwrap();
        prop_assert_eq!(edited, model::edited(json, &edits));
    }

    #[test]
    fn merges_match_the_model(
        parts in prop::collection::vec((any_pointer(), any_json(), any::<u64>()), 0..6)
    ) {
        let texts: Vec<_> = parts.iter().map(|(_, json, spaces)| pretty(json, *spaces)).collect();
        let (mut page, mut expected) = (Json::empty(), Value::Object(Default::default()));
        for ((at, json, _), text) in parts.iter().zip(&texts) {
            page.merge(at, &Json::parse(text).unwrap()).unwrap();
            model::at(&mut expected, at.tokens(), &mut |node| model::merge(node, json.clone()));
        }
        let merged: Value = serde_json::from_str(&page.to_string()).unwrap();
        prop_assert_eq!(merged, expected);
    }

    #[test]
    fn any_text_is_read_or_refused(text in r#"[\[\]{}",:\\u0-9a-f .e-]{0,40}"#) {
        let is_json = serde_json::from_str::<Value>(&text).is_ok();
        prop_assert!(Json::parse(&text).is_ok() || !is_json);
    }
}
