//! Salvages parts of a refused head for logs and the response.

use http::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use http::{Method, Version};
use memchr::memchr;
use memchr::memmem::rfind;

use super::head::{HEADERS_MAX, is_token};

/// Bytes of each text that is kept.
const TEXT_BYTES_MAX: usize = 1024;

/// Bytes of a method that is kept: longer than any that is known.
const METHOD_BYTES_MAX: usize = 32;

/// Headers that identify the client and the response format it expects.
static RETAINED: [HeaderName; 4] =
    [HOST, USER_AGENT, CONTENT_TYPE, HeaderName::from_static("x-request-id")];

/// The parsable parts of a refused head. Strings are raw but truncated; the logger must
/// escape them.
#[derive(Clone, Debug, Default)]
pub struct RefusedHead {
    /// The method; empty if there was none.
    pub method: Box<str>,
    /// The path; empty if there was none. The query may have credentials, and is left out.
    pub path: Box<str>,
    pub(crate) version: Version,
    pub(crate) headers: HeaderMap,
}

impl RefusedHead {
    /// Reads what there is of a head, and what may follow it.
    pub(super) fn parse(bytes: &[u8]) -> Self {
        let start = bytes.iter().position(|byte| !b"\r\n".contains(byte)).unwrap_or(bytes.len());
        let mut lines = bytes[start..].split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let first = lines.next().unwrap_or_default();
        let (method, rest) = first.split_at(memchr(b' ', first).unwrap_or(first.len()));
        let (target, version) = rest.split_at(rfind(rest, b" HTTP/").unwrap_or(rest.len()));
        let is_method = method.len() <= METHOD_BYTES_MAX && is_token(method);
        let mut headers = HeaderMap::new();
        for line in lines.take(HEADERS_MAX).take_while(|line| !line.is_empty()) {
            let (name, value) = line.split_at(memchr(b':', line).unwrap_or(line.len()));
            let value = value.get(1..).unwrap_or_default().trim_ascii();
            let retained = RETAINED
                .iter()
                .find(|retained| name.eq_ignore_ascii_case(retained.as_str().as_bytes()));
            if let (Some(name), Ok(value)) = (retained, HeaderValue::from_bytes(value))
                && value.len() <= TEXT_BYTES_MAX
            {
                headers.insert(name, value);
            }
        }
        Self {
            method: text(if is_method { method } else { b"" }),
            path: path(target.trim_ascii()),
            version: if version == b" HTTP/1.0" { Version::HTTP_10 } else { Version::HTTP_11 },
            headers,
        }
    }

    /// Whether its client reads no body.
    pub(super) fn is_head(&self) -> bool {
        *self.method == *Method::HEAD.as_str()
    }
}

/// Accepts only a path: anything else may be part of a body.
fn path(target: &[u8]) -> Box<str> {
    let is_path = target.starts_with(b"/") || target.starts_with(b"http") || target == b"*";
    let end = target.iter().position(|byte| b"?#".contains(byte)).unwrap_or(target.len());
    text(if is_path { &target[..end] } else { b"" })
}

fn text(bytes: &[u8]) -> Box<str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readable_head_parts_are_retained() {
        for (bytes, method, path) in [
            (&b"GET /a b?token=secret HTTP/1.1\r\nhost: a\r\n\r\n"[..], "GET", "/a b"),
            (b"\r\n\r\nPOST /\x1b[0m HTTP/1.0\r\n", "POST", "/\u{1b}[0m"),
            (b"GET /never-ends", "GET", "/never-ends"),
            (b"GET http://a/b#c HTTP/1.1", "GET", "http://a/b"),
            (b"GE:T /a HTTP/1.1", "", "/a"),
            (b"user=ann&password=secret", "", ""),
            (b"pass word=secret", "pass", ""),
            (b"\x16\x03\x01\x02\0", "", ""),
            (b"", "", ""),
        ] {
            let head = RefusedHead::parse(bytes);
            assert_eq!((&*head.method, &*head.path), (method, path), "{bytes:?}");
        }
        let long = [b"GET /".to_vec(), b"\xff".repeat(100_000)].concat();
        assert!(RefusedHead::parse(&long).path.chars().count() <= TEXT_BYTES_MAX);
        let named =
            b"GET / HTTP/1.1\r\nHost:a\r\nX-Request-Id: 7\r\nCookie: secret\r\n\r\nHost: b\r\n";
        let headers = RefusedHead::parse(named).headers;
        assert!(headers[HOST] == "a" && headers["x-request-id"] == "7" && headers.len() == 2);
    }
}
