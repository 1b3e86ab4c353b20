//! Path normalization: which path is forwarded, which text is matched, and which paths are refused.
//!
//! An upstream gets the path that [`normalize`] makes (RFC 3986 §6.2.2): without dot segments, with
//! unreserved characters decoded, and with reserved ones as the client sent them, because `+` and
//! `%2B` are two names for some servers (Amazon S3). Routes and policies match
//! [`NormalizedPath::matched`], which is the same for both: a rule for `/a+b` also holds for
//! `/a%2Bb`.
//!
//! Proxies and servers differ about some paths: some decode `%2F`, some take `..;/` for `../`, some
//! decode twice. Such a path is refused, unless the operator tolerates its form (see CVE-2019-9901,
//! CVE-2021-29492).

mod alternatives;
mod options;

use std::borrow::Cow;
use std::ops::Range;

pub use self::options::PathOptions;

/// A path that is safe to match and forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NormalizedPath<'a> {
    /// The path to forward. It begins with `/`, or is `*`.
    pub path: Cow<'a, str>,
    /// The text after the first `?`, if any.
    pub query: Option<&'a str>,
    /// Whether normalization changed the segments. If so, forwarding the original would send a
    /// different path than was authorized.
    pub segments_changed: bool,
    /// [`Self::matched`], if that is another text than `path`.
    matched: Option<String>,
    /// The tolerated forms, if upstreams may interpret this path differently.
    tolerated: Option<PathOptions>,
}

crate::declare_errors! {
    /// Why a path is ambiguous.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PathError {
        /// The request target does not start with `/`. Only `OPTIONS` may use `*`.
        NotAPath = 400 "not_a_path",
        /// The path has a `%` without two hexadecimal digits.
        Encoding = 400 "encoding",
        /// The path is encoded twice, as in `%252F`. `allow_path_forms` can allow
        /// `double_encoding`.
        EncodedTwice = 400 "encoded_twice",
        /// The path has `%2F` or `%5C`. `allow_path_forms` can allow `encoded_slash`.
        EncodedSlash = 400 "encoded_slash",
        /// The path has a backslash, which some upstreams read as a slash.
        Backslash = 400 "backslash",
        /// The path has `;`. `allow_path_forms` can allow `semicolon`.
        Semicolon = 400 "semicolon",
        /// The request target has `#`.
        Fragment = 400 "fragment",
        /// The path has a control character or a raw space. `allow_path_forms` can allow
        /// `control_characters`.
        Control = 400 "control_character",
        /// The path has a non-ASCII byte that is not percent-encoded.
        Unencoded = 400 "not_ascii",
        /// The path has `..` after an empty segment, which resolves differently if slashes are
        /// merged first.
        EmptySegment = 400 "empty_segment",
        /// A path that `allow_path_forms` allows matches another route, or none, as
        /// some upstreams read it.
        OtherRoute = 400 "other_route",
    }
}

impl PathError {
    /// The reason code for metrics and responses; part of the API.
    pub const fn reason(self) -> &'static str {
        self.error_code().name()
    }

    /// The message for the client. It needs no escaping in JSON.
    pub const fn message(self) -> &'static str {
        match self {
            Self::NotAPath => "the path must start with a slash",
            Self::Encoding => "the path contains invalid percent-encoding",
            Self::EncodedTwice => "the path is percent-encoded twice",
            Self::EncodedSlash => "the path contains an encoded slash or backslash (%2F or %5C)",
            Self::Backslash => "the path contains a backslash",
            Self::Semicolon => "the path contains a semicolon",
            Self::Fragment => "the request URL contains a fragment (#)",
            Self::Control => "the path contains a control character or an unencoded space",
            Self::Unencoded => {
                "the path contains a non-ASCII character that is not percent-encoded"
            }
            Self::EmptySegment => "the path contains a dot segment (..) after a double slash",
            Self::OtherRoute => {
                "the path is ambiguous: decoding or simplifying it changes the route"
            }
        }
    }
}

