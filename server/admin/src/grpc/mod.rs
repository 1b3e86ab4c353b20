//! `tollgate.v1.Admin`: counters, reservations and API keys over gRPC, by the same code as over
//! JSON.
//!
//! It trusts the caller in the request's extensions: the role was checked beforehand against the
//! endpoint table.

mod keys;
mod reservations;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{CounterRow, Counters};
use tollgate_core::key::Key;
use tollgate_proto::v1::admin_server::Admin;
use tollgate_proto::v1::{
    self, ApiKey, ApiKeyIssued, Counter, CreateApiKeyRequest, FieldError, FieldErrorKind,
    ForgetApiKeyRequest, GetApiKeyRequest, GetCounterRequest, ListApiKeysRequest,
    ListApiKeysResponse, ListCountersRequest, ListCountersResponse, ListReservationsRequest,
    ListReservationsResponse, ReleaseReservationsRequest, ReleaseReservationsResponse,
    ResetCounterRequest, Revocation, RevokeTokensRequest, RotateApiKeyRequest, TopCountersRequest,
    UpdateApiKeyRequest, top_counters_request,
};
use tollgate_registry::access::{Actor, Caller};
use tollgate_service::decision_api::DecisionApiError;
use tollgate_telemetry::catch_panic::{catch_panic, catch_panic_async};
use tonic::{Request, Response, Status};

use crate::api::{Api, ROWS_DEFAULT, TOP_ROWS_DEFAULT};
use crate::counters::{self, ROWS_MAX, Search, SortBy};
use crate::error::ApiError;

/// The service.
#[derive(Clone)]
pub(crate) struct GrpcService(Arc<Api>);

impl GrpcService {
    /// A service backed by `api`.
    pub(crate) const fn new(api: Arc<Api>) -> Self {
        Self(api)
    }

    async fn list(
        &self,
        message: ListCountersRequest,
    ) -> Result<ListCountersResponse, DecisionApiError> {
        let ListCountersRequest { domain, contains, over, page_size, page_token } = message;
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let after = text(page_token).map(|token| key(&token, "page_token")).transpose()?;
        let limit = count(page_size, ROWS_DEFAULT, "page_size")?;
        let (domain, contains) = (text(domain), text(contains));
        let search = Search { domain, contains, over, after, limit, ..Search::default() };
        Ok(page(self.0.find_counters(search).await))
    }

    fn top(&self, message: &TopCountersRequest) -> Result<ListCountersResponse, DecisionApiError> {
        use top_counters_request::By as WireBy;
        let by = match WireBy::try_from(message.by) {
            Ok(WireBy::Unspecified | WireBy::Hits) => SortBy::Hits,
            Ok(WireBy::Fill) => SortBy::Fill,
            Err(_) => return Err(FieldErrorKind::UnknownOrder(message.by).at("by").into()),
        };
        let count = count(message.count, TOP_ROWS_DEFAULT, "count")?;
        Ok(page(counters::top(&self.0.decider, &self.0.registry, by, count)))
    }

    fn show(&self, message: &GetCounterRequest) -> Result<Counter, DecisionApiError> {
        let row = counters::show(&self.0.decider, &self.0.registry, key(&message.key, "key")?);
        row.map(counter).ok_or_else(|| DecisionApiError::NoCounter(message.key.clone()))
    }

    async fn reset(
        &self,
        message: &ResetCounterRequest,
        caller: &Caller,
    ) -> Result<Counter, DecisionApiError> {
        let key = key(&message.key, "key")?;
        let row = match message.dry_run {
            true => counters::show(&self.0.decider, &self.0.registry, key),
            false => counters::reset(&self.0.decider, &self.0.registry, key, &caller.actor).await?,
        };
        row.map(counter).ok_or_else(|| DecisionApiError::NoCounter(message.key.clone()))
    }
}

#[tonic::async_trait]
impl Admin for GrpcService {
    async fn list_counters(
        &self,
        request: Request<ListCountersRequest>,
    ) -> Result<Response<ListCountersResponse>, Status> {
        let call = self.list(request.into_inner());
        Ok(Response::new(catch_panic_async(call, || Err(DecisionApiError::Internal)).await?))
    }

    async fn top_counters(
        &self,
        request: Request<TopCountersRequest>,
    ) -> Result<Response<ListCountersResponse>, Status> {
        handle(|| self.top(request.get_ref()))
    }

    async fn get_counter(
        &self,
        request: Request<GetCounterRequest>,
    ) -> Result<Response<Counter>, Status> {
        handle(|| self.show(request.get_ref()))
    }

    async fn reset_counter(
        &self,
        request: Request<ResetCounterRequest>,
    ) -> Result<Response<Counter>, Status> {
        let (_, extensions, message) = request.into_parts();
        let call = async {
            self.reset(&message, extensions.get().ok_or(DecisionApiError::Internal)?).await
        };
        Ok(Response::new(catch_panic_async(call, || Err(DecisionApiError::Internal)).await?))
    }

