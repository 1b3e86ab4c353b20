//! Rules and paths in every encoding, checked against a model that decodes both and compares bytes.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::path::{PathOptions, normalize};

/// Segments of paths and of rules, decoded.
const TEXTS: [&str; 12] =
    ["a", "a+b", "a b", "é", "7", ":a", "*", "50%", "a%2Bb", "x/y", "{b}", "=&,;@"];

/// Characters that an upstream gets as the client sent them.
const RESERVED: [&str; 17] = [
    "+", "%2B", "=", "%3D", "&", "%26", ",", "%2C", ";", "%3B", "@", "%40", ":", "%3A", "*", "%2A",
    "%2F",
];

/// Segments that some upstreams decode once more, or leave out, and others.
const TWICE: [&str; 10] =
    ["a", "", "%61", "%2561", "%252561", "7", "a%252Bb", "x%252Fa", "%252e%252e", ":a%255C"];

/// A segment of a rule.
#[derive(Clone, Copy, Debug)]
enum Part {
    Text(&'static str),
    Any,
    Int,
}

/// A rule: its segments, whether all below is meant, and the encoding of each character.
#[derive(Clone, Debug)]
struct Rule {
    parts: Vec<Part>,
    is_prefix: bool,
    encoding: Vec<u8>,
}

/// Each character as it is, if it may be, or encoded with digits in lower or upper case.
fn encoded(text: &str, how: &[u8], may_be_plain: impl Fn(char) -> bool) -> String {
    let mut encoded = String::new();
    for (c, how) in text.chars().zip(how.iter().cycle()) {
        let bytes = c.to_string().into_bytes();
        match how % 3 {
            0 if may_be_plain(c) => encoded.push(c),
            1 => encoded.extend(bytes.iter().map(|byte| format!("%{byte:02x}"))),
            _ => encoded.extend(bytes.iter().map(|byte| format!("%{byte:02X}"))),
        }
    }
    encoded
}

fn pattern(rule: &Rule) -> PathPattern {
    let Rule { parts, is_prefix, encoding } = rule;
    let mut text = String::new();
    for (at, part) in parts.iter().enumerate() {
        let is_plain = |c: char| !":*%/{}".contains(c);
        text += "/";
        text += &match part {
            Part::Text(one) => encoded(one, encoding, is_plain),
            Part::Any => format!(":n{at}"),
            Part::Int => format!(":n{at}(int)"),
        };
    }
    text += if *is_prefix { "/*" } else { "" };
    PathPattern::parse(if text.is_empty() { "/" } else { &text }).unwrap()
}

fn matches(rule: &Rule, path: &[&str]) -> bool {
    let Rule { parts, is_prefix, .. } = rule;
    let is_one = |(part, found): (&Part, &&str)| match part {
        Part::Text(text) => text == found,
        Part::Any => true,
        Part::Int => found.parse::<u64>().is_ok() && !found.contains('+'),
    };
    let is_long = parts.len() == path.len() || *is_prefix && parts.len() < path.len();
    is_long && parts.iter().zip(path).all(is_one)
}

fn rules() -> impl Strategy<Value = Vec<Rule>> {
    let part = prop_oneof![
        4 => select(&TEXTS[..]).prop_map(Part::Text),
        1 => Just(Part::Any),
        1 => Just(Part::Int),
    ];
    let fields = (vec(part, 0..3), any::<bool>(), vec(any::<u8>(), 4));
    vec(fields.prop_map(|(parts, is_prefix, encoding)| Rule { parts, is_prefix, encoding }), 1..8)
}

fn table(rules: Vec<Rule>) -> Option<Routes<Rule>> {
    let route = |rule: Rule| (Match { path: pattern(&rule), ..Match::default() }, rule);
    Routes::new(rules.into_iter().map(route).collect()).ok()
}

/// The bytes that an upstream reads in the place of each segment.
fn decoded(path: &str) -> Vec<u8> {
    let (mut bytes, mut rest) = (Vec::new(), path.as_bytes());
    while let [first, others @ ..] = rest {
        let digits = others.get(..2).filter(|_| *first == b'%');
        let digits = digits.and_then(|two| str::from_utf8(two).ok());
        let byte = digits.and_then(|two| u8::from_str_radix(two, 16).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = &others[if byte.is_some() { 2 } else { 0 }..];
    }
    bytes
}

proptest! {
    #[test]
    fn every_encoding_routes_like_the_model(
        rules in rules(),
        path in vec(select(&TEXTS[..]), 0..4),
        how in vec(any::<u8>(), 8),
        ends_with_slash in any::<bool>(),
    ) {
        let Some(table) = table(rules) else { return Ok(()) };
        let is_plain = |c: char| c.is_ascii_graphic() && !"/%?#\\".contains(c);
        let mut target: String =
            path.iter().map(|one| format!("/{}", encoded(one, &how, is_plain))).collect();
        target += if ends_with_slash || path.is_empty() { "/" } else { "" };
        let found = normalize(&target, PathOptions::ALL).unwrap();
        let route = table.find(&RouteRequest::new("x", found.matched(), "GET")).map(|(one, _)| one);
        let expected = table.iter().find(|(_, rule)| matches(rule, &path)).map(|(one, _)| one);
        prop_assert_eq!(route, expected, "{}", target);

        // The upstream reads what the client meant, and reserved characters as they came.
        prop_assert_eq!(decoded(&found.path), decoded(&target));
        let reserved = |text: &str| {
            let count = |one: &&str| text.to_ascii_uppercase().matches(*one).count();
            RESERVED.iter().map(count).collect::<Vec<_>>()
        };
        prop_assert_eq!(reserved(&found.path), reserved(&target));
        let again = normalize(&found.path, PathOptions::ALL).unwrap();
        prop_assert_eq!(&again, &found);
    }

    /// Decoding twice or merging slashes must lead to the same route.
    #[test]
    fn tolerated_path_has_only_one_route(
        rules in rules(),
        path in vec(select(&TWICE[..]), 1..5),
    ) {
        let Some(table) = table(rules) else { return Ok(()) };
        let target = format!("/{}", path.join("/"));
        let found = normalize(&target, PathOptions::ALL).unwrap();
        let Ok(alternatives) = found.alternatives() else { return Ok(()) };
        let request = RouteRequest::new("x", found.matched(), "GET");
        let Ok(Some((route, _))) = table.find_unambiguous(&request, &alternatives) else { return Ok(()) };
        let once = String::from_utf8(decoded(&target)).unwrap();
        let twice = String::from_utf8(decoded(&once)).unwrap().replace('\\', "/");
        let thrice = String::from_utf8(decoded(&twice)).unwrap();
        for text in [once, twice, thrice] {
            let segments: Vec<_> = text.split('/').filter(|segment| !segment.is_empty()).collect();
            prop_assert!(!segments.contains(&".."), "{}", target);
            let expected = table.iter().find(|(_, rule)| matches(rule, &segments));
            prop_assert_eq!(expected.map(|(one, _)| one), Some(route), "{}", target);
        }
    }
}

/// Percent-encoding means the same in a regex as in other rules.
#[test]
fn regex_matches_every_path_encoding() {
    for (expression, matching, others) in [
        (r"~/a\+b/(?<x>.*)", &["/a+b/c", "/a%2Bb/c", "/%61%2bb/%2B"][..], &["/a%20b/c"][..]),
        ("~/a%2Bb", &["/a+b", "/a%2bb"], &["/aab"]),
        ("~/a%2bb|/%C3%a9+", &["/a%2Bb", "/%c3%A9"], &["/a"]),
        ("~/my files/é+", &["/my%20files/%C3%A9%c3%a9"], &["/myfiles/%C3%A9"]),
        ("~/[^/]+", &["/a%2Fb", "/%20"], &["/a/b"]),
        ("~/[a+%20]+", &["/a%20%2B"], &["/b"]),
        ("~(?x) /a b", &["/ab"], &["/a%20b"]),
        (r"~/[]\] é+]x%2Ey", &["/%2Bx.y"], &["/x.y"]),
    ] {
        let pattern = PathPattern::parse(expression).unwrap();
        let matches =
            |target: &&str| pattern.matches(normalize(target, PathOptions::ALL).unwrap().matched());
        assert!(matching.iter().all(matches), "{expression}");
        assert!(!others.iter().any(matches), "{expression}");
        assert_eq!(PathPattern::parse(&pattern.to_string()), Ok(pattern), "{expression}");
    }
}
