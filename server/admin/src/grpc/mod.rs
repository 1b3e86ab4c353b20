//! `tollgate.v1.Admin`: counters, reservations and API keys over gRPC, by the same code as over
//! JSON.
//!
//! It trusts the caller in the request's extensions: the role was checked beforehand against the
//! endpoint table.

mod counters;
mod keys;
mod reservations;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use tollgate_proto::v1::admin_server::Admin;
use tollgate_proto::v1::{
    ApiKey, ApiKeyIssued, Counter, CreateApiKeyRequest, FieldError, FieldErrorKind,
    ForgetApiKeyRequest, GetApiKeyRequest, GetCounterRequest, ListApiKeysRequest,
    ListApiKeysResponse, ListCountersRequest, ListCountersResponse, ListReservationsRequest,
    ListReservationsResponse, ReleaseReservationsRequest, ReleaseReservationsResponse,
    ResetCounterRequest, Revocation, RevokeTokensRequest, RotateApiKeyRequest, TopCountersRequest,
    UpdateApiKeyRequest,
};
use tollgate_registry::access::{Actor, Caller};
use tollgate_service::decision_api::DecisionApiError;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::{Request, Response, Status};

use crate::api::Api;
use crate::endpoints::AdminOp;
use crate::request::ROWS_MAX;

type RpcResult<T> = Result<T, DecisionApiError>;
type Reply<T> = Result<Response<T>, Status>;

pub(crate) struct GrpcService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl Admin for GrpcService {
    async fn list_counters(
        &self,
        request: Request<ListCountersRequest>,
    ) -> Reply<ListCountersResponse> {
        handle(counters::list(&self.0, request.into_inner())).await
    }

    async fn top_counters(
        &self,
        request: Request<TopCountersRequest>,
    ) -> Reply<ListCountersResponse> {
        handle(counters::top(&self.0, request.into_inner())).await
    }

    async fn get_counter(&self, request: Request<GetCounterRequest>) -> Reply<Counter> {
        handle(counters::show(&self.0, request.into_inner())).await
    }

    async fn reset_counter(&self, request: Request<ResetCounterRequest>) -> Reply<Counter> {
        handle(counters::reset(&self.0, &actor(&request)?, request.into_inner())).await
    }

    async fn list_reservations(
        &self,
        request: Request<ListReservationsRequest>,
    ) -> Reply<ListReservationsResponse> {
        handle(reservations::list(&self.0, request.into_inner())).await
    }

    async fn release_reservations(
        &self,
        request: Request<ReleaseReservationsRequest>,
    ) -> Reply<ReleaseReservationsResponse> {
        handle(reservations::release(&self.0, &actor(&request)?, request.into_inner())).await
    }

    async fn list_api_keys(
        &self,
        request: Request<ListApiKeysRequest>,
    ) -> Reply<ListApiKeysResponse> {
        handle(async {
            self.0.catch_up(AdminOp::ListKeys).await?;
            keys::list(&self.0, request.into_inner())
        })
        .await
    }

    async fn get_api_key(&self, request: Request<GetApiKeyRequest>) -> Reply<ApiKey> {
        handle(async {
            self.0.catch_up(AdminOp::ShowKey).await?;
            keys::show(&self.0, request.get_ref())
        })
        .await
    }

    async fn create_api_key(&self, request: Request<CreateApiKeyRequest>) -> Reply<ApiKeyIssued> {
        handle(keys::create(&self.0, &actor(&request)?, request)).await
    }

    async fn rotate_api_key(&self, request: Request<RotateApiKeyRequest>) -> Reply<ApiKeyIssued> {
        handle(keys::rotate(&self.0, &actor(&request)?, request)).await
    }

    async fn update_api_key(&self, request: Request<UpdateApiKeyRequest>) -> Reply<ApiKey> {
        handle(keys::update(&self.0, &actor(&request)?, request.into_inner())).await
    }

    async fn forget_api_key(&self, request: Request<ForgetApiKeyRequest>) -> Reply<ApiKey> {
        handle(keys::delete(&self.0, &actor(&request)?, request.into_inner())).await
    }

    async fn revoke_tokens(&self, request: Request<RevokeTokensRequest>) -> Reply<Revocation> {
        handle(keys::revoke(&self.0, &actor(&request)?, request.into_inner())).await
    }
}

/// Runs a call; a panic fails this call only.
async fn handle<T>(call: impl Future<Output = RpcResult<T>>) -> Reply<T> {
    Ok(Response::new(catch_panic_async(call, || Err(DecisionApiError::Internal)).await?))
}

fn actor<M>(request: &Request<M>) -> RpcResult<Actor> {
    let caller: &Caller = request.extensions().get().ok_or(DecisionApiError::Internal)?;
    Ok(caller.actor.clone())
}

/// A row count; 0 means absent on the wire.
fn count(requested: u32, default: usize, field: &str) -> Result<usize, FieldError> {
    match usize::try_from(requested) {
        Ok(0) => Ok(default),
        Ok(count) if count <= ROWS_MAX => Ok(count),
        // A thousand, well within u64.
        _ => Err(FieldErrorKind::OutOfRange {
            found: requested.into(),
            min: 1,
            max: ROWS_MAX as u64,
        }
        .at(field)),
    }
}
