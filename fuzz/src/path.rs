//! Fuzzes path normalization: a target has one normal form or is refused.

use std::str;

use percent_encoding::percent_decode_str;
use tollgate_core::path::{PathOptions, normalize};
use tollgate_core::route::{PathPattern, normalize_host};

/// Panics if normalization is not idempotent, the original decodes to another path than the matched
/// one, or a path, pattern or host has two forms.
pub fn path(data: &[u8]) {
    let Ok(target) = str::from_utf8(data) else {
        return;
    };
    assert_canonical(target, PathOptions::default());
    assert_canonical(target, PathOptions::ALL);
    if let Ok(pattern) = PathPattern::parse(target) {
        let rendered = pattern.to_string();
        assert_eq!(PathPattern::parse(&rendered).as_ref(), Ok(&pattern), "{rendered}");
        // Typed parameters and regexes do not match their own text.
        let is_plain = !rendered.starts_with('~') && !rendered.contains('(');
        let own = normalize(&rendered, PathOptions::ALL);
        let matches_itself = own.is_ok_and(|own| pattern.matches(own.matched()));
        assert!(!is_plain || matches_itself, "{rendered} is not for itself");
    }
    if let Some(name) = normalize_host(target) {
        assert_eq!(normalize_host(&name), Some(name.clone()), "{name} has another spelling");
    }
}

fn assert_canonical(target: &str, tolerated: PathOptions) {
    let Ok(normalized) = normalize(target, tolerated) else {
        return;
    };
    let path = &*normalized.path;
    for text in [path, normalized.matched()] {
        let again = normalize(text, tolerated);
        let again = again
            .map(|again| (again.matched().to_owned(), again.path == text, again.segments_changed));
        assert_eq!(again, Ok((normalized.matched().to_owned(), true, false)), "of {target}");
    }
    assert!(path == "*" || path.starts_with('/'), "{path}");
    assert!(path.bytes().all(|byte| byte.is_ascii_graphic()), "{path}");
    let is_odd = |segment: &str| matches!(segment, "." | "..");
    let has_empty = path.contains("//") && !tolerated.empty_segments;
    assert!(!has_empty && !path.split('/').any(is_odd), "{path}");
    if !normalized.segments_changed {
        let sent = target.split('?').next().unwrap_or_default();
        let read = |text| percent_decode_str(text).collect::<Vec<_>>();
        assert_eq!(read(sent), read(path), "an upstream reads something else");
    }
    // Alternatives of an accepted path are paths, too.
    let alternatives = normalized.alternatives().unwrap_or_default();
    assert!(
        alternatives.iter().all(|alternative| alternative.starts_with('/')),
        "{alternatives:?}"
    );
    if tolerated == PathOptions::ALL || path == "*" {
        return;
    }
    // Whatever else an upstream takes for this path is this path, or refused.
    let encoded = |byte: u8| if byte == b'/' { "/".to_owned() } else { format!("%{byte:02x}") };
    let other: String = percent_decode_str(path).map(encoded).collect();
    if let Ok(other) = normalize(&other, tolerated) {
        assert_eq!(other.matched(), normalized.matched(), "another encoding is another path");
    }
}
