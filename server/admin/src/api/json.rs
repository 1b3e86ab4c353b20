//! Dispatches the JSON API: parses a call, runs its resource's handler and encodes the result.

use futures_util::future::BoxFuture;
use http::header::CACHE_CONTROL;
use http::{HeaderMap, HeaderValue};
use tollgate_admin_api::endpoint::{Dispatch, EndpointOption, Operation, Request};
use tollgate_admin_api::op;
use tollgate_registry::access::Caller;
use tollgate_service::http::FullResponse;

use super::Api;
use crate::endpoints::EndpointMatch;
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle};

/// A parsed call, which starts when it is awaited.
type Parsed<'a> = ApiResult<BoxFuture<'a, ApiResult<FullResponse>>>;

/// An authorized HTTP request.
pub(crate) struct JsonRequest<'a> {
    pub(crate) route: &'a EndpointMatch,
    pub(crate) query: &'a str,
    pub(crate) body: &'a [u8],
    pub(crate) call: &'a Call,
}

impl Api {
    /// Serves an operation of this process itself, which has every role.
    pub async fn call(&self, request: &Request) -> FullResponse {
        let (target, endpoint) = (request.target(), request.endpoint);
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let param = endpoint.match_param(path).unwrap_or_default().to_owned();
        let call = &Call { caller: Caller::owner(0), headers: HeaderMap::new() };
        let route = &EndpointMatch { endpoint, param };
        JsonRequest { route, query, body: request.body.as_bytes(), call }.respond(self).await
    }
}

impl JsonRequest<'_> {
    pub(crate) async fn respond(self, api: &Api) -> FullResponse {
        self.run(api).await.unwrap_or_else(|error| error.to_response())
    }

    async fn run(&self, api: &Api) -> ApiResult<FullResponse> {
        let endpoint = self.route.endpoint;
        api.refuse_at_agent(endpoint)?;
        let handled = self.parse(api)?;
        api.catch_up(endpoint).await?;
        let mut response = handled.await?;
        if endpoint.has(EndpointOption::Secret) {
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        Ok(response)
    }

    /// Names each resource's handler. The listener itself streams backups.
    fn parse<'a>(&'a self, api: &'a Api) -> Parsed<'a> {
        let endpoint = self.route.endpoint;
        op::NodeOperations::dispatch(endpoint, To(api, self))
            .or_else(|| op::CounterOperations::dispatch(endpoint, To(api, self)))
            .or_else(|| op::ReservationOperations::dispatch(endpoint, To(&*api.node.decider, self)))
            .or_else(|| op::TokenOperations::dispatch(endpoint, To(&*api.access, self)))
            .or_else(|| op::KeyOperations::dispatch(endpoint, To(api.keys(), self)))
            .or_else(|| op::RevocationOperations::dispatch(endpoint, To(api.revocations(), self)))
            .or_else(|| op::BlockOperations::dispatch(endpoint, To(api.blocks(), self)))
            .or_else(|| op::ClientOperations::dispatch(endpoint, To(api.clients(), self)))
            .or_else(|| op::RolloutOperations::dispatch(endpoint, To(api.rollouts(), self)))
            .unwrap_or_else(|| Err(ApiError::internal("the operation has no handler")))
    }
}

/// A handler, and the request that goes to it.
struct To<'a, H>(H, &'a JsonRequest<'a>);

impl<'a, O: Operation, H: Handle<O> + 'a> Dispatch<O, Parsed<'a>> for To<'a, H> {
    fn dispatch(self) -> Parsed<'a> {
        let Self(handler, request) = self;
        let op = O::parse(&request.route.param, request.query, request.body)?;
        let encode = H::encoder(&op);
        Ok(Box::pin(async move { Ok(encode(&handler.handle(op, request.call).await?)) }))
    }
}
