//! Parses a call's response from its bytes and trailers.
//!
//! Only what every client would act on is checked here: status and framing. What the message says
//! is read by `method`, and whether that is what was expected is the bench's business.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use thiserror::Error;

use super::bodies::PREFIX_BYTES;

/// Why a call has no valid response.
#[derive(Debug, Error)]
pub(crate) enum CallError {
    #[error("HTTP/2: {0}")]
    Http2(#[from] h2::Error),
    #[error("HTTP status {0}")]
    Http(StatusCode),
    #[error("the answer has no grpc-status")]
    NoStatus,
    #[error("grpc-status {status}: {message}")]
    Refused { status: String, message: String },
    #[error("an answer of more than {RESPONSE_BYTES_MAX} bytes")]
    TooLong,
    #[error("the answer's {bytes} bytes are not one uncompressed gRPC message")]
    Framing { bytes: usize },
    #[error("the answer does not decode: {0}")]
    Decode(#[from] prost::DecodeError),
}

/// Above this the driver stops reading: an answer is some hundred bytes.
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Checks the status that came with the headers or the trailers.
pub(crate) fn check_status(trailers: &HeaderMap) -> Result<(), CallError> {
    let status = trailers.get("grpc-status").ok_or(CallError::NoStatus)?;
    if status == "0" {
        return Ok(());
    }
    let message = trailers.get("grpc-message").map(|value| value.as_bytes()).unwrap_or_default();
    Err(CallError::Refused {
        status: String::from_utf8_lossy(status.as_bytes()).into_owned(),
        message: String::from_utf8_lossy(message).into_owned(),
    })
}

/// The one message of an answer.
pub(crate) fn message(framed: &Bytes) -> Result<&[u8], CallError> {
    let malformed = CallError::Framing { bytes: framed.len() };
    let Some((&[compressed, l0, l1, l2, l3], message)) = framed.split_first_chunk::<PREFIX_BYTES>()
    else {
        return Err(malformed);
    };
    if compressed != 0 || u32::from_be_bytes([l0, l1, l2, l3]) as usize != message.len() {
        return Err(malformed);
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_one_message() {
        let framed = Bytes::from_static(b"\x00\x00\x00\x00\x02\x08\x02");
        assert_eq!(message(&framed).unwrap(), b"\x08\x02");
    }

    #[test]
    fn malformed_framing_is_rejected() {
        for bytes in
            [&b""[..], b"\x00\x00\x00\x00", b"\x01\x00\x00\x00\x00", b"\x00\x00\x00\x00\x00!"]
        {
            let framed = Bytes::from_static(bytes);
            let found = message(&framed);
            assert!(matches!(found, Err(CallError::Framing { .. })), "{bytes:?}: {found:?}");
        }
    }

    #[test]
    fn nonzero_status_is_an_error() {
        let mut trailers = HeaderMap::new();
        assert!(matches!(check_status(&trailers), Err(CallError::NoStatus)));
        trailers.insert("grpc-status", "12".parse().unwrap());
        assert!(matches!(check_status(&trailers), Err(CallError::Refused { .. })));
        trailers.insert("grpc-status", "0".parse().unwrap());
        assert!(check_status(&trailers).is_ok());
    }
}
