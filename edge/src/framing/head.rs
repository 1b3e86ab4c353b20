//! Checks that an HTTP/1 request head has an unambiguous target and body length (request smuggling
//! defence).
//!
//! Proxies and servers repair what is ambiguous, each in a way of its own; what one takes for a
//! body is another's next request. So nothing is repaired here (RFC 9112 §2.2, §5, §6; what happens
//! otherwise: CVE-2026-2833, CVE-2026-2835).

use http::Uri;
use memchr::memchr;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::route::normalize_host;

use crate::codes;

/// Bytes of a request's target, at most: hyper reads no longer one.
const TARGET_BYTES_MAX: usize = u16::MAX as usize - 1;

/// Bytes of a header's name, at most.
const NAME_BYTES_MAX: usize = 8 * 1024;

/// Headers of a request, at most.
pub(crate) const HEADERS_MAX: usize = 100;

/// Maximum `Content-Length`; hyper counts no further.
const LENGTH_MAX: u64 = i64::MAX as u64;

/// How the body after a head is delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// A body of this length, which may be zero.
    Length(u64),
    /// Chunks.
    Chunked,
}

/// Why a head cannot pass unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeadError {
    Refused(ErrorCode),
    /// The request target has bytes that its client should have encoded; [`encode_target`] does.
    Unencoded,
}

impl From<ErrorCode> for HeadError {
    fn from(refusal: ErrorCode) -> Self {
        Self::Refused(refusal)
    }
}

/// The framing-related headers parsed so far.
#[derive(Default)]
struct FramingHeaders {
    hosts: usize,
    has_empty_host: bool,
    length: Option<u64>,
    codings: usize,
    is_chunked: bool,
}

/// Finds the end of a head, skipping the first `searched` bytes. Any two consecutive line ends
/// count; invalid ones are refused later.
pub(crate) fn find_end(bytes: &[u8], searched: usize) -> Option<usize> {
    let mut at = searched;
    while let Some(found) = memchr(b'\n', bytes.get(at..)?) {
        at += found + 1;
        match bytes.get(at..)? {
            [b'\n', ..] => return Some(at + 1),
            [b'\r', b'\n', ..] => return Some(at + 2),
            _ => {}
        }
    }
    None
}

/// Why a head that has not ended within its bound is refused.
pub(crate) fn too_long(partial: &[u8]) -> ErrorCode {
    if partial.contains(&b'\n') { codes::HEADERS_TOO_LARGE } else { codes::TARGET_TOO_LONG }
}

/// Validates a complete head and returns the body framing.
///
/// # Errors
/// [`HeadError`] if it can be read in more than one way, goes beyond a bound, or has to be encoded
/// first.
pub(crate) fn validate(head: &[u8]) -> Result<Framing, HeadError> {
    let lines = head.strip_suffix(b"\r\n\r\n").ok_or(codes::LINE_END)?;
    let mut rest = lines;
    let first = next_line(&mut rest).unwrap_or_default();
    let is_http11 = validate_request_line(first)?;
    let (mut fields, mut count) = (FramingHeaders::default(), 0);
    while let Some(line) = next_line(&mut rest) {
        count += 1;
        if count > HEADERS_MAX {
            return Err(codes::HEADERS_TOO_LARGE.into());
        }
        validate_header(line, &mut fields)?;
    }
    // HTTP/1.0 did not know it (RFC 9112 §3.2).
    let has_host = fields.hosts == 1 && !fields.has_empty_host;
    if !has_host && (is_http11 || fields.hosts > 1) {
        return Err(codes::HOST.into());
    }
    match (fields.length, fields.codings) {
        (length, 0) => Ok(Framing::Length(length.unwrap_or(0))),
        (Some(_), _) => Err(codes::TWO_LENGTHS.into()),
        (None, _) if !is_http11 => Err(codes::TRANSFER_ENCODING.into()),
        (None, 1) if fields.is_chunked => Ok(Framing::Chunked),
        (None, _) => Err(codes::UNSUPPORTED_CODING.into()),
    }
}

