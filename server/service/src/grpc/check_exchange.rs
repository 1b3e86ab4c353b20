//! The node's side of `tollgate.edge.v1.Checks`: ext_authz calls over a stream, and rechecks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, HeaderValue};
use tollgate_auth::{AuthRequest, Identity};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Wall;
use tollgate_edge::RECHECKS_MAX;
use tollgate_nodes::StreamCall;
use tollgate_proto::authorization::CheckRequestView;
use tollgate_proto::edge::checks_server::Checks;
use tollgate_proto::edge::{
    Check, OpenRequest, RecheckRequest, RecheckResponse, SyncRoutesRequest, SyncRoutesResponse,
};
use tonic::{Request, Response, Status, Streaming};

use super::frame;
use super::unary::UnaryServices;
use crate::authorize::{Admitted, parse_envoy_request};
use crate::decision_api::{self, DecisionApi, DecisionApiError, ResponseStream, StreamCheck};
use crate::route_sync;

/// Serves one core's streams.
#[derive(Clone)]
pub(super) struct CheckExchange {
    pub(super) streams: decision_api::Service,
    pub(super) services: Arc<UnaryServices>,
}

/// A check, and what answers it.
pub(super) struct EdgeCheck(Check, Arc<UnaryServices>);

type Responses = ResponseStream<BoxStream<'static, Result<EdgeCheck, Status>>, EdgeCheck>;

crate::grpc_service! {
    impl Checks for CheckExchange {
        type ExchangeStream = Responses;
        fn exchange(Streaming<Check>) -> Responses;
        fn sync_routes(SyncRoutesRequest) -> SyncRoutesResponse;
        fn recheck(RecheckRequest) -> RecheckResponse;
    }
}

impl CheckExchange {
    async fn exchange(
        &self,
        request: Request<Streaming<Check>>,
    ) -> Result<Response<Responses>, Status> {
        let services = Arc::clone(&self.services);
        let pair = move |check| EdgeCheck(check, Arc::clone(&services));
        Ok(self.streams.stream(request.map(|checks| checks.map_ok(pair).boxed())))
    }

    async fn sync_routes(
        &self,
        request: Request<SyncRoutesRequest>,
    ) -> Result<Response<SyncRoutesResponse>, Status> {
        let decider = &self.streams.api().shared.decider;
        Ok(Response::new(route_sync::list_versions(decider, request.get_ref())))
    }

    async fn recheck(
        &self,
        request: Request<RecheckRequest>,
    ) -> Result<Response<RecheckResponse>, Status> {
        let requests = &request.get_ref().requests;
        if requests.len() > RECHECKS_MAX {
            let message =
                format!("expected at most {RECHECKS_MAX} requests, found {}", requests.len());
            return Err(Status::invalid_argument(message));
        }
        // The caller then asks another node, or ends its streams.
        if self.services.authorization.0.snapshot().authorization.is_stale() {
            return Err(Status::unavailable("the node has lost contact with its cluster"));
        }
        let decoded = Vec::from_iter(requests.iter().map(decode));
        let admitted: Vec<_> = std::iter::zip(requests, &decoded)
            .map(|(message, (identity, request))| Admitted {
                identity: identity.as_ref(),
                address: message.address.parse().ok(),
                request: request.as_ref(),
                age: Duration::from_nanos(message.age),
                certificate_expiry: message.certificate_expiry.map(Wall::from_nanos),
                closes_on_expiry: message.closes_on_expiry,
                closes_in_outage: false,
            })
            .collect();
        let wait = Duration::from_nanos(request.get_ref().max_wait);
        let reasons = self.services.authorization.0.recheck(&admitted, wait).await;
        let reasons = reasons.into_iter().map(|it| it.map_or("", ErrorCode::name).to_owned());
        Ok(Response::new(RecheckResponse { reasons: reasons.collect() }))
    }
}

/// The caller, and the request if the proof has enough to apply a route's rules to it.
fn decode(message: &OpenRequest) -> (Option<Identity>, Option<AuthRequest<'_>>) {
    let proof = Identity::decode_proof(&message.proof);
    let mut request = None;
    if !message.request.is_empty()
        && proof.as_ref().is_none_or(|proof| proof.is_complete)
        && let Some(view) = CheckRequestView::decode(&message.request)
    {
        request = parse_envoy_request(view).ok();
    }
    (proof.map(|proof| proof.identity), request)
}

impl StreamCheck for EdgeCheck {
    type Response = Check;

    const IS_ORDERED: bool = false;

    // For a provider's keys.
    const MAY_WAIT: bool = true;

    const IN_FLIGHT_MAX: usize = <Check as StreamCall>::IN_FLIGHT_MAX;

    // About the time of an authorization.
    fn decision_count(&self) -> usize {
        4
    }

    fn bytes(&self) -> usize {
        self.0.message.len()
    }

    fn fail(&self, _: &DecisionApiError) -> Check {
        Check { id: self.0.id, ..Check::default() }
    }

    async fn answer(&self, _: &DecisionApi, _: Option<&HeaderValue>) -> Check {
        let Self(Check { id, message }, services) = self;
        let frame = match message.len() <= services.message_bytes_max {
            true => services.check_message(&HeaderMap::new(), message).await,
            false => None,
        };
        let message = frame.as_deref().and_then(frame::single_message).unwrap_or_default();
        Check { id: *id, message: message.to_vec() }
    }
}
