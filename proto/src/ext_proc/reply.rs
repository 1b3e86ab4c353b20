//! Builds a `ProcessingResponse`.

use std::collections::HashMap;

use prost::Message as _;

use super::wire::body_mutation::Mutation;
use super::wire::processing_response::Response;
use super::wire::{
    BodyMutation, BodyResponse, CommonResponse, GrpcStatus, HeaderMutation, HeadersResponse,
    ImmediateResponse, ProcessingResponse, StreamedBodyResponse, TrailersResponse,
};
use super::{BodySendMode, HeaderSendMode, Modes, ProcessingMode};
use crate::authorization::{HttpStatus, Struct, Value, ValueKind, header_option};
use crate::message;

/// The namespace of Tollgate's dynamic metadata.
pub const METADATA_NAMESPACE: &str = "tollgate";

/// The half of an exchange that a message is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the upstream.
    Request,
    /// From the upstream to the client.
    Response,
}

/// Changes to headers. Envoy removes before it sets.
#[derive(Clone, Debug, Default)]
pub struct HeaderEdits(HeaderMutation);

/// What Envoy forwards in place of a piece of a body.
#[derive(Debug)]
pub enum BodyEdit {
    /// The piece itself.
    Keep,
    /// These bytes.
    Replace(Vec<u8>),
    /// In full duplex, these bytes, and whether they end the body.
    Stream(Vec<u8>, bool),
}

/// One message to Envoy.
#[derive(Debug, Default)]
pub struct Reply(ProcessingResponse);

impl HeaderEdits {
    /// Replaces all lines of a header.
    pub fn set(&mut self, name: &str, value: &[u8]) {
        self.add(name, value, false);
    }

    /// Adds a line to a header, or replaces its lines.
    pub fn add(&mut self, name: &str, value: &[u8], appends: bool) {
        let mut option = header_option(name, "", appends);
        // This filter reads no other field.
        option.header.get_or_insert_default().raw_value = value.to_vec();
        self.0.set_headers.push(option);
    }

    /// Removes a header.
    pub fn remove(&mut self, name: &str) {
        self.0.remove_headers.push(name.to_owned());
    }

    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.0.set_headers.is_empty() && self.0.remove_headers.is_empty()
    }

    fn into_mutation(self) -> Option<HeaderMutation> {
        (!self.is_empty()).then_some(self.0)
    }
}

impl Reply {
    /// Lets the headers pass.
    pub fn headers(direction: Direction, edits: HeaderEdits) -> Self {
        let response = message!(HeadersResponse { response: common(edits, None) });
        Self::new(match direction {
            Direction::Request => Response::RequestHeaders(response),
            Direction::Response => Response::ResponseHeaders(response),
        })
    }

    /// Lets a piece of the body pass. Envoy applies `edits` only if it has buffered the whole body.
    pub fn body(direction: Direction, edits: HeaderEdits, body: BodyEdit) -> Self {
        let mutation = match body {
            BodyEdit::Keep => None,
            BodyEdit::Replace(bytes) => Some(Mutation::Body(bytes)),
            BodyEdit::Stream(body, end_of_stream) => {
                let chunk = message!(StreamedBodyResponse { body, end_of_stream });
                Some(Mutation::StreamedResponse(chunk))
            }
        };
        let response = message!(BodyResponse { response: common(edits, mutation) });
        Self::new(match direction {
            Direction::Request => Response::RequestBody(response),
            Direction::Response => Response::ResponseBody(response),
        })
    }

    /// Lets the trailers pass.
    pub fn trailers(direction: Direction) -> Self {
        Self::new(match direction {
            Direction::Request => Response::RequestTrailers(TrailersResponse::default()),
            Direction::Response => Response::ResponseTrailers(TrailersResponse::default()),
        })
    }

    /// Has Envoy respond itself, or cut a response that has begun. A gRPC client gets `grpc_code`.
    pub fn immediate(
        status: u16,
        grpc_code: Option<u8>,
        headers: HeaderEdits,
        body: &[u8],
    ) -> Self {
        Self::new(Response::ImmediateResponse(message!(ImmediateResponse {
            status: Some(message!(HttpStatus { code: status.into() })),
            headers: headers.into_mutation(),
            body: body.to_vec(),
            grpc_status: grpc_code.map(|code| message!(GrpcStatus { status: code.into() })),
            details: METADATA_NAMESPACE.to_owned(),
        })))
    }

    /// Asks for these bodies, and for all headers and trailers. Envoy takes that with a reply to
    /// headers. On an empty reply, it starts to send the request's body in full duplex.
    #[must_use]
    pub fn with_modes(mut self, modes: Modes) -> Self {
        let trailers = match modes.request {
            BodySendMode::None => HeaderSendMode::Skip,
            _ => HeaderSendMode::Send,
        };
        self.0.mode_override = Some(message!(ProcessingMode {
            request_header_mode: HeaderSendMode::Default.into(),
            request_body_mode: modes.request.into(),
            request_trailer_mode: trailers.into(),
            response_header_mode: HeaderSendMode::Send.into(),
            response_body_mode: modes.response.into(),
            // Otherwise Envoy closes the stream with the response's headers.
            response_trailer_mode: HeaderSendMode::Send.into(),
        }));
        self
    }

    /// Adds entries to the dynamic metadata in [`METADATA_NAMESPACE`].
    #[must_use]
    pub fn with_metadata(mut self, entries: Vec<(String, String)>) -> Self {
        if entries.is_empty() {
            return self;
        }
        let text =
            |(name, text)| (name, message!(Value { kind: Some(ValueKind::StringValue(text)) }));
        let fields = entries.into_iter().map(text).collect();
        let own =
            message!(Value { kind: Some(ValueKind::StructValue(message!(Struct { fields }))) });
        let fields = HashMap::from([(METADATA_NAMESPACE.to_owned(), own)]);
        self.0.dynamic_metadata = Some(message!(Struct { fields }));
        self
    }

    /// Appends the encoded message.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        buffer.reserve(self.0.encoded_len());
        self.0.encode_raw(buffer);
    }

    fn new(response: Response) -> Self {
        Self(message!(ProcessingResponse { response: Some(response) }))
    }
}

fn common(edits: HeaderEdits, mutation: Option<Mutation>) -> Option<CommonResponse> {
    if edits.is_empty() && mutation.is_none() {
        return None;
    }
    Some(message!(CommonResponse {
        header_mutation: edits.into_mutation(),
        body_mutation: mutation.is_some().then_some(message!(BodyMutation { mutation }))
    }))
}
