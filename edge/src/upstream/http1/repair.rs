//! Rewrites the irregular syntax that a proxy must or may accept in a response.
//!
//! The result goes through the strict parser, so only clean fields are forwarded. Control
//! characters, and whitespace before the first field (RFC 9112 §2.2), stay and are refused there.

use bytes::Bytes;

const CRLF: &[u8] = b"\r\n";

/// Repairs a complete head.
#[cold]
pub(super) fn head(bytes: &[u8]) -> Bytes {
    let (mut out, mut lines) = (Vec::with_capacity(bytes.len()), lines(bytes));
    // RFC 9112 §4: any whitespace may separate the parts of the status line.
    let (version, rest) = split_word(lines.next().unwrap_or_default());
    let (code, reason) = split_word(rest);
    let version = match version.strip_prefix(b"HTTP/1.") {
        // RFC 9110 §2.5: a higher minor version is processed as the highest known one.
        Some([b'2'..=b'9']) => &b"HTTP/1.1"[..],
        _ => version,
    };
    out.extend([version, b" ", code, b" ", reason, CRLF].concat());
    push_fields(out, lines)
}

/// Repairs complete trailers.
pub(super) fn trailers(bytes: &[u8]) -> Bytes {
    push_fields(Vec::with_capacity(bytes.len()), lines(bytes))
}

fn push_fields<'a>(mut out: Vec<u8>, lines: impl Iterator<Item = &'a [u8]>) -> Bytes {
    for (index, line) in lines.enumerate() {
        if index > 0 && line.first().is_some_and(is_blank) {
            // RFC 9112 §5.2: a space replaces a line fold.
            out.truncate(trim_end(&out[..out.len() - CRLF.len()]).len());
            out.push(b' ');
            out.extend_from_slice(trim_start(line));
        } else {
            // RFC 9112 §5.1: whitespace before the colon is removed.
            let colon = line.iter().position(|byte| *byte == b':').unwrap_or(0);
            out.extend_from_slice(trim_end(&line[..colon]));
            out.extend_from_slice(&line[colon..]);
        }
        out.extend_from_slice(CRLF);
    }
    out.extend_from_slice(CRLF);
    out.into()
}

/// The lines before the empty one, without their ends.
fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lines = bytes.split(|byte| *byte == b'\n');
    lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line)).take_while(|line| !line.is_empty())
}

/// Splits at the first run of whitespace.
fn split_word(text: &[u8]) -> (&[u8], &[u8]) {
    let (word, rest) = text.split_at(text.iter().position(is_blank).unwrap_or(text.len()));
    (word, trim_start(rest))
}

fn trim_start(text: &[u8]) -> &[u8] {
    &text[text.iter().take_while(|byte| is_blank(byte)).count()..]
}

/// Removes trailing spaces and tabs; `trim_ascii_end` would also hide a bare CR.
pub(super) fn trim_end(mut text: &[u8]) -> &[u8] {
    while let [rest @ .., b' ' | b'\t'] = text {
        text = rest;
    }
    text
}

const fn is_blank(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t')
}
