//! How upstreams may reinterpret a tolerated path: `/a%252Fb` by decoding twice, `/a//b` by merging
//! slashes.

use super::{NormalizedPath, PathError, PathOptions, hex_pair, is_encoded_twice, normalize};

impl NormalizedPath<'_> {
    /// Other paths that upstreams may see, in the form of [`Self::matched`]. A request is forwarded
    /// only if all are allowed like the path itself. Free in the usual case of none.
    ///
    /// # Errors
    /// [`PathError`] if decoding again yields `..` or an invalid path.
    pub fn alternatives(&self) -> Result<Vec<String>, PathError> {
        let Some(tolerated) = self.tolerated else { return Ok(Vec::new()) };
        let mut paths = vec![self.path.clone().into_owned()];
        // The path, and then its two decodings: a name may hold a URL that is itself encoded twice.
        for at in 0..3 {
            let Some(path) = paths.get(at).filter(|path| is_encoded_twice(path)) else { continue };
            let inner = PathOptions {
                double_encoding: at == 0,
                semicolon: tolerated.semicolon,
                control_characters: tolerated.control_characters,
                ..PathOptions::ALL
            };
            let decoded = normalize_without_dots(&decode_again(path), inner)?;
            // For some, a slash that was encoded twice ends a segment now.
            let split = decoded.replace("%2F", "/").replace("%5C", "/");
            paths.extend([normalize_without_dots(&split, inner)?, decoded]);
        }
        for at in 0..paths.len() {
            if has_controls(&paths[at]) {
                let trimmed = without_controls(&paths[at]);
                paths.push(normalize_without_dots(&trimmed, PathOptions::ALL)?);
            }
        }
        let has_dots = self.path.split('/').any(|segment| matches!(segment, "." | ".."));
        // Servers would differ in which segment a `..` removes.
        if has_dots && ["%2F", "%5C", ";"].iter().any(|it| self.matched().contains(it)) {
            return Err(PathError::OtherRoute);
        }
        let merging = PathOptions { empty_segments: false, ..PathOptions::ALL };
        let mut alternatives = Vec::new();
        for (at, path) in paths.iter().enumerate() {
            if at > 0 || has_dots {
                alternatives.push(normalize(path, PathOptions::ALL)?.matched().to_owned());
            }
            if path.contains("//") {
                alternatives.push(normalize(path, merging)?.matched().to_owned());
            }
        }
        Ok(alternatives)
    }

    /// The other paths that a server sees if it splits this one at `%2F`, cuts its segments at `;`,
    /// or does both in any order. All upstreams read the `literal` forms as Tollgate does.
    pub fn other_splits(&self, literal: PathOptions) -> Vec<String> {
        let split = |path: &str| match literal.encoded_slash {
            true => path.to_owned(),
            false => path.replace("%2F", "/").replace("%5C", "/"),
        };
        let cut = |path: &str| {
            let is_end = |letter| letter == ';' && !literal.semicolon;
            Vec::from_iter(path.split('/').filter_map(|it| it.split(is_end).next())).join("/")
        };
        let merging = PathOptions { empty_segments: false, ..PathOptions::ALL };
        let alternatives = self.alternatives().unwrap_or_default();
        let mut others = Vec::new();
        for path in alternatives.iter().map(String::as_str).chain([self.matched()]) {
            for other in [split(path), cut(path), split(&cut(path)), cut(&split(path))] {
                if let Some(other) = normalize(&other, merging).ok().filter(|_| other != path) {
                    others.push(other.matched().to_owned());
                }
            }
        }
        others.sort_unstable();
        others.dedup();
        others
    }
}

/// Normalizes a path that must have no dot segments.
fn normalize_without_dots(path: &str, tolerated: PathOptions) -> Result<String, PathError> {
    // Encoded slashes are tolerated here unless they hide dot segments.
    let is_hidden = |why| if why == PathError::EncodedSlash { PathError::OtherRoute } else { why };
    let found = normalize(path, tolerated).map_err(is_hidden)?;
    if found.segments_changed { Err(PathError::OtherRoute) } else { Ok(found.path.into_owned()) }
}

/// The target as seen by a server that decodes twice.
fn decode_again(path: &str) -> String {
    let mut parts = path.split("%25");
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_encoding = hex_pair(part.as_bytes()).is_some();
        decoded.extend([if is_encoding { "%" } else { "%25" }, part]);
    }
    decoded
}

/// Whether a normalized path has an encoded control character.
pub(super) fn has_controls(path: &str) -> bool {
    path.split('%').skip(1).any(is_control)
}

fn without_controls(path: &str) -> String {
    let mut parts = path.split('%');
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        kept.extend(if is_control(part) { ["", &part[2..]] } else { ["%", part] });
    }
    kept
}

fn is_control(digits: &str) -> bool {
    hex_pair(digits.as_bytes()).is_some_and(|byte| byte.is_ascii_control())
}
