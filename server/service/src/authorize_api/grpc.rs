//! The tonic service for `tollgate.v1.Authorization`.

use tollgate_proto::v1::authorization_server::Authorization;
use tollgate_proto::v1::{
    AbandonRequest, AbandonResponse, AuthorizeRequest, AuthorizeResponse, AuthorizeView,
    RenewHoldsRequest, RenewHoldsResponse, SettleRequest, SettleResponse,
};
use tonic::{Request, Response, Status};

use super::AuthorizeApi;
use crate::call_info::CallInfo;
use crate::decision_api::respond;

crate::grpc_service! {
    impl Authorization for AuthorizeApi {
        fn authorize(AuthorizeRequest) -> AuthorizeResponse;
        fn renew(RenewHoldsRequest) -> RenewHoldsResponse;
        fn settle(SettleRequest) -> SettleResponse;
        fn abandon(AbandonRequest) -> AbandonResponse;
    }
}

impl AuthorizeApi {
    async fn authorize(
        &self,
        request: Request<AuthorizeRequest>,
    ) -> Result<Response<AuthorizeResponse>, Status> {
        let call = CallInfo::from_grpc(&request, self.tracer());
        let (metadata, _, mut message) = request.into_parts();
        let message = AuthorizeView::new(&mut message);
        respond(self.decide(&message, self.admit(metadata.as_ref())?, call)).await
    }

    async fn renew(
        &self,
        request: Request<RenewHoldsRequest>,
    ) -> Result<Response<RenewHoldsResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        respond(self.renew_holds(message, self.admit(metadata.as_ref())?)).await
    }

    async fn settle(
        &self,
        request: Request<SettleRequest>,
    ) -> Result<Response<SettleResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        respond(self.settle_request(message, self.admit(metadata.as_ref())?)).await
    }

    async fn abandon(
        &self,
        request: Request<AbandonRequest>,
    ) -> Result<Response<AbandonResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        respond(self.abandon_calls(message, metadata.as_ref())).await
    }
}
