//! HOT PATH: `CheckStream` on encoded messages.
//!
//! `tonic` frames them as for the generated service, but passes their bytes through. A check that
//! [`CheckView`] declines is decoded by `prost` and answered as the generated service would.

use bytes::{Buf as _, BufMut as _, Bytes};
use http::HeaderValue;
use http_body::Body as HttpBody;
use prost::Message as _;
use tollgate_core::decision::Code;
use tollgate_proto::v1::{self, CheckStreamRequest, CheckView};
use tollgate_proto::{Encoder, RequestBounds};
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{self, Codec, DecodeBuf, EncodeBuf};
use tonic::codegen::StdError;
use tonic::server::Grpc;

use super::stream::{StreamCheck, error_response};
use super::{CallContext, DecisionApi, DecisionApiError, Service};
use crate::decide::CallOptions;

/// Room for the response to a check of one limit.
const RESPONSE_BYTES: usize = 96;

/// Serves `CheckStream` in a process that decides itself.
#[derive(Clone)]
pub(crate) struct EncodedCheckStream {
    service: Service,
    message_bytes_max: usize,
}

impl EncodedCheckStream {
    /// `None` in an agent.
    pub(crate) fn new(service: &Service, message_bytes_max: usize) -> Option<Self> {
        let is_node = service.api().shared.decider.nodes().is_none();
        is_node.then(|| Self { service: service.clone(), message_bytes_max })
    }

    /// Answers one call.
    pub(crate) async fn call<B>(self, request: http::Request<B>) -> http::Response<Body>
    where
        B: HttpBody + Send + 'static,
        B::Error: Into<StdError> + Send,
    {
        let Self { service, message_bytes_max } = self;
        let codec = PassThroughCodec(service.api().shared.bounds);
        let respond =
            tower::service_fn(|checks: tonic::Request<tonic::Streaming<EncodedCheck>>| {
                std::future::ready(Ok(service.stream(checks)))
            });
        Grpc::new(codec)
            .max_decoding_message_size(message_bytes_max)
            .streaming(respond, request)
            .await
    }
}

/// A well-formed check.
pub(super) enum EncodedCheck {
    /// A check that [`CheckView`] decodes.
    Borrowed {
        message: Bytes,
        id: u64,
        decision_count: usize,
    },
    Owned(Box<CheckStreamRequest>),
}

impl EncodedCheck {
    /// Fails with the status of the generated service.
    pub(super) fn decode(message: Bytes, bounds: &RequestBounds) -> Result<Self, Status> {
        match CheckView::decode(&message, bounds).map(|view| (view.id, view.decision_count())) {
            Some((id, decision_count)) => Ok(Self::Borrowed { message, id, decision_count }),
            None => CheckStreamRequest::decode(message)
                .map(|check| Self::Owned(Box::new(check)))
                .map_err(|error| Status::internal(error.to_string())),
        }
    }
}

impl StreamCheck for EncodedCheck {
    type Response = Vec<u8>;

    fn decision_count(&self) -> usize {
        match self {
            Self::Borrowed { decision_count, .. } => *decision_count,
            Self::Owned(check) => check.decision_count(),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Borrowed { message, .. } => message.len(),
            Self::Owned(check) => check.bytes(),
        }
    }

    fn fail(&self, failure: &DecisionApiError) -> Vec<u8> {
        match self {
            Self::Borrowed { id, .. } => error_response(*id, failure).encode_to_vec(),
            Self::Owned(check) => check.fail(failure).encode_to_vec(),
        }
    }

    async fn answer(&self, api: &DecisionApi, authorization: Option<&HeaderValue>) -> Vec<u8> {
        let decoded;
        let check = match self {
            Self::Owned(check) => &**check,
            Self::Borrowed { message, .. } => {
                let panicked = || Some(Err(DecisionApiError::Internal));
                match catch_panic_async(api.check_encoded(message), panicked).await {
                    Some(Ok(response)) => return response,
                    Some(Err(failure)) => return self.fail(&failure),
                    // Its limit is unknown, which the owned path words.
                    None => decoded = CheckStreamRequest::decode(&**message).map(Box::new),
                }
                let Ok(check) = &decoded else { return self.fail(&DecisionApiError::Internal) };
                check
            }
        };
        // Boxed, so that the future of a borrowed check stays small.
        Box::pin(check.answer(api, authorization)).await.encode_to_vec()
    }
}

impl DecisionApi {
    /// Decides an encoded check. `None`, at once and with nothing counted, if it needs the owned
    /// path.
    async fn check_encoded(&self, message: &[u8]) -> Option<Result<Vec<u8>, DecisionApiError>> {
        let active = self.active().ok()?;
        let view = CheckView::decode(message, &self.shared.bounds)?;
        let sources = &active.authorization.value_sources;
        if let Some(name) = view.limit()
            && view.entries().iter().any(|it| sources.respell(name, it.key, it.value).is_some())
        {
            return None;
        }
        let (id, timeout, names_values) = (view.id, view.timeout, view.limit().is_some());
        let subject = view.into_subject(&active.limits)?;
        let descriptors = subject.descriptors();
        let request = subject.request(&descriptors);
        let deadline = timeout.map(|timeout| self.deadline_after(timeout));
        let call = CallContext { deadline, ..CallContext::default() };
        self.check_deadline(call).ok()?;
        let options = CallOptions { names_values, ..call.options() };
        Some(match self.shared.decider.check(&active, &request, options).await {
            Ok(checked) => {
                self.decisions.count_verdict(checked.decision.overall == Code::Ok);
                let mut response = Vec::with_capacity(RESPONSE_BYTES);
                v1::encode_stream_response(id, &checked.decision, &mut Encoder::new(&mut response));
                Ok(response)
            }
            Err(error) => Err(self.count_error(super::charge_error(error, &active, &request))),
        })
    }
}

/// Hands `tonic`'s buffers over without decoding them into messages.
#[derive(Clone, Copy)]
struct PassThroughCodec(RequestBounds);

impl Codec for PassThroughCodec {
    type Encode = Vec<u8>;
    type Decode = EncodedCheck;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl codec::Encoder for PassThroughCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, response: Vec<u8>, frame: &mut EncodeBuf<'_>) -> Result<(), Status> {
        frame.put_slice(&response);
        Ok(())
    }
}

impl codec::Decoder for PassThroughCodec {
    type Item = EncodedCheck;
    type Error = Status;

    fn decode(&mut self, frame: &mut DecodeBuf<'_>) -> Result<Option<EncodedCheck>, Status> {
        EncodedCheck::decode(frame.copy_to_bytes(frame.remaining()), &self.0).map(Some)
    }
}
