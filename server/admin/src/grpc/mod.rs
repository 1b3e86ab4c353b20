//! `tollgate.v1.Admin`: counters, reservations and API keys over gRPC, by the same code as over
//! JSON.
//!
//! The service trusts its caller: the listener has checked the role that the operation declares.

mod counters;
mod keys;
mod reservations;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use tollgate_admin_api::endpoint::Endpoint;
use tollgate_proto::v1::admin_server::Admin;
use tollgate_proto::v1::{self, FieldError, FieldErrorKind};
use tollgate_service::decision_api::DecisionApiError;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::{Request, Response, Status};

use crate::api::Api;
use crate::request::{Call, ROWS_MAX};

type RpcResult<T> = Result<T, DecisionApiError>;
type Reply<T> = Result<Response<T>, Status>;

/// Serves one authorized call.
pub(crate) struct GrpcService {
    pub(crate) api: Arc<Api>,
    pub(crate) endpoint: &'static Endpoint,
    pub(crate) call: Call,
}

/// Implements each method by its adapter. A panic fails only its own call.
macro_rules! adapters {
    ($($method:ident($message:ident) -> $reply:ident = $adapter:path;)+) => {
        tollgate_service::grpc_service! {
            impl Admin for GrpcService { $(fn $method(v1::$message) -> v1::$reply;)+ }
        }

        impl GrpcService {$(
            async fn $method(&self, request: Request<v1::$message>) -> Reply<v1::$reply> {
                let reply = async {
                    self.api.catch_up(self.endpoint).await?;
                    $adapter(&self.api, &self.call, request.into_inner()).await
                };
                let reply = catch_panic_async(reply, || Err(DecisionApiError::Internal));
                Ok(Response::new(reply.await?))
            }
        )+}
    };
}

adapters! {
    list_counters(ListCountersRequest) -> ListCountersResponse = counters::list;
    top_counters(TopCountersRequest) -> ListCountersResponse = counters::top;
    get_counter(GetCounterRequest) -> Counter = counters::show;
    reset_counter(ResetCounterRequest) -> Counter = counters::reset;
    list_reservations(ListReservationsRequest) -> ListReservationsResponse = reservations::list;
    release_reservations(ReleaseReservationsRequest) -> ReleaseReservationsResponse
        = reservations::release;
    list_api_keys(ListApiKeysRequest) -> ListApiKeysResponse = keys::list;
    list_unused_api_keys(ListUnusedApiKeysRequest) -> ListApiKeysResponse = keys::list_unused;
    get_api_key(GetApiKeyRequest) -> ApiKey = keys::show;
    create_api_key(CreateApiKeyRequest) -> ApiKeyIssued = keys::create;
    rotate_api_key(RotateApiKeyRequest) -> ApiKeyIssued = keys::rotate;
    update_api_key(UpdateApiKeyRequest) -> ApiKey = keys::update;
    update_api_key_labels(UpdateApiKeyLabelsRequest) -> ApiKey = keys::update_labels;
    set_api_key_networks(SetApiKeyNetworksRequest) -> ApiKey = keys::set_networks;
    forget_api_key(ForgetApiKeyRequest) -> ApiKey = keys::delete;
    revoke_tokens(RevokeTokensRequest) -> Revocation = keys::revoke;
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
