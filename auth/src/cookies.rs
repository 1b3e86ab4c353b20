//! Request cookies: reads a credential cookie and strips it from the rest.

use std::collections::BTreeSet;

use tollgate_core::cookie::{Cookie, cookies};
use tollgate_core::lenient_name::is_read_as;
use tollgate_core::pairs::Pair;
use tollgate_core::query::{Syntax, decode};

use crate::Headers;

/// The values of the cookies of this name.
pub(crate) fn values_of<'a>(headers: &Headers<'a>, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let syntax = syntax_of(headers);
    let all = headers.all("cookie").flat_map(move |line| cookies(line, syntax));
    all.filter_map(move |cookie| value(cookie, name))
}

/// The values of the cookies that some server reads under this name.
pub(crate) fn read_as<'a>(headers: &'a Headers<'_>, name: &str) -> impl Iterator<Item = &'a str> {
    let syntax = syntax_of(headers);
    let named: Vec<_> =
        headers.cookies().candidates(name).filter(|it| it.is_read_as(name)).collect();
    let lines: BTreeSet<_> =
        named.iter().filter(|it| it.is_found_by(syntax)).map(|it| it.line).collect();
    // Routing finds a cookie behind a comma, so a limit must not take it for missing.
    let is_read = move |it: &Pair<'_>| {
        it.is_found_by(if lines.contains(&it.line) { syntax } else { Syntax::Lenient })
    };
    named.into_iter().filter(is_read).map(|it| it.value.trim_ascii())
}

/// Whether some server finds a cookie of this name that [`values_of`] does not.
pub(crate) fn has_hidden_twin(headers: &Headers<'_>, name: &str) -> bool {
    let is_separator = |letter: char| matches!(letter, ';' | ',') || letter.is_whitespace();
    let count_in = |line| {
        let line = String::from_utf8_lossy(line);
        let names = line.split_inclusive('=').enumerate().filter_map(|(at, text)| {
            let text = text.strip_suffix('=')?.trim_end();
            // Any other `=` belongs to a value.
            text.rsplit_once(is_separator).map(|(_, sent)| sent).or((at == 0).then_some(text))
        });
        names.filter(|sent| is_read_as(&decode(sent), name)).count()
    };
    headers.all("cookie").map(count_in).sum::<usize>() > values_of(headers, name).count()
}

/// The value of a cookie, if there is one. `None` if servers may read different values.
pub(crate) fn unambiguous<'a>(headers: &'a Headers<'_>, name: &str) -> Option<Option<&'a str>> {
    let all = headers.cookies();
    let sent = all.values(name, Syntax::Strict).next().map(unquote_text);
    let mut readings = all.candidates(name).filter(|it| it.is_read_as(name));
    // That letter stands for bytes that are not UTF-8.
    if sent.is_some_and(|text| text.contains(char::REPLACEMENT_CHARACTER))
        || !readings.all(|it| Some(unquote_text(it.value.trim_ascii())) == sent)
    {
        return None;
    }
    let Some(text) = sent else { return Some(None) };
    // Python splits nowhere between quotes.
    let quoted = headers.all("cookie").filter(|line| line.contains(&b'"'));
    let mut strict = quoted.flat_map(|line| cookies(line, Syntax::Strict));
    let has_open_quote = |it: Cookie<'_>| it.text.iter().filter(|it| **it == b'"').count() % 2 == 1;
    // Some servers decode these, and no client needs them.
    let hides_letter = text.split('%').skip(1).any(|rest| {
        let byte = rest.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || b"-._\0".contains(&byte))
    });
    (!hides_letter && !text.contains('\\') && !strict.any(has_open_quote)).then_some(sent)
}

/// The request's cookies in one line, without those of these names. Empty, if there are no others.
pub(crate) fn without(headers: &Headers<'_>, names: &[&str]) -> Vec<u8> {
    let mut remaining = Vec::new();
    for line in headers.all("cookie") {
        let mut needs_semicolon = true;
        for cookie @ Cookie { text, precedes_comma } in cookies(line, syntax_of(headers)) {
            let is_named = names.iter().any(|name| value(cookie, name).is_some());
            if !is_named && !text.trim_ascii().is_empty() {
                match (remaining.is_empty(), needs_semicolon) {
                    (true, _) => remaining.extend(text.trim_ascii_start()),
                    (false, true) => remaining.extend([b"; ", text.trim_ascii_start()].concat()),
                    // Text after a comma may belong to the previous value.
                    (false, false) => remaining.extend([b",", text].concat()),
                }
                needs_semicolon = false;
            }
            needs_semicolon |= !precedes_comma;
        }
    }
    remaining
}