impl<'a> NormalizedPath<'a> {
    /// A path that is forwarded and matched as received.
    const fn unchanged(path: &'a str, query: Option<&'a str>) -> Self {
        let path = Cow::Borrowed(path);
        Self { path, query, segments_changed: false, matched: None, tolerated: None }
    }

    /// The text by which routes and policies match it. Two paths have the same one if, and only if,
    /// their segments are the same once they are decoded: what may stand in a segment (RFC 3986
    /// §3.3) is never encoded in it, and everything else always is, with digits in upper case.
    pub fn matched(&self) -> &str {
        self.matched.as_deref().unwrap_or(&self.path)
    }

    /// The slice of `path` for a range of [`Self::matched`].
    pub fn forwarded_slice(&self, part: Range<usize>) -> &str {
        if self.matched.is_none() {
            return self.path.get(part).unwrap_or_default();
        }
        let [start, end] = [part.start, part.end].map(|at| self.path_offset(at));
        self.path.get(start..end).unwrap_or_default()
    }

    /// Maps an offset in [`Self::matched`] to one in `path`.
    fn path_offset(&self, offset: usize) -> usize {
        let (mut sent, mut matched) = (0, 0);
        let (path, text) = (self.path.as_bytes(), self.matched().as_bytes());
        while matched < offset {
            let is_decoded = path.get(sent) == Some(&b'%') && text.get(matched) != Some(&b'%');
            sent += if is_decoded { 3 } else { 1 };
            matched += 1;
        }
        sent
    }
}

/// Normalizes a request target, which may have a query.
///
/// # Errors
/// [`PathError`] if upstreams could read it in several ways.
pub fn normalize(target: &str, tolerated: PathOptions) -> Result<NormalizedPath<'_>, PathError> {
    let (path, query) = match target.split_once('?') {
        Some((path, query)) => (path, Some(query)),
        None => (target, None),
    };
    if query.is_some_and(|query| query.contains('#')) {
        return Err(PathError::Fragment);
    }
    if path == "*" {
        return Ok(NormalizedPath::unchanged(path, query));
    }
    if !path.starts_with('/') {
        return Err(PathError::NotAPath);
    }
    if is_simple(path) {
        return Ok(NormalizedPath::unchanged(path, query));
    }
    let NormalizedEncoding { path, has_reserved, has_percent } =
        normalize_encoding(path, tolerated)?;
    let is_encoded_twice = has_percent && is_encoded_twice(&path);
    if is_encoded_twice && !tolerated.double_encoding {
        return Err(PathError::EncodedTwice);
    }
    if (tolerated.semicolon || tolerated.encoded_slash)
        && let Some(error) = find_hidden_dots(&path)
    {
        return Err(error);
    }
    let has_empty = path.contains("//");
    let has_dots = path.split('/').any(|segment| matches!(segment, "." | ".."));
    let segments_changed =
        has_dots && !tolerated.dot_segments || has_empty && !tolerated.empty_segments;
    let path = if segments_changed { remove_dot_segments(&path, tolerated)?.into() } else { path };
    let matched = has_reserved.then(|| to_match_text(&path));
    let has_alternatives = is_encoded_twice
        || has_empty && tolerated.empty_segments
        || has_dots && tolerated.dot_segments
        || tolerated.control_characters && alternatives::has_controls(&path);
    let tolerated = has_alternatives.then_some(tolerated);
    Ok(NormalizedPath { path, query, segments_changed, matched, tolerated })
}

/// Finds dot segments that appear if a server cuts at `;` or decodes `%2F`, `%3B` and `%5C`. They
/// are never tolerated.
fn find_hidden_dots(path: &str) -> Option<PathError> {
    let path = if path.contains("%3B") { path.replace("%3B", ";").into() } else { Cow::from(path) };
    let is_dots = |text: &str| matches!(text, "." | "..");
    let hides = |text: &str| is_dots(text.split(';').next().unwrap_or_default());
    let mut segments = path.split('/').filter(|segment| !is_dots(segment));
    let found = segments.find(|it| it.replace("%5C", "%2F").split("%2F").any(hides))?;
    Some(if found.contains(';') { PathError::Semicolon } else { PathError::EncodedSlash })
}

