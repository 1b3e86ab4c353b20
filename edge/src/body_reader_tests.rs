//! The entries that a reader makes of bodies.

use http::HeaderMap;

use super::*;
use crate::buffer::{BufferBudget, gzip};
use crate::headers::HeaderLines;

const JSON: (&str, &str) = ("content-type", "application/json");

fn entry(key: &str, method: &str, lines: &[(&'static str, &str)], body: &[u8]) -> String {
    let reader = BodyReader::new([key], None, Some(8 << 10)).unwrap();
    let lines = lines.iter().map(|(name, it)| (name.parse().unwrap(), it.parse().unwrap()));
    let headers: HeaderMap = lines.collect();
    let headers = HeaderLines(&headers);
    let is_read = body.is_empty() || reader.needs_body(method, &headers);
    let body = if is_read { RequestBody::Whole(body) } else { RequestBody::Unread };
    reader.read(method, &headers, body).context.remove(0).1
}

#[test]
fn members_keep_their_types() {
    let long = format!("\"{}\"", "a".repeat(VALUE_BYTES_MAX));
    for (written, expected) in [
        (r#""\u0061""#, r#"["a"]"#),
        ("null", "[null]"),
        ("true", "[true]"),
        ("1e2", "[100]"),
        ("-0.0", "[0]"),
        ("0.1", r#"[["0.1"]]"#),
        ("9007199254740993", "[{}]"),
        ("1e400", "[{}]"),
        (r#""\ud800""#, "[{}]"),
        (r#""a\u0000""#, "[{}]"),
        ("[1]", "[{}]"),
        (&long, "[{}]"),
    ] {
        let body = format!(r#"{{"a":{written}}}"#);
        assert_eq!(entry("tollgate.member:/a", "POST", &[JSON], body.as_bytes()), expected);
    }
}

#[test]
fn doubtful_bodies_have_a_fault() {
    let zipped = gzip(BufferBudget::ample().hold(br#"{"a":1}"#.to_vec()).unwrap()).unwrap();
    let gzip = [JSON, ("content-encoding", "gzip")];
    for (method, lines, body, value, key) in [
        ("GET", &[][..], &b""[..], "[]", "[]"),
        ("POST", &[], "\u{feff}{\"a\":1}".as_bytes(), "[1]", r#"["1"]"#),
        ("GET", &[JSON], br#"{"a":1}"#, r#""method""#, r#"["1"]"#),
        ("POST", &gzip, &zipped.bytes, r#""encoding""#, r#"["1"]"#),
        ("POST", &[JSON], br#"{"a":1,"a":2}"#, r#""ambiguous""#, r#"["1","2"]"#),
        ("POST", &[JSON], br#"[{"a":1}]"#, r#""batch""#, r#""batch""#),
        ("POST", &[JSON], br#"{}{"a":1}"#, r#""syntax""#, r#""syntax""#),
        ("POST", &[JSON], b"{\0}\0", r#""syntax""#, r#""syntax""#),
        ("POST", &[JSON], &[b' '; 9_000], r#""too_large""#, r#""too_large""#),
        ("POST", &[("content-type", "text/plain")], b"{}", r#""media_type""#, r#""media_type""#),
    ] {
        assert_eq!(entry("tollgate.member:/a", method, lines, body), value);
        assert_eq!(entry("tollgate.body:/a", method, lines, body), key);
    }
}

#[test]
fn fields_are_found_in_json_too() {
    let form = ("content-type", "application/x-www-form-urlencoded");
    let key = "tollgate.form:user[email]";
    assert_eq!(entry(key, "POST", &[form], b"user%5Bemail%5D=a"), r#"["a"]"#);
    assert_eq!(entry(key, "POST", &[JSON], br#"{"user":{"Email":"a"}}"#), r#"["a"]"#);
    assert_eq!(entry(key, "POST", &[], b"user[email]=a"), r#""syntax""#);
}