/// Proxies join `Cookie` lines with commas that the upstream never sees, so in merged headers a
/// comma separates too and no duplicate is missed.
fn syntax_of(headers: &Headers<'_>) -> Syntax {
    if headers.is_merged() { Syntax::Lenient } else { Syntax::Strict }
}

/// A cookie's value without its quotes, if it has this name.
fn value<'a>(cookie: Cookie<'a>, name: &str) -> Option<&'a [u8]> {
    let (_, value) = cookie.pair().filter(|(sent, _)| *sent == name.as_bytes())?;
    Some(unquote(value))
}

fn unquote_text(value: &str) -> &str {
    value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value)
}

fn unquote(value: &[u8]) -> &[u8] {
    value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\"")).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn remaining(lines: &[&str], is_merged: bool) -> String {
        let lines = lines.iter().map(|line| ("cookie", line.as_bytes())).collect();
        let headers = if is_merged { Headers::merged(lines) } else { Headers::by_line(lines) };
        String::from_utf8(without(&headers, &["sid", "old"])).unwrap()
    }

    #[test]
    fn only_named_cookies_are_stripped() {
        for (lines, others) in [
            (&["sid=x"][..], ""),
            (&["a=1; sid=x; b=2"], "a=1; b=2"),
            (&["sid=x; a=1"], "a=1"),
            (&["a=1;sid=x"], "a=1"),
            (&["a=1; sid=\"x\"; old=y;; b=2;"], "a=1; b=2"),
            (&["a=1", "sid=x", "b=2"], "a=1; b=2"),
            (&["sids=1; xsid=2; SID=3; sid"], "sids=1; xsid=2; SID=3; sid"),
            (&[], ""),
        ] {
            assert_eq!(remaining(lines, false), others, "{lines:?}");
            assert_eq!(remaining(lines, true), others, "{lines:?}");
        }
        // A comma separates cookies only in merged headers.
        assert_eq!(remaining(&["a=1, 2; sid=x"], true), "a=1, 2");
        assert_eq!(remaining(&["a=1,sid=x; b=2"], true), "a=1; b=2");
        assert_eq!(remaining(&["a=1,sid=x; b=2"], false), "a=1,sid=x; b=2");
    }

    #[test]
    fn limits_find_cookies_behind_commas() {
        for (line, counted, credentials) in
            [("a=1,sid=x", "x", 0), ("sid=x,y", "x,y", 1), ("a=1,sid=y; sid=x", "x", 1)]
        {
            let headers = Headers::by_line(vec![("cookie", line.as_bytes())]);
            assert_eq!(Vec::from_iter(read_as(&headers, "sid")), [counted], "{line}");
            assert_eq!(values_of(&headers, "sid").count(), credentials, "{line}");
        }
    }

    proptest! {
        /// Whatever else a client sends, the credential is gone and every other cookie is
        /// unchanged.
        #[test]
        fn other_cookies_keep_their_values(
            lines in prop::collection::vec("((sid|old|a|b)=[a-z\", ]{0,3}[;,] ?){0,4}", 0..4),
            is_merged in any::<bool>(),
        ) {
            let lines: Vec<_> = lines.iter().map(|line| ("cookie", line.as_bytes())).collect();
            let to_headers = |lines| if is_merged { Headers::merged(lines) } else { Headers::by_line(lines) };
            let before = to_headers(lines);
            let rest = without(&before, &["sid", "old"]);
            let after = to_headers(vec![("cookie", &rest)]);
            for name in ["sid", "old"] {
                prop_assert_eq!(values_of(&after, name).count(), 0);
            }
            for name in ["a", "b"] {
                let trimmed = |headers| values_of(headers, name).map(<[u8]>::trim_ascii).collect::<Vec<_>>();
                prop_assert_eq!(trimmed(&before), trimmed(&after));
            }
        }
    }
}