    async fn list_reservations(
        &self,
        request: Request<ListReservationsRequest>,
    ) -> Result<Response<ListReservationsResponse>, Status> {
        handle(|| {
            let message = request.into_inner();
            let count = count(message.page_size, ROWS_DEFAULT, "page_size")?;
            Ok(self.0.grpc_list_reservations(message, count)?)
        })
    }

    async fn release_reservations(
        &self,
        request: Request<ReleaseReservationsRequest>,
    ) -> Result<Response<ReleaseReservationsResponse>, Status> {
        handle_write(request, async |message, actor| self.0.grpc_release(actor, message).await)
            .await
    }

    async fn list_api_keys(
        &self,
        request: Request<ListApiKeysRequest>,
    ) -> Result<Response<ListApiKeysResponse>, Status> {
        handle(|| {
            let message = request.into_inner();
            let count = count(message.page_size, ROWS_DEFAULT, "page_size")?;
            Ok(self.0.grpc_list_keys(message, count)?)
        })
    }

    async fn get_api_key(
        &self,
        request: Request<GetApiKeyRequest>,
    ) -> Result<Response<ApiKey>, Status> {
        handle(|| Ok(keys::key(self.0.show_key(&request.get_ref().id)?)))
    }

    async fn create_api_key(
        &self,
        request: Request<CreateApiKeyRequest>,
    ) -> Result<Response<ApiKeyIssued>, Status> {
        handle_write(request, async |message, actor| self.0.grpc_create_key(actor, message).await)
            .await
    }

    async fn rotate_api_key(
        &self,
        request: Request<RotateApiKeyRequest>,
    ) -> Result<Response<ApiKeyIssued>, Status> {
        handle_write(request, async |message, actor| self.0.grpc_rotate_key(actor, message).await)
            .await
    }

    async fn update_api_key(
        &self,
        request: Request<UpdateApiKeyRequest>,
    ) -> Result<Response<ApiKey>, Status> {
        handle_write(request, async |message, actor| self.0.grpc_update_key(actor, message).await)
            .await
    }

    async fn forget_api_key(
        &self,
        request: Request<ForgetApiKeyRequest>,
    ) -> Result<Response<ApiKey>, Status> {
        handle_write(request, async |message, actor| self.0.grpc_delete_key(actor, message).await)
            .await
    }

    async fn revoke_tokens(
        &self,
        request: Request<RevokeTokensRequest>,
    ) -> Result<Response<Revocation>, Status> {
        handle_write(request, async |message, actor| self.0.grpc_revoke(actor, message).await).await
    }
}

/// Runs `handler` with the message and its caller; a panic fails this call only.
async fn handle_write<M, T>(
    request: Request<M>,
    handler: impl AsyncFnOnce(M, &Actor) -> Result<T, ApiError>,
) -> Result<Response<T>, Status> {
    let (_, extensions, message) = request.into_parts();
    let call = async {
        let caller: &Caller = extensions.get().ok_or(DecisionApiError::Internal)?;
        Ok(handler(message, &caller.actor).await?)
    };
    Ok(Response::new(catch_panic_async(call, || Err(DecisionApiError::Internal)).await?))
}

/// Runs `handler`; a panic fails this call only.
fn handle<T>(handler: impl FnOnce() -> Result<T, DecisionApiError>) -> Result<Response<T>, Status> {
    Ok(Response::new(catch_panic(handler, || Err(DecisionApiError::Internal))?))
}

fn key(text: &str, field: &str) -> Result<Key, FieldError> {
    parse_key(text).ok_or_else(|| FieldErrorKind::InvalidCounter.at(field))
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

fn page(page: Counters) -> ListCountersResponse {
    let Counters { counters, next, more, warnings } = page;
    let counters = counters.into_iter().map(counter).collect();
    ListCountersResponse { counters, next_page_token: next.unwrap_or_default(), more, warnings }
}

fn counter(row: CounterRow) -> Counter {
    let seconds = row.reset_after_seconds;
    let reset_after = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    Counter {
        key: row.key,
        label: row.label,
        domain: row.domain.unwrap_or_default(),
        limit: row.limit.as_ref().and_then(|limit| limit.limit),
        limit_path: row.limit.map(|limit| limit.path).unwrap_or_default(),
        hits: row.hits,
        remaining: row.remaining,
        reset_after: reset_after.map(v1::to_duration),
        fill_percent: row.fill_percent.into(),
        held: row.held,
        reservations: row.reservations,
        more_reservations: row.more_reservations,
        leased: row.leased,
        shadow: row.shadow,
        denied_recently: row.denied_recently,
    }
}
