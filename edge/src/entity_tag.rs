//! Entity tags of edited and compressed responses, and their way back in conditional requests (RFC 9110 §13.1).
//!
//! An edited body is not the upstream's byte for byte, so its tag is weak. `If-Match` compares
//! strongly, so the upstream must get its own tag back. A suffix tells the tags that the edge
//! weakened from the upstream's own weak tags, which pass unchanged in both directions.

use http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, HeaderValue, Method};

use crate::header_value::value;

const WEAK: &[u8] = b"W/";

pub(crate) const EDITED: &str = "--edited";
pub(crate) const GZIP: &str = "--gzip";
pub(crate) const ZSTD: &str = "--zstd";

/// Turns a response's strong tag `"v1"` into `W/"v1--edited"`, or with another suffix.
pub(crate) fn weaken(headers: &mut HeaderMap, suffix: &str) {
    if let Some(tag) = headers.get_mut(ETAG).filter(|tag| !tag.as_bytes().starts_with(WEAK)) {
        let (text, quote) = split_closing_quote(tag.as_bytes());
        *tag = value([WEAK, text, suffix.as_bytes(), quote].concat());
    }
}

/// Restores the tags that name a state of the resource, which is the same on every route. A read's
/// `If-None-Match` names a stored body instead, so only a route that edits bodies restores it.
#[cold]
pub(crate) fn restore_preconditions(method: &Method, headers: &mut HeaderMap) {
    restore(headers, &IF_MATCH, &[EDITED, GZIP, ZSTD]);
    if !method.is_safe() {
        restore(headers, &IF_NONE_MATCH, &[EDITED, GZIP, ZSTD]);
    }
}

/// Undoes [`weaken`] in a list of tags. Returns whether the list had a weakened tag.
pub(crate) fn restore(headers: &mut HeaderMap, name: &HeaderName, suffixes: &[&str]) -> bool {
    let original = |tag| suffixes.iter().find_map(|suffix| original(tag, suffix));
    let sent = || headers.get_all(name).iter().flat_map(tags);
    if !sent().any(|tag| original(tag).is_some()) {
        return false;
    }
    let all: Vec<_> = sent().map(|tag| original(tag).unwrap_or_else(|| tag.to_vec())).collect();
    headers.insert(name, value(all.join(&b", "[..])));
    true
}

/// The members of a list. A comma in quotes separates none.
fn tags(line: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let members = line.as_bytes().split(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == b',' && !is_quoted
    });
    members.map(<[u8]>::trim_ascii).filter(|tag| !tag.is_empty())
}

/// The upstream's tag, if `tag` is a weakened one. Some clients drop `W/` for `If-Match`.
fn original(tag: &[u8], suffix: &str) -> Option<Vec<u8>> {
    let (text, quote) = split_closing_quote(tag.strip_prefix(WEAK).unwrap_or(tag));
    Some([text.strip_suffix(suffix.as_bytes())?, quote].concat())
}

/// Some upstreams send tags without quotes.
fn split_closing_quote(tag: &[u8]) -> (&[u8], &[u8]) {
    tag.split_at(tag.len() - usize::from(tag.ends_with(b"\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tag_survives_the_round_trip() {
        let tags: [&[u8]; 7] =
            [b"\"v1\"", b"W/\"v1\"", b"\"\"", b"\"a, b\"", b"bare", b"\"\xe4\"", b"\"a--edited\""];
        for tag in tags {
            let mut headers = HeaderMap::from_iter([(ETAG, value(tag))]);
            weaken(&mut headers, EDITED);
            assert!(headers[ETAG].as_bytes().starts_with(WEAK), "{headers:?}");
            restore(&mut headers, &ETAG, &[EDITED]);
            assert_eq!(headers[ETAG], value(tag));
        }
    }

    #[test]
    fn lists_keep_their_other_members() {
        for (lines, expected) in [
            (&["*"][..], "*"),
            (&[r#"W/"a","b""#], r#"W/"a","b""#),
            (&[r#""a--edited""#], r#""a""#),
            (&[r#"W/"a",W/"b,c--edited""#, r#""d""#], r#"W/"a", "b,c", "d""#),
        ] {
            let mut headers: HeaderMap = lines.iter().map(|line| (IF_MATCH, value(line))).collect();
            restore_preconditions(&Method::PUT, &mut headers);
            assert_eq!(headers.get_all(IF_MATCH).iter().collect::<Vec<_>>(), [expected]);
        }
    }
}
