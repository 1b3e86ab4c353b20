//! The tonic service for `tollgate.v1.Decisions`.

use std::future::Future;
use std::time::Duration;

use futures_util::Stream;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use tollgate_proto::v1::decisions_server::Decisions;
use tollgate_proto::v1::{
    CancelRequest, CancelResponse, CheckBatchRequest, CheckBatchResponse, CheckRequest,
    CheckResponse, CheckStreamRequest, CommitRequest, CommitResponse, ExtendRequest,
    ExtendResponse, PeekRequest, RefundRequest, ReserveRequest, ReserveResponse, ResetRequest,
    ResetResponse,
};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::time_slice;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::trace::ParentSpan;
use tonic::{Request, Response, Status, Streaming};

use super::batch::decision_count;
use super::stream::{ResponseStream, StreamCheck};
use super::{CallContext, Deadline, DecisionApi, DecisionApiError};
use crate::origin::Origin;

/// How long a stream may be silent. Longer than any steady caller's pause; what a silent stream
/// holds is free again after it.
pub(crate) const STREAM_IDLE_MAX: Duration = Duration::from_secs(300);

/// The service.
#[derive(Clone)]
pub struct Service {
    api: DecisionApi,
    draining: DrainSignal,
}

impl Service {
    /// A service whose streams end with the drain.
    pub fn new(api: DecisionApi, draining: DrainSignal) -> Self {
        Self { api, draining }
    }

    pub(crate) const fn api(&self) -> &DecisionApi {
        &self.api
    }

    /// Answers a stream of checks.
    pub(crate) fn stream<C: StreamCheck, S: Stream<Item = Result<C, Status>>>(
        &self,
        request: Request<S>,
    ) -> Response<ResponseStream<S, C>> {
        let authorization = authorization(&request);
        let (api, draining) = (self.api.clone(), self.draining.clone());
        let checks = request.into_inner();
        Response::new(ResponseStream::new(api, checks, authorization, draining, STREAM_IDLE_MAX))
    }
}

/// A call's owned metadata.
struct CallMetadata {
    authorization: Option<HeaderValue>,
    deadline: Option<Deadline>,
    origin: Option<Origin>,
    parent: Option<ParentSpan>,
}

impl CallMetadata {
    fn from_request<M>(request: &Request<M>, api: &DecisionApi) -> Self {
        let deadline = request.extensions().get::<Deadline>().copied();
        let origin = request.extensions().get::<Origin>().copied();
        let parent = api.parent(request.metadata().as_ref());
        Self { authorization: authorization(request), deadline, origin, parent }
    }

    fn call(&self) -> CallContext<'_> {
        let authorization = self.authorization.as_ref();
        let Self { deadline, origin, .. } = *self;
        CallContext { authorization, deadline, origin, parent: self.parent.as_ref() }
    }
}

/// Awaits the response; a panic fails only this call.
pub(crate) async fn respond<T>(
    response: impl Future<Output = Result<T, DecisionApiError>>,
) -> Result<Response<T>, Status> {
    let response = catch_panic_async(response, || Err(DecisionApiError::Internal)).await;
    Ok(Response::new(response?))
}

fn authorization<M>(request: &Request<M>) -> Option<HeaderValue> {
    request.metadata().as_ref().get(AUTHORIZATION).cloned()
}

type Responses = ResponseStream<Streaming<CheckStreamRequest>, CheckStreamRequest>;

crate::grpc_service! {
    impl Decisions for Service {
        type CheckStreamStream = Responses;
        fn check(CheckRequest) -> CheckResponse;
        fn check_batch(CheckBatchRequest) -> CheckBatchResponse;
        fn check_stream(Streaming<CheckStreamRequest>) -> Responses;
        fn peek(PeekRequest) -> CheckResponse;
        fn reserve(ReserveRequest) -> ReserveResponse;
        fn extend(ExtendRequest) -> ExtendResponse;
        fn commit(CommitRequest) -> CommitResponse;
        fn cancel(CancelRequest) -> CancelResponse;
        fn refund(RefundRequest) -> CheckResponse;
        fn reset(ResetRequest) -> ResetResponse;
    }
}

impl Service {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        time_slice::wait_if_large(decision_count(request.get_ref().subject.as_ref())).await;
        respond(self.api.check(request.get_ref(), metadata.call())).await
    }

    async fn check_batch(
        &self,
        request: Request<CheckBatchRequest>,
    ) -> Result<Response<CheckBatchResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        respond(self.api.check_batch(request.get_ref(), metadata.call())).await
    }

    async fn check_stream(
        &self,
        request: Request<Streaming<CheckStreamRequest>>,
    ) -> Result<Response<Responses>, Status> {
        Ok(self.stream(request))
    }

    async fn peek(&self, request: Request<PeekRequest>) -> Result<Response<CheckResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        time_slice::wait_if_large(decision_count(request.get_ref().subject.as_ref())).await;
        respond(self.api.peek(request.get_ref(), metadata.call())).await
    }

    async fn reserve(
        &self,
        request: Request<ReserveRequest>,
    ) -> Result<Response<ReserveResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        time_slice::wait_if_large(decision_count(request.get_ref().subject.as_ref())).await;
        respond(self.api.reserve(request.get_ref(), metadata.call())).await
    }

    async fn extend(
        &self,
        request: Request<ExtendRequest>,
    ) -> Result<Response<ExtendResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        respond(self.api.extend(request.get_ref(), metadata.call())).await
    }

    async fn commit(
        &self,
        request: Request<CommitRequest>,
    ) -> Result<Response<CommitResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        respond(self.api.commit(request.get_ref(), metadata.call())).await
    }

    async fn cancel(
        &self,
        request: Request<CancelRequest>,
    ) -> Result<Response<CancelResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        respond(self.api.cancel(request.get_ref(), metadata.call())).await
    }

    async fn refund(
        &self,
        request: Request<RefundRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        time_slice::wait_if_large(decision_count(request.get_ref().subject.as_ref())).await;
        respond(self.api.refund(request.get_ref(), metadata.call())).await
    }

    async fn reset(
        &self,
        request: Request<ResetRequest>,
    ) -> Result<Response<ResetResponse>, Status> {
        let metadata = CallMetadata::from_request(&request, &self.api);
        time_slice::wait_if_large(decision_count(request.get_ref().subject.as_ref())).await;
        respond(self.api.reset(request.get_ref(), metadata.call())).await
    }
}
