//! Regular expressions for route matching.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Range;

use regex::Regex;

use crate::path::{hex_pair, is_pchar, push_encoded};
use crate::re2;

/// Maximum compiled size: a short pattern can yield a large automaton.
const SIZE_MAX: usize = 256 * 1024;

/// A regex that matches a whole text in linear time. Equality compares the source.
#[derive(Clone, Debug)]
pub struct AnchoredRegex {
    source: Box<str>,
    regex: Regex,
}

impl AnchoredRegex {
    /// Compiles a regex; `None` if it is invalid or too large.
    pub fn parse(text: &str) -> Option<Self> {
        // Compile it bare first: `)(` would be valid inside the group.
        re2::compile(text, SIZE_MAX).ok()?;
        Self::anchor(text, SIZE_MAX)
    }

    fn anchor(text: &str, size_max: usize) -> Option<Self> {
        let regex = re2::compile(&format!("^(?:{text})$"), size_max).ok()?;
        Some(Self { source: text.into(), regex })
    }

    /// The same regex for both cases of its literal letters.
    pub(super) fn fold_literals(&self) -> Self {
        // A letter becomes a class of two, so the size stays in proportion.
        let folded = re2::fold_literals(&self.source).and_then(|it| Self::anchor(&it, usize::MAX));
        folded.unwrap_or_else(|| self.clone())
    }

    /// Whether the regex ends with a slash that follows a wildcard.
    pub(super) fn names_trailing_slash(&self) -> bool {
        let before = self.source.trim_end_matches(['$', '+']).strip_suffix('/');
        before
            .map(|it| it.trim_end_matches(')'))
            .is_some_and(|it| it.ends_with(".*") || it.ends_with(".+"))
    }

    /// The anchored pattern in the syntax of the `regex` crate.
    pub(super) fn compiled_source(&self) -> &str {
        self.regex.as_str()
    }

    /// Compiles a regex for paths as
    /// [`NormalizedPath::matched`](crate::path::NormalizedPath::matched) has them. Outside of
    /// brackets, its characters may be encoded or not, as those of other patterns.
    pub(super) fn parse_for_paths(text: &str) -> Option<Self> {
        Self::parse(&normalize_literals(text))
    }

    /// Whether the whole text matches.
    pub fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    /// The names of the capture groups.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.regex.capture_names().flatten()
    }

    /// The range of a named capture in `text`.
    pub(super) fn capture_range(&self, name: &str, text: &str) -> Option<Range<usize>> {
        self.regex.captures(text)?.name(name).map(|found| found.range())
    }
}

/// Normalizes characters outside brackets to the encoding of matched paths.
fn normalize_literals(text: &str) -> String {
    // Whitespace is insignificant in verbose mode (`(?x)`).
    let has_x = |flags: &str| flags.chars().take_while(char::is_ascii_alphabetic).any(|c| c == 'x');
    if text.split("(?").skip(1).any(has_x) {
        return text.to_owned();
    }
    let (mut out, mut depth, mut rest) = (String::with_capacity(text.len()), 0_usize, text);
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        let is_first = out.ends_with('[') || out.ends_with("[^");
        match c {
            '\\' => {
                out.push(c);
                let escaped = rest.chars().next();
                rest = &rest[escaped.map_or(0, char::len_utf8)..];
                out.extend(escaped);
                continue;
            }
            '[' => depth += 1,
            ']' if !is_first => depth = depth.saturating_sub(1),
            _ if depth > 0 => {}
            // The name of a group.
            '<' if out.ends_with("(?") || out.ends_with("(?P") => {
                let (name, after) = rest.split_at(rest.find('>').unwrap_or(rest.len()));
                out.extend(["<", name]);
                rest = after;
                continue;
            }
            '%' => {
                let byte = hex_pair(rest.as_bytes());
                rest = &rest[byte.map_or(0, |_| 2)..];
                match byte {
                    Some(byte) if is_pchar(byte) => {
                        out.push_str(&regex::escape(char::from(byte).encode_utf8(&mut [0; 4])));
                    }
                    Some(byte) => push_encoded(&mut out, byte),
                    // Bracket it, so that it cannot form an escape with what follows.
                    None => out.push_str("[%]"),
                }
                continue;
            }
            ' ' | '\u{80}'.. => {
                out.push_str("(?:");
                c.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| push_encoded(&mut out, byte));
                out.push(')');
                continue;
            }
            _ => {}
        }
        out.push(c);
    }
    out
}

impl fmt::Display for AnchoredRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.source)
    }
}

impl PartialEq for AnchoredRegex {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for AnchoredRegex {}

impl Hash for AnchoredRegex {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.source.hash(state);
    }
}
