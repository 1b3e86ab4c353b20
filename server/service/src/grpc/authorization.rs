//! `envoy.service.auth.v3.Authorization`: a thin adapter around [`AuthzService`].

use tollgate_auth::Denial;
use tollgate_auth::reasons;
use tollgate_core::error_code::ErrorCode;
use tollgate_proto::Encoder;
use tollgate_proto::authorization::authorization_server::Authorization;
use tollgate_proto::authorization::{
    CheckRequest, CheckRequestView, CheckResponse, CheckResponseView,
};
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::trace::Tracer;
use tonic::{Request, Response, Status};

use crate::authorize::{AuthzService, envoy_denial, parse_envoy_request};
use crate::call_info::CallInfo;

/// Answers Envoy's ext_authz filter.
///
/// Every call that can be read is answered with a verdict, a panic too: an error would let the
/// filter's `failure_mode_allow` decide, and a client must not be able to bring that about.
#[derive(Clone)]
pub struct ExtAuthz(pub(super) AuthzService);

impl ExtAuthz {
    /// The adapter.
    pub fn new(authorize: AuthzService) -> Self {
        Self(authorize)
    }

    /// Answers one message, whatever wire it came over. Ready at once, unless keys have to be
    /// fetched or counters are in other nodes.
    pub async fn answer(&self, message: &CheckRequest, call: CallInfo) -> CheckResponse {
        self.respond(CheckRequestView::new(message), call, |response| response.to_message()).await
    }

    /// Answers an encoded message and appends the encoded response to `buffer`. `None`, at once and
    /// with nothing counted, if the message needs [`Self::answer`].
    pub async fn answer_encoded(
        &self,
        message: &[u8],
        call: CallInfo,
        buffer: &mut Vec<u8>,
    ) -> Option<()> {
        let message = CheckRequestView::decode(message)?;
        self.respond(Ok(message), call, |response| response.encode(&mut Encoder::new(buffer)))
            .await;
        Some(())
    }

    /// Reads callers' trace contexts.
    pub(super) fn tracer(&self) -> &Tracer {
        self.0.tracer()
    }

    async fn respond<R: Send>(
        &self,
        message: Result<CheckRequestView<'_>, ErrorCode>,
        call: CallInfo,
        mut encode: impl FnMut(&CheckResponseView<'_>) -> R + Send,
    ) -> R {
        let body = message.as_ref().map(|message| message.body).unwrap_or_default();
        match message.and_then(parse_envoy_request) {
            Ok(request) => self.0.check_envoy(request, body, call, encode).await,
            Err(reason) => encode(&envoy_denial(&self.0.deny_malformed(Denial::new(reason)))),
        }
    }
}

/// The verdict on a call that has panicked.
pub(super) const PANIC_DENIAL: Denial = Denial::new(reasons::PANIC);

crate::grpc_service! {
    impl Authorization for ExtAuthz {
        fn check(CheckRequest) -> CheckResponse;
    }
}

impl ExtAuthz {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let panicked = || envoy_denial(&PANIC_DENIAL).to_message();
        let call = CallInfo::from_grpc(&request, self.tracer())
            .with_envoy_metadata(request.metadata().as_ref());
        let answer = catch_panic_async(self.answer(request.get_ref(), call), panicked);
        Ok(Response::new(answer.await))
    }
}
