//! gRPC's framing of one message: headers and five bytes before it, and trailers after it.
//!
//! Source: the gRPC specification over HTTP/2, `Length-Prefixed-Message`.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response};

/// The header or trailer that has a call's outcome.
pub(super) const STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// The flag for compression, and the message's length.
pub(super) const PREFIX_BYTES: usize = 5;

/// The message of a frame that holds exactly one, uncompressed.
pub(super) fn single_message(frame: &[u8]) -> Option<&[u8]> {
    let ([0, length @ ..], message) = frame.split_first_chunk::<PREFIX_BYTES>()? else {
        return None;
    };
    (u32::try_from(message.len()) == Ok(u32::from_be_bytes(*length))).then_some(message)
}

/// A header's first value. A call has few headers, so a scan costs less than hashing the name.
#[inline]
pub(super) fn find_header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a HeaderValue> {
    headers.iter().find_map(|(key, value)| (key.as_str() == name).then_some(value))
}

/// A frame whose message is being written.
#[derive(Debug)]
pub(super) struct FrameBuffer(Vec<u8>);

impl FrameBuffer {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        let mut buffer = Vec::with_capacity(bytes);
        buffer.extend_from_slice(&[0; PREFIX_BYTES]);
        Self(buffer)
    }

    /// The buffer to append the message to.
    pub(super) const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    pub(super) fn finish(mut self) -> Bytes {
        let length = u32::try_from(self.0.len() - PREFIX_BYTES).unwrap_or(u32::MAX);
        self.0[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        self.0.into()
    }
}

/// The frame of an owned message.
pub(super) fn encode(message: &impl prost::Message) -> Bytes {
    let mut frame = FrameBuffer::with_capacity(PREFIX_BYTES + message.encoded_len());
    message.encode_raw(frame.buffer());
    frame.finish()
}

/// The head of a response with a message. It reuses the memory of `headers`.
pub(super) fn response_head(mut headers: HeaderMap) -> Response<()> {
    headers.clear();
    headers.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
    let mut head = Response::new(());
    *head.headers_mut() = headers;
    head
}

/// The trailers of a call that has succeeded.
pub(super) fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(STATUS, const { HeaderValue::from_static("0") });
    trailers
}
