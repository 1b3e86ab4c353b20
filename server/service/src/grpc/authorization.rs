//! `envoy.service.auth.v3.Authorization`: a thin adapter around [`AuthzService`].

use tollgate_auth::{AuthRequest, Denial, DenialKind};
use tollgate_proto::authorization::authorization_server::Authorization;
use tollgate_proto::authorization::{CheckRequest, CheckResponse};
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::{Request, Response, Status};

use crate::authorize::{AuthzService, envoy_denial, parse_envoy_request, response};
use crate::call_info::CallInfo;

/// Answers Envoy's ext_authz filter.
///
/// Every call that can be read is answered with a verdict, a panic too: an error would let the
/// filter's `failure_mode_allow` decide, and a client must not be able to bring that about.
#[derive(Clone)]
pub struct ExtAuthz(AuthzService);

impl ExtAuthz {
    /// The adapter.
    pub fn new(authorize: AuthzService) -> Self {
        Self(authorize)
    }

    /// Answers one message, whatever wire it came over. Ready at once, unless keys have to be
    /// fetched or counters are in other nodes.
    pub async fn answer(&self, message: &CheckRequest, call: CallInfo) -> CheckResponse {
        match parse_envoy_request(message) {
            Ok(request) => {
                self.0.check(&request, call, |answered| response(&request, answered)).await
            }
            Err(reason) => envoy_denial(&AuthRequest::default(), &self.0.deny_malformed(reason)),
        }
    }
}

#[tonic::async_trait]
impl Authorization for ExtAuthz {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let panicked =
            || envoy_denial(&AuthRequest::default(), &Denial::new(DenialKind::Internal, "panic"));
        let call = CallInfo::from_grpc(&request, self.0.tracer());
        let answer = catch_panic_async(self.answer(request.get_ref(), call), panicked);
        Ok(Response::new(answer.await))
    }
}
