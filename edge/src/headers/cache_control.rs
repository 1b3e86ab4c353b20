//! Splits `Cache-Control` into its directives.

use http::header::{CACHE_CONTROL, HeaderMap};

/// The directives of all `Cache-Control` lines.
pub(crate) fn directives(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(CACHE_CONTROL).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(split_directives)
}

/// The directives of one line. A comma in a quoted string separates none (RFC 9110 §5.6.4).
pub(crate) fn split_directives(line: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let all = line.split(move |letter| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && is_quoted && !is_escaped;
        letter == ',' && !is_quoted
    });
    all.map(str::trim).filter(|directive| !directive.is_empty())
}
