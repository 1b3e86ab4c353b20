//! One `ProcessingRequest`, reduced to the fields that Tollgate reads.

use prost::Message as _;

use super::wire::processing_request::Request;
use super::wire::{HttpBody, HttpHeaders, ProcessingRequest};
use super::{BodySendMode, Direction};
use crate::authorization::{HeaderMap, ValueKind};
use crate::protobuf::for_each_field;

/// Bytes of a message besides its body. Decoded, they can take 36 times as much memory. Envoy allows
/// 60 KiB of headers by default.
pub const HEAD_BYTES_MAX: usize = 256 << 10;

/// The fields `request_body` and `response_body`.
const BODY_FIELDS: [u32; 2] = [4, 5];

/// The namespace of the metadata of Envoy's ext_authz filter.
const EXT_AUTHZ: &str = "envoy.filters.http.ext_authz";

/// A part of an HTTP request or of its response.
#[derive(Debug)]
pub enum Message {
    /// The headers.
    Headers(Direction, Head),
    /// A piece of the body.
    Body(Direction, Chunk),
    /// The trailers.
    Trailers(Direction, Head),
}

/// Headers or trailers, and what Envoy has sent with them.
#[derive(Debug, Default)]
pub struct Head {
    /// Each line, also those of pseudo-headers.
    pub lines: Vec<(String, Vec<u8>)>,
    /// The attributes that are strings.
    pub attributes: Vec<(String, String)>,
    /// The `decision_id` in the metadata of Envoy's ext_authz filter, if Envoy forwards that.
    pub ext_authz_decision: Option<String>,
    /// Whether nothing follows in this direction.
    pub is_end: bool,
    /// Present in a stream's first message, unless Envoy only lets the processor observe.
    pub modes: Option<Modes>,
}

/// How Envoy sends the bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Modes {
    /// The request's.
    pub request: BodySendMode,
    /// The response's.
    pub response: BodySendMode,
}

/// A piece of a body.
#[derive(Debug)]
pub struct Chunk {
    /// The bytes.
    pub data: Vec<u8>,
    /// Whether neither bytes nor trailers follow.
    pub is_end: bool,
}

impl Message {
    /// Decodes a message. `None` if it is malformed or empty, or exceeds [`HEAD_BYTES_MAX`].
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        if encoded.len() > HEAD_BYTES_MAX && encoded.len() - body_bytes(encoded)? > HEAD_BYTES_MAX {
            return None;
        }
        let mut message = ProcessingRequest::decode(encoded).ok()?;
        Some(match message.request.take()? {
            Request::RequestHeaders(it) => Self::Headers(Direction::Request, head(it, message)?),
            Request::ResponseHeaders(it) => Self::Headers(Direction::Response, head(it, message)?),
            Request::RequestBody(it) => Self::Body(Direction::Request, it.into()),
            Request::ResponseBody(it) => Self::Body(Direction::Response, it.into()),
            Request::RequestTrailers(it) => Self::Trailers(Direction::Request, it.trailers.into()),
            Request::ResponseTrailers(it) => {
                Self::Trailers(Direction::Response, it.trailers.into())
            }
            _ => return None,
        })
    }
}

impl Head {
    /// The first line with this name, unless it is not UTF-8.
    pub fn text(&self, name: &str) -> Option<&str> {
        let (_, value) = self.lines.iter().find(|(key, _)| key == name)?;
        str::from_utf8(value).ok()
    }

    /// The attribute with this name.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| &**value)
    }
}

impl From<Option<HeaderMap>> for Head {
    fn from(map: Option<HeaderMap>) -> Self {
        let lines = map.unwrap_or_default().headers.into_iter().map(|line| {
            (line.key, if line.raw_value.is_empty() { line.value.into() } else { line.raw_value })
        });
        Self { lines: lines.collect(), ..Self::default() }
    }
}

impl From<HttpBody> for Chunk {
    fn from(body: HttpBody) -> Self {
        Self { data: body.body, is_end: body.end_of_stream }
    }
}

/// `None` for a mode that a later Envoy has added.
fn head(headers: HttpHeaders, message: ProcessingRequest) -> Option<Head> {
    let fields = message.attributes.into_values().flat_map(|filter| filter.fields);
    let attributes = fields.filter_map(|(name, value)| Some((name, into_text(value.kind?)?)));
    let ext_authz_decision = message.metadata_context.and_then(|mut all| {
        into_text(all.filter_metadata.remove(EXT_AUTHZ)?.fields.remove("decision_id")?.kind?)
    });
    let modes = match message.protocol_config.filter(|_| !message.observability_mode) {
        Some(config) => Some(Modes {
            request: config.request_body_mode.try_into().ok()?,
            response: config.response_body_mode.try_into().ok()?,
        }),
        None => None,
    };
    let is_end = headers.end_of_stream;
    let attributes = attributes.collect();
    Some(Head { attributes, ext_authz_decision, is_end, modes, ..headers.headers.into() })
}

fn into_text(value: ValueKind) -> Option<String> {
    if let ValueKind::StringValue(text) = value { Some(text) } else { None }
}

fn body_bytes(encoded: &[u8]) -> Option<usize> {
    let mut bytes = 0;
    for_each_field(encoded, |number, field| {
        if BODY_FIELDS.contains(&number) {
            bytes += field.bytes()?.len();
        }
        Some(())
    })?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authorization::HeaderValue;
    use crate::message;

    fn encode(request: Request) -> Vec<u8> {
        message!(ProcessingRequest { request: Some(request) }).encode_to_vec()
    }

    #[test]
    fn only_a_body_may_be_large() {
        let body = message!(HttpBody { body: vec![1; 2 * HEAD_BYTES_MAX] });
        for request in [Request::RequestBody(body.clone()), Request::ResponseBody(body)] {
            let decoded = Message::decode(&encode(request));
            assert!(
                matches!(decoded, Some(Message::Body(_, it)) if it.data.len() > HEAD_BYTES_MAX)
            );
        }
        let headers =
            Some(message!(HeaderMap { headers: vec![HeaderValue::default(); HEAD_BYTES_MAX] }));
        let head = message!(HttpHeaders { headers });
        assert!(Message::decode(&encode(Request::RequestHeaders(head))).is_none());
    }
}