/// The head with its target percent-encoded where needed.
pub(crate) fn encode_target(head: &[u8]) -> Vec<u8> {
    let mut parts = head.splitn(3, |byte| *byte == b' ');
    let [method, target, rest] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let mut encoded = Vec::with_capacity(head.len() + 64);
    encoded.extend_from_slice(method);
    encoded.push(b' ');
    let path_end = path_end(target);
    for (at, byte) in target.iter().enumerate() {
        if is_unencoded(*byte, at < path_end) {
            encoded.extend_from_slice(format!("%{byte:02X}").as_bytes());
        } else {
            encoded.push(*byte);
        }
    }
    encoded.push(b' ');
    encoded.extend_from_slice(rest);
    encoded
}

/// Takes the next line up to `\n`; a missing `\r` fails the line's validation.
fn next_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    if rest.is_empty() {
        return None;
    }
    let end = memchr(b'\n', rest);
    let (line, tail) = match end {
        Some(end) => (&rest[..end], &rest[end + 1..]),
        None => (*rest, &rest[rest.len()..]),
    };
    *rest = tail;
    // The last one has lost its end with the head's; of the others, the `\r` has to be there.
    Some(match end {
        Some(_) => line.strip_suffix(b"\r").unwrap_or(b"\n"),
        None => line,
    })
}

/// Validates the request line; returns whether it is HTTP/1.1.
fn validate_request_line(line: &[u8]) -> Result<bool, HeadError> {
    let malformed = codes::REQUEST_LINE;
    let mut parts = line.split(|byte| *byte == b' ');
    let (method, target, version) = (parts.next(), parts.next(), parts.next());
    let (Some(method), Some(target), Some(version), None) = (method, target, version, parts.next())
    else {
        return Err(malformed.into());
    };
    if !is_token(method) {
        return Err(malformed.into());
    }
    let is_path = target.first() == Some(&b'/') && target.len() <= TARGET_BYTES_MAX;
    if !is_path || !target.iter().all(|byte| COMMON_TARGET_BYTES[usize::from(*byte)]) {
        validate_unusual_target(method, target)?;
    }
    match version {
        b"HTTP/1.1" => Ok(true),
        b"HTTP/1.0" => Ok(false),
        _ if version.starts_with(b"HTTP/") => Err(codes::VERSION.into()),
        _ => Err(malformed.into()),
    }
}

/// Validates a target that is not a path or has uncommon bytes, by the same rules as hyper.
#[cold]
fn validate_unusual_target(method: &[u8], target: &[u8]) -> Result<(), HeadError> {
    let malformed = codes::REQUEST_LINE;
    let path_end = path_end(target);
    // Some take what stands behind a `#` for a part of the path, others leave it out. Beyond ASCII,
    // only a query has one reading: its bytes.
    let is_allowed = |(at, byte): (usize, &u8)| match byte {
        b'#' => false,
        0x80.. => at > path_end,
        _ => byte.is_ascii_graphic(),
    };
    if target.is_empty() || !target.iter().enumerate().all(is_allowed) {
        return Err(malformed.into());
    }
    if target.len() > TARGET_BYTES_MAX {
        return Err(codes::TARGET_TOO_LONG.into());
    }
    if target.iter().enumerate().any(|(at, byte)| is_unencoded(*byte, at < path_end)) {
        return Err(HeadError::Unencoded);
    }
    let uri = Uri::try_from(target).map_err(|_| malformed)?;
    let is_supported = match uri.scheme_str() {
        Some(scheme) => ["http", "https"].contains(&scheme),
        None => target.starts_with(b"/") || target == b"*" || method == b"CONNECT",
    };
    if is_supported { Ok(()) } else { Err(malformed.into()) }
}

/// The offset of a target's query, or else the target's length.
fn path_end(target: &[u8]) -> usize {
    memchr(b'?', target).unwrap_or(target.len())
}

/// Whether a target byte needs encoding; old browsers and scripts send these raw.
const fn is_unencoded(byte: u8, is_in_path: bool) -> bool {
    match byte {
        b'"' | b'<' | b'>' | 0x80.. => true,
        b'`' => is_in_path,
        _ => false,
    }
}

