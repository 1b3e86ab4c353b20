//! `envoy.service.auth.v3.Authorization`: a thin adapter around [`Authorize`].

use tollgate_auth::{Asked, Denied, Kind};
use tollgate_core::time::Monotonic;
use tollgate_proto::authorization::authorization_server::Authorization;
use tollgate_proto::authorization::{CheckRequest, CheckResponse};
use tollgate_telemetry::guard::guarded_future;
use tonic::{Request, Response, Status};

use crate::authorize::{Authorize, asked_by_envoy, envoy_denial, response};
use crate::native::Deadline;

/// Answers Envoy's ext_authz filter.
///
/// Every call that can be read is answered with a verdict, a panic too: an error would let the filter's
/// `failure_mode_allow` decide, and a client must not be able to bring that about.
#[derive(Clone)]
pub struct ExtAuthz(Authorize);

impl ExtAuthz {
    /// The adapter.
    pub fn new(authorize: Authorize) -> Self {
        Self(authorize)
    }

    /// Answers one message, whatever wire it came over. Ready at once, unless keys have to be fetched or
    /// counters are in other nodes.
    pub async fn answer(
        &self,
        message: &CheckRequest,
        deadline: Option<Monotonic>,
    ) -> CheckResponse {
        match asked_by_envoy(message) {
            Ok(asked) => {
                self.0.judge(&asked, deadline, |answered| response(&asked, answered)).await
            }
            Err(reason) => envoy_denial(&Asked::default(), &self.0.unreadable(reason)),
        }
    }
}

#[tonic::async_trait]
impl Authorization for ExtAuthz {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let panicked = || envoy_denial(&Asked::default(), &Denied::new(Kind::Internal, "panic"));
        let deadline = request.extensions().get().map(|Deadline(end)| *end);
        let answer = guarded_future(self.answer(request.get_ref(), deadline), panicked);
        Ok(Response::new(answer.await))
    }
}
