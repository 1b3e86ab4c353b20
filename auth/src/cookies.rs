//! Request cookies: reads a credential cookie and strips it from the rest.

use std::borrow::Cow;

use tollgate_core::lenient_name::is_read_as;
use tollgate_core::query::decode;

use crate::Headers;

/// The values of the cookies of this name.
pub(crate) fn values_of<'a>(headers: &Headers<'a>, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let is_separator = separator_of(headers);
    let cookies = headers.all("cookie").flat_map(move |line| line.split(is_separator));
    cookies.filter_map(move |cookie| value(cookie, name))
}

/// The values of the cookies that some server reads under this name.
pub(crate) fn read_as<'a>(headers: &Headers<'a>, name: &str) -> impl Iterator<Item = Cow<'a, str>> {
    let is_separator = separator_of(headers);
    let cookies = headers.all("cookie").flat_map(move |line| line.split(is_separator));
    cookies.filter_map(move |cookie| {
        let (sent, value) = cookie.split_at(cookie.iter().position(|byte| *byte == b'=')?);
        let is_named = is_read_as(&decode(&String::from_utf8_lossy(sent.trim_ascii())), name);
        is_named.then(|| String::from_utf8_lossy(value[1..].trim_ascii()))
    })
}

/// The request's cookies in one line, without those of these names. Empty, if there are no others.
pub(crate) fn without(headers: &Headers<'_>, names: &[&str]) -> Vec<u8> {
    let is_separator = separator_of(headers);
    let should_keep = |cookie: &[u8]| {
        !cookie.trim_ascii().is_empty() && names.iter().all(|name| value(cookie, name).is_none())
    };
    let mut remaining = Vec::new();
    for line in headers.all("cookie") {
        let mut needs_semicolon = true;
        for piece in line.split_inclusive(is_separator) {
            let end = piece.last().copied().filter(|last| is_separator(last));
            let cookie = &piece[..piece.len() - usize::from(end.is_some())];
            if should_keep(cookie) {
                match (remaining.is_empty(), needs_semicolon) {
                    (true, _) => remaining.extend(cookie.trim_ascii_start()),
                    (false, true) => remaining.extend([b"; ", cookie.trim_ascii_start()].concat()),
                    // Text after a comma may belong to the previous value.
                    (false, false) => remaining.extend([b",", cookie].concat()),
                }
                needs_semicolon = false;
            }
            needs_semicolon |= end != Some(b',');
        }
    }
    remaining
}

/// Matches cookie separators. Proxies join `Cookie` lines with commas that the upstream never sees,
/// so in merged headers a comma separates too and no duplicate is missed.
fn separator_of(headers: &Headers<'_>) -> impl Fn(&u8) -> bool + Copy + use<> {
    let is_merged = headers.is_merged();
    move |byte| *byte == b';' || is_merged && *byte == b','
}

/// A cookie's value, if it has this name.
fn value<'a>(cookie: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let value = cookie.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"=")?;
    let quoted = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\""));
    Some(quoted.unwrap_or(value))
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
