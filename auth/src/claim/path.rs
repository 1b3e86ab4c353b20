//! The syntax for naming a claim, which is CEL's: `claims.org.id`,
//! `claims["https://example.com/roles"]` or `claims.groups[0]`.
//!
//! An unquoted name may contain any character, even a dot, so the claims that are present decide
//! where it ends. Paths are interpreted in place, without allocating.

use std::borrow::Cow;

use serde_json::Value;

use super::Claims;

const PREFIX: &str = "claims";

/// Which reading of `a.b` wins if a token has both.
#[derive(Clone, Copy)]
enum Prefer {
    /// The member `b` of `a`, as in CEL.
    Nested,
    /// The claim named `a.b`.
    Literal,
}

/// The name or index between brackets.
enum Subscript<'p> {
    Name(Cow<'p, str>),
    Index(usize),
}

/// The claim at a path of a provider's settings, where the prefix `claims` is optional.
pub(crate) fn find<'c>(claims: &'c Claims, path: &str) -> Option<&'c Value> {
    claims
        .get(path)
        .or_else(|| member(claims, path, Prefer::Literal))
        .or_else(|| find_prefixed(claims, path))
}

/// The claim at a path that begins with `claims`.
pub(crate) fn find_prefixed<'c>(claims: &'c Claims, path: &str) -> Option<&'c Value> {
    member(claims, strip_prefix(path)?, Prefer::Nested)
}

/// Whether this is a path that begins with `claims` and has no empty name.
pub(crate) fn is_prefixed(path: &str) -> bool {
    let Some(rest) = strip_prefix(path) else { return false };
    let has_names = |names: &str| !names.split('.').any(str::is_empty);
    let is_dotted = path[PREFIX.len()..].starts_with('.') && has_names(rest);
    let is_bracketed = rest.split_once('[').is_some_and(|(names, _)| {
        (names.is_empty() || has_names(names)) && !has_stray_bracket(rest)
    });
    is_dotted || is_bracketed
}

/// Whether a `[` begins neither a quoted name nor an index, and is thus part of a name.
pub fn has_stray_bracket(mut path: &str) -> bool {
    while let Some(at) = path.find('[') {
        match parse_subscript(&path[at..]) {
            Some((_, rest)) if rest.is_empty() || rest.starts_with(['.', '[']) => path = rest,
            _ => return true,
        }
    }
    false
}

fn strip_prefix(path: &str) -> Option<&str> {
    let rest = path.strip_prefix(PREFIX)?;
    rest.strip_prefix('.').or_else(|| rest.starts_with('[').then_some(rest))
}

/// Follows a path that begins with the name of a member.
fn member<'c>(object: &'c Claims, path: &str, prefer: Prefer) -> Option<&'c Value> {
    if let Some((Subscript::Name(name), rest)) = parse_subscript(path) {
        return descend(object.get(&*name)?, rest, prefer);
    }
    let mut ends = path.match_indices(['.', '[']).map(|(end, _)| end).chain([path.len()]);
    let follow = |end: usize| descend(object.get(&path[..end])?, &path[end..], prefer);
    match prefer {
        Prefer::Nested => ends.find_map(follow),
        Prefer::Literal => ends.rev().find_map(follow),
    }
}

/// Follows the rest of a path. Recurses as deep as the claims do, which their parser bounds.
fn descend<'c>(value: &'c Value, rest: &str, prefer: Prefer) -> Option<&'c Value> {
    if rest.is_empty() {
        return Some(value);
    }
    if let Some(path) = rest.strip_prefix('.') {
        return member(value.as_object()?, path, prefer);
    }
    match parse_subscript(rest)? {
        (Subscript::Name(name), rest) => descend(value.get(&*name)?, rest, prefer),
        (Subscript::Index(index), rest) => descend(value.get(index)?, rest, prefer),
    }
}

/// Parses `[0]`, `["name"]` or `['name']`, and returns what follows it.
fn parse_subscript(text: &str) -> Option<(Subscript<'_>, &str)> {
    let inner = text.strip_prefix('[')?;
    let Some(quote) = inner.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let (digits, rest) = inner.split_once(']')?;
        return Some((Subscript::Index(digits.parse().ok()?), rest));
    };
    let (mut name, mut rest) = (Cow::Borrowed(""), &inner[1..]);
    loop {
        let end = rest.find([quote, '\\'])?;
        name += &rest[..end];
        let Some(escaped) = rest[end..].strip_prefix('\\') else {
            return Some((Subscript::Name(name), rest[end + 1..].strip_prefix(']')?));
        };
        rest = escaped.strip_prefix(['"', '\'', '\\'])?;
        name += &escaped[..1];
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn every_spelling_finds_its_claim() {
        let claims = json!({
            "org": {"id": 1, "a.b": 2}, "https://example.com/roles": [3, {"x": 4}], "custom:plan": 5,
            "kubernetes.io": {"pod": {"name": 6}}, "größe der Firma": 7, "a[b": 8, "": 9,
        });
        let claims = claims.as_object().unwrap();
        for (path, expected) in [
            ("org.id", Some(1)),
            ("org['id']", Some(1)),
            ("org.a.b", Some(2)),
            (r#"["org"]["a.b"]"#, Some(2)),
            ("https://example.com/roles[0]", Some(3)),
            (r#"["https://example.com/roles"][1].x"#, Some(4)),
            ("custom:plan", Some(5)),
            ("kubernetes.io.pod.name", Some(6)),
            ("größe der Firma", Some(7)),
            ("a[b", Some(8)),
            ("['']", Some(9)),
            ("org[0]", None),
            ("org.id.deeper", None),
            ("https://example.com/roles[2]", None),
            ("['org']id", None),
        ] {
            let prefixed = format!("claims{}{path}", if path.starts_with('[') { "" } else { "." });
            let found =
                [find(claims, path), find(claims, &prefixed), find_prefixed(claims, &prefixed)];
            assert_eq!(found.map(|it| it.and_then(Value::as_u64)), [expected; 3], "{path}");
        }
    }

    #[test]
    fn ambiguous_path_has_fixed_precedence() {
        let claims = json!({"a": {"b": 1}, "a.b": 2, "c": 3, "claims": {"c": 4}});
        let claims = claims.as_object().unwrap();
        assert_eq!(find(claims, "a.b"), Some(&json!(2)));
        assert_eq!(find(claims, "claims.a.b"), Some(&json!(1)));
        assert_eq!(find(claims, "claims.c"), Some(&json!(4)));
        assert_eq!(find_prefixed(claims, "claims.c"), Some(&json!(3)));
    }

    #[test]
    fn malformed_paths_are_recognized() {
        for path in ["claims", "claims.", "claims..a", "claimsa", "claims[a]", "claims['a'", "a.b"]
        {
            assert!(!is_prefixed(path), "{path}");
        }
        for path in ["a[b]", "a['b]", "a['b']c", "a[-1]", r"a['\n']"] {
            assert!(has_stray_bracket(path), "{path}");
        }
    }

    proptest! {
        #[test]
        fn quoting_reaches_any_name(name in "[a.'\"\\\\\\[\\]{}, é/]{0,8}", quote in "['\"]") {
            let escaped = name.replace('\\', "\\\\").replace(&quote, &format!("\\{quote}"));
            let path = format!("claims[{quote}{escaped}{quote}]");
            let claims = Claims::from_iter([(name, json!(1))]);
            prop_assert!(is_prefixed(&path));
            prop_assert_eq!(find_prefixed(&claims, &path), Some(&json!(1)));
        }
    }
}