/// Normalizes a rule's segment, which may be encoded or contain raw spaces and non-ASCII letters.
/// Returns `None` if no request can match it.
pub(crate) fn normalize_segment(text: &str) -> Option<Box<str>> {
    let mut target = String::from("/");
    for byte in text.bytes() {
        match byte {
            b' ' | 0x80.. => push_encoded(&mut target, byte),
            _ => target.push(char::from(byte)),
        }
    }
    let found = normalize(&target, PathOptions::ALL).ok()?;
    let segment = found.matched().strip_prefix('/')?;
    let is_one = !found.segments_changed && found.query.is_none() && !segment.is_empty();
    is_one.then(|| segment.into())
}

/// Fast check that a path starting with `/` is unambiguous as it is. All others take the full
/// check.
fn is_simple(path: &str) -> bool {
    const ANYWHERE: u8 = 2;
    const NOT_AFTER_SLASH: u8 = 1;
    // A table, since every byte of every path is checked.
    const CLASSES: [u8; 256] = {
        let mut classes = [0; 256];
        let mut at = 0;
        while at < 256 {
            classes[at] = match at as u8 {
                b'/' | b'.' => NOT_AFTER_SLASH,
                byte if is_pchar(byte) && byte != b';' => ANYWHERE,
                _ => 0,
            };
            at += 1;
        }
        classes
    };
    let mut before = 0;
    path.bytes().all(|byte| {
        let after_slash = std::mem::replace(&mut before, byte) == b'/';
        let class = CLASSES[usize::from(byte)];
        class == ANYWHERE || class == NOT_AFTER_SLASH && !after_slash
    })
}

/// Whether a byte may stand in a segment as it is: `pchar` (RFC 3986 §3.3).
pub(crate) const fn is_pchar(byte: u8) -> bool {
    is_unreserved(byte) || matches!(byte, b':' | b'@' | b'!' | b'$' | b'&'..=b',' | b';' | b'=')
}

/// Whether a byte means the same to everybody, encoded or not (RFC 3986 §2.3).
const fn is_unreserved(byte: u8) -> bool {
    matches!(byte, b'-' | b'.' | b'_' | b'~') || byte.is_ascii_alphanumeric()
}

/// A path with normalized percent-encoding.
struct NormalizedEncoding<'a> {
    path: Cow<'a, str>,
    /// Whether a character is encoded that may stand in a segment as it is.
    has_reserved: bool,
    /// Whether there is a `%25`.
    has_percent: bool,
}

/// How a byte of a path is forwarded.
enum OutputByte {
    /// Unchanged.
    Same,
    /// Decoded.
    Plain(u8),
    /// Encoded, with digits in upper case.
    Encoded(u8),
}

/// Validates every byte, decodes what is unreserved, and encodes what has to be.
fn normalize_encoding(
    path: &str,
    tolerated: PathOptions,
) -> Result<NormalizedEncoding<'_>, PathError> {
    let bytes = path.as_bytes();
    let mut changed: Option<String> = None;
    let (mut has_reserved, mut has_percent, mut at) = (false, false, 0);
    while let Some(&byte) = bytes.get(at) {
        let (length, sent) = match byte {
            b'%' => {
                let digits = &bytes[at + 1..];
                let byte = decode_escape(digits, tolerated)?;
                has_reserved |= is_pchar(byte) && !is_unreserved(byte);
                has_percent |= byte == b'%';
                let has_lower = digits.iter().take(2).any(u8::is_ascii_lowercase);
                match byte {
                    _ if is_unreserved(byte) => (3, OutputByte::Plain(byte)),
                    _ if has_lower => (3, OutputByte::Encoded(byte)),
                    _ => (3, OutputByte::Same),
                }
            }
            b'\\' => return Err(PathError::Backslash),
            b'#' => return Err(PathError::Fragment),
            b';' if !tolerated.semicolon => return Err(PathError::Semicolon),
            0..=b' ' | 0x7f => return Err(PathError::Control),
            0x80.. => return Err(PathError::Unencoded),
            _ if byte == b'/' || is_pchar(byte) => (1, OutputByte::Same),
            _ => (1, OutputByte::Encoded(byte)),
        };
        let prefix = || String::from(&path[..at]);
        match (sent, &mut changed) {
            (OutputByte::Same, None) => {}
            (OutputByte::Same, Some(changed)) => changed.push_str(&path[at..at + length]),
            (OutputByte::Plain(byte), changed) => {
                changed.get_or_insert_with(prefix).push(char::from(byte));
            }
            (OutputByte::Encoded(byte), changed) => {
                push_encoded(changed.get_or_insert_with(prefix), byte);
            }
        }
        at += length;
    }
    let path = changed.map_or(Cow::Borrowed(path), Cow::Owned);
    Ok(NormalizedEncoding { path, has_reserved, has_percent })
}

