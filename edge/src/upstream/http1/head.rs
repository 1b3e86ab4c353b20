//! HOT PATH: parses the head of an HTTP/1 response, and how its body is delimited (RFC 9112 §6.3).

use std::mem::MaybeUninit;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Version};
use hyper::ext::ReasonPhrase;

/// Headers of a response, at most; likewise its trailers.
const HEADERS_MAX: usize = 100;

/// Maximum `Content-Length`, as of requests.
const LENGTH_MAX: u64 = i64::MAX as u64;

/// Why an upstream's bytes are no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// The connection ended within it, or before it.
    #[error("connection closed before message completed")]
    Incomplete,
    /// It breaks HTTP's syntax at this part.
    #[error("invalid HTTP response: {0}")]
    Invalid(&'static str),
    /// Its head, its trailers or the extensions of its chunks are beyond their bound.
    #[error("the response has too large {0}")]
    TooLarge(&'static str),
    /// It can be delimited in two ways.
    #[error("its answer has both Content-Length and Transfer-Encoding")]
    FramedTwice,
}

impl From<httparse::Error> for ResponseError {
    fn from(error: httparse::Error) -> Self {
        match error {
            httparse::Error::TooManyHeaders => Self::TooLarge("headers"),
            httparse::Error::Version => Self::Invalid("version"),
            httparse::Error::Status => Self::Invalid("status"),
            _ => Self::Invalid("header"),
        }
    }
}

/// How a body is delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    Length(u64),
    Chunked,
    /// By the end of the connection.
    Close,
}

/// A parsed head.
pub(super) struct Head {
    pub(super) response: Response<()>,
    pub(super) framing: Framing,
    /// Whether the server keeps the connection open.
    pub(super) keep_alive: bool,
}

/// Fails if these bytes cannot begin a head.
pub(super) fn check_partial(bytes: &[u8]) -> Result<(), ResponseError> {
    let mut fields = [httparse::EMPTY_HEADER; HEADERS_MAX];
    Ok(httparse::Response::new(&mut fields).parse(bytes).map(drop)?)
}

/// Parses a complete head, whose header values then share its memory. The response to a `HEAD`
/// request has no body, whatever it declares.
pub(super) fn parse(bytes: &Bytes, is_head_request: bool) -> Result<Head, ResponseError> {
    let mut fields = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let (mut parsed, parser) =
        (httparse::Response::new(&mut []), httparse::ParserConfig::default());
    let end = parser.parse_response_with_uninit_headers(&mut parsed, bytes, &mut fields)?;
    let code = parsed.code.filter(|_| end == httparse::Status::Complete(bytes.len()));
    let status = code.and_then(|code| StatusCode::from_u16(code).ok());
    let status = status.ok_or(ResponseError::Invalid("status"))?;
    let mut response = Response::new(());
    *response.status_mut() = status;
    let version = if parsed.version == Some(1) { Version::HTTP_11 } else { Version::HTTP_10 };
    *response.version_mut() = version;
    *response.headers_mut() = header_map(bytes, parsed.headers)?;
    if let Some(reason) = parsed.reason.filter(|reason| Some(*reason) != status.canonical_reason())
        && let Ok(reason) = ReasonPhrase::try_from(reason.as_bytes())
    {
        response.extensions_mut().insert(reason);
    }
    let declared = Declared::read(response.headers());
    let has_body = !is_head_request && !matches!(status.as_u16(), 100..=199 | 204 | 304);
    let framing = match (declared.is_chunked, declared.length) {
        (Some(_), Some(_)) if !is_interim(status) => return Err(ResponseError::FramedTwice),
        _ if !has_body => Framing::Length(0),
        (Some(_), _) if version == Version::HTTP_10 || declared.has_invalid_coding => {
            return Err(ResponseError::Invalid("transfer-encoding"));
        }
        (Some(true), _) => Framing::Chunked,
        (Some(false), _) | (None, None) => Framing::Close,
        (None, Some(length)) => {
            Framing::Length(length.ok_or(ResponseError::Invalid("content-length"))?)
        }
    };
    let keep_alive = !declared.close && (version == Version::HTTP_11 || declared.keep_alive);
    Ok(Head { response, framing, keep_alive })
}

/// Whether another response follows this one.
pub(super) fn is_interim(status: StatusCode) -> bool {
    status.is_informational() && status != StatusCode::SWITCHING_PROTOCOLS
}

/// Parses complete trailers, with the empty line after them.
pub(super) fn parse_trailers(bytes: &Bytes) -> Result<HeaderMap, ResponseError> {
    let mut fields = [httparse::EMPTY_HEADER; HEADERS_MAX];
    match httparse::parse_headers(bytes, &mut fields)? {
        httparse::Status::Complete((end, fields)) if end == bytes.len() => {
            header_map(bytes, fields)
        }
        _ => Err(ResponseError::Invalid("trailers")),
    }
}

fn header_map(bytes: &Bytes, fields: &[httparse::Header<'_>]) -> Result<HeaderMap, ResponseError> {
    // One more for the request ID.
    let mut headers = HeaderMap::with_capacity(fields.len() + 1);
    for field in fields {
        let name = HeaderName::from_bytes(field.name.as_bytes()).ok();
        let value = HeaderValue::from_maybe_shared(bytes.slice_ref(field.value)).ok();
        let (name, value) = name.zip(value).ok_or(ResponseError::Invalid("header"))?;
        headers.try_append(name, value).map_err(|_| ResponseError::TooLarge("headers"))?;
    }
    Ok(headers)
}

/// What the headers declare about the body and the connection.
#[derive(Default)]
struct Declared {
    /// `Some(None)` if `Content-Length` is invalid, or its values differ.
    length: Option<Option<u64>>,
    /// Whether the last transfer coding is `chunked`, if there is one.
    is_chunked: Option<bool>,
    /// Whether a transfer coding is not ASCII. Parsers differ about where such a body ends.
    has_invalid_coding: bool,
    close: bool,
    keep_alive: bool,
}

impl Declared {
    fn read(headers: &HeaderMap) -> Self {
        let mut declared = Self::default();
        for (name, value) in headers {
            let mut items = value.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
            if name == CONTENT_LENGTH {
                for length in items.map(parse_length) {
                    let agrees = declared.length.is_none_or(|earlier| earlier == length);
                    declared.length = Some(length.filter(|_| agrees));
                }
            } else if name == TRANSFER_ENCODING {
                declared.has_invalid_coding |= !value.as_bytes().is_ascii();
                declared.is_chunked =
                    items.next_back().map(|last| last.eq_ignore_ascii_case(b"chunked"));
            } else if name == CONNECTION {
                for option in items {
                    declared.close |= option.eq_ignore_ascii_case(b"close");
                    declared.keep_alive |= option.eq_ignore_ascii_case(b"keep-alive");
                }
            }
        }
        declared
    }
}

fn parse_length(digits: &[u8]) -> Option<u64> {
    parse_number(digits, 10).filter(|length| *length <= LENGTH_MAX)
}

/// A number of at least one digit, without a sign.
pub(super) fn parse_number(digits: &[u8], radix: u32) -> Option<u64> {
    let step = |number: u64, digit: &u8| {
        number.checked_mul(radix.into())?.checked_add(char::from(*digit).to_digit(radix)?.into())
    };
    digits.iter().try_fold(0, step).filter(|_| !digits.is_empty())
}