fn validate_header(line: &[u8], fields: &mut FramingHeaders) -> Result<(), ErrorCode> {
    let end = line.iter().position(|byte| !TOKEN[usize::from(*byte)]);
    let (name, value) = match end.map(|end| line.split_at(end)) {
        Some((name, [b':', value @ ..])) if !name.is_empty() => (name, value),
        _ => return Err(name_error(line)),
    };
    if !is_text(value) {
        return Err(codes::HEADER_VALUE);
    }
    let value = value.trim_ascii();
    match name.len() {
        4 if name.eq_ignore_ascii_case(b"host") => {
            fields.hosts += 1;
            fields.has_empty_host = value.is_empty();
            let is_host = str::from_utf8(value).is_ok_and(|value| normalize_host(value).is_some());
            let is_host = is_host || value.is_empty();
            is_host.then_some(()).ok_or(codes::HOST)
        }
        6 if name.eq_ignore_ascii_case(b"expect") => {
            value.eq_ignore_ascii_case(b"100-continue").then_some(()).ok_or(codes::EXPECTATION)
        }
        14 if name.eq_ignore_ascii_case(b"content-length") => {
            let length = parse_length(value).filter(|_| fields.length.is_none());
            fields.length = Some(length.ok_or(codes::CONTENT_LENGTH)?);
            Ok(())
        }
        17 if name.eq_ignore_ascii_case(b"transfer-encoding") => {
            fields.codings += 1;
            fields.is_chunked = value.eq_ignore_ascii_case(b"chunked");
            Ok(())
        }
        // A proxy in front may have framed the request by these, so the connection must end.
        14 if name.eq_ignore_ascii_case(b"content_length") => Err(codes::UNDERSCORE),
        17 if name.eq_ignore_ascii_case(b"transfer_encoding") => Err(codes::UNDERSCORE),
        NAME_BYTES_MAX.. => Err(codes::HEADERS_TOO_LARGE),
        _ => Ok(()),
    }
}

/// Whether a value has no control characters except tabs.
fn is_text(value: &[u8]) -> bool {
    // No short circuit, so that a block takes a few vector instructions.
    let is_allowed = |byte: &u8| (*byte == b'\t') | (*byte >= b' ') & (*byte != 0x7f);
    let is_clean = |block: &[u8; 16]| block.iter().fold(true, |all, byte| all & is_allowed(byte));
    match value.last_chunk() {
        // The last block overlaps the one before it.
        Some(last) => value.as_chunks().0.iter().all(is_clean) && is_clean(last),
        None => {
            let mut padded = [b' '; 16];
            padded[..value.len()].copy_from_slice(value);
            is_clean(&padded)
        }
    }
}

/// What is wrong with the name of a header.
fn name_error(line: &[u8]) -> ErrorCode {
    match line.split(|byte| *byte == b':').next() {
        Some(name) if name.len() == line.len() => codes::HEADER,
        // Some parsers treat a leading space as line folding.
        _ => codes::HEADER_NAME,
    }
}

/// A number in its one spelling: no sign, no list, no zero before it.
fn parse_length(value: &[u8]) -> Option<u64> {
    let is_canonical =
        value.iter().all(u8::is_ascii_digit) && !(value.len() > 1 && value[0] == b'0');
    let length = str::from_utf8(value).ok().filter(|_| is_canonical)?.parse().ok();
    length.filter(|length| *length <= LENGTH_MAX)
}

/// RFC 9110 §5.6.2.
const fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(
            byte,
            b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-' | b'.' | b'^' | b'_' | b'`' | b'|' | b'~'
        )
}

/// A lookup table, since every byte of every name is checked.
const TOKEN: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < 256 {
        table[byte] = is_token_byte(byte as u8);
        byte += 1;
    }
    table
};

/// Common target bytes, valid in both path and query.
const COMMON_TARGET_BYTES: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = b'!';
    while byte <= b'~' {
        table[byte as usize] = !matches!(byte, b'"' | b'#' | b'<' | b'>' | b'`');
        byte += 1;
    }
    table
};

pub(super) fn is_token(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(|byte| TOKEN[usize::from(*byte)])
}

#[cfg(test)]
mod tests {
    use super::is_text;

    #[test]
    fn control_byte_is_found_anywhere() {
        for length in 1..50 {
            for (at, byte) in (0..length).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut value = vec![b'a'; length];
                value[at] = byte;
                let expected = byte == b'\t' || !byte.is_ascii_control();
                assert_eq!(is_text(&value), expected, "{byte} at {at} of {length}");
            }
        }
    }
}