/// Decodes the two digits after a `%`, if a path may contain the byte.
fn decode_escape(digits: &[u8], tolerated: PathOptions) -> Result<u8, PathError> {
    let byte = hex_pair(digits).ok_or(PathError::Encoding)?;
    match byte {
        b'/' | b'\\' if !tolerated.encoded_slash => Err(PathError::EncodedSlash),
        // Once decoded, it is indistinguishable from a parameter separator.
        b';' if !tolerated.semicolon => Err(PathError::Semicolon),
        // C ends a text there.
        0 => Err(PathError::Control),
        1..b' ' | 0x7f if !tolerated.control_characters => Err(PathError::Control),
        _ => Ok(byte),
    }
}

/// The byte that two hexadecimal digits mean.
pub(crate) fn hex_pair(digits: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*digits.get(at)?).to_digit(16);
    u8::try_from(digit(0)? << 4 | digit(1)?).ok()
}

pub(crate) fn push_encoded(text: &mut String, byte: u8) {
    let digit = |value: u8| char::from(b"0123456789ABCDEF"[usize::from(value & 0xf)]);
    text.extend(['%', digit(byte >> 4), digit(byte)]);
}

/// Whether decoding twice gives a different path than decoding once.
fn is_encoded_twice(path: &str) -> bool {
    path.split("%25").skip(1).any(|rest| hex_pair(rest.as_bytes()).is_some())
}

/// [`NormalizedPath::matched`] of a forwarded path.
fn to_match_text(path: &str) -> String {
    let mut parts = path.split('%');
    let mut matched = String::with_capacity(path.len());
    matched.push_str(parts.next().unwrap_or_default());
    for part in parts {
        match hex_pair(part.as_bytes()).filter(|byte| is_pchar(*byte)) {
            Some(byte) => {
                matched.push(char::from(byte));
                matched.push_str(&part[2..]);
            }
            None => matched.extend(["%", part]),
        }
    }
    matched
}

/// Resolves `.` and `..` (RFC 3986 §5.2.4), and drops empty segments, unless they are tolerated.
fn remove_dot_segments(path: &str, tolerated: PathOptions) -> Result<String, PathError> {
    let mut output: Vec<&str> = Vec::new();
    let mut segments = path.split('/').skip(1).peekable();
    let mut is_dir = false;
    while let Some(segment) = segments.next() {
        // The last one is empty where a path ends with a slash.
        let is_empty =
            segment.is_empty() && (!tolerated.empty_segments || segments.peek().is_none());
        is_dir = is_empty || matches!(segment, "." | "..") && !tolerated.dot_segments;
        match segment {
            _ if is_empty => {}
            _ if tolerated.dot_segments => output.push(segment),
            "." => {}
            ".." => {
                if output.pop().is_some_and(str::is_empty) {
                    return Err(PathError::EmptySegment);
                }
            }
            _ => output.push(segment),
        }
    }
    let mut path = String::with_capacity(path.len());
    for segment in &output {
        path.push('/');
        path.push_str(segment);
    }
    if is_dir || output.is_empty() {
        path.push('/');
    }
    Ok(path)
}

#[cfg(test)]
mod path_tests;
