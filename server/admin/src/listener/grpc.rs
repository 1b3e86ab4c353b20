//! gRPC on the admin listeners. Each call is authorized before its message is read, and again
//! after.
//!
//! A method that no operation declares does not exist, whatever the generated code knows.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::{Request, Response};
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;
use tollgate_listen::budget::MeteredBody;
use tollgate_proto::v1::admin_server::AdminServer;
use tollgate_registry::access::{AccessError, Caller};
use tollgate_service::decision_api::DecisionApiError;
use tollgate_service::grpc::TimeoutBody;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use tower::Service as _;

use super::connection_auth::ConnectionAuth;
use crate::api::Api;
use crate::endpoints;
use crate::grpc::GrpcService;
use crate::request::Call;

/// Bytes of a message: a search's domain and text, of which no label holds more.
const MESSAGE_BYTES_MAX: usize = 64 * 1_024;

/// Handles the call of an operator whose role is still valid.
pub(super) async fn call(
    api: &Arc<Api>,
    request: Request<MeteredBody<Incoming>>,
    caller: Caller,
    auth: &Arc<ConnectionAuth>,
) -> Response<Body> {
    let Some(endpoint) = endpoints::find_rpc(request.uri().path()) else {
        return Status::unimplemented(
            "unknown gRPC method: the admin listener serves only `tollgate.v1.Admin`",
        )
        .into_http();
    };
    if let Err(forbidden) = endpoints::authorize(endpoint, &caller) {
        return refuse(forbidden.into());
    }
    if let Err(refusal) = api.refuse_at_agent(endpoint) {
        return Status::from(DecisionApiError::from(refusal)).into_http();
    }
    let call = Call { caller, headers: request.headers().clone() };
    let (auth, headers) = (Arc::clone(auth), request.headers().clone());
    let authorize = move || auth.caller_of(endpoint, &headers).map(drop);
    let service = GrpcService { api: Arc::clone(api), endpoint, call };
    let mut server = AdminServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let Ok(response) = server
        .call(request.map(|body| ReauthBody { body: TimeoutBody::new(body), authorize }))
        .await;
    response
}

/// Refuses an unauthorized call, identically for every method.
pub(super) fn refuse(refusal: AccessError) -> Response<Body> {
    Status::from(DecisionApiError::from(refusal)).into_http()
}

/// A body that reauthorizes its sender at the end, before any method runs.
struct ReauthBody<B, J> {
    body: B,
    authorize: J,
}

impl<B, J> HttpBody for ReauthBody<B, J>
where
    B: HttpBody<Error = StdError> + Unpin,
    J: Fn() -> Result<(), AccessError> + Unpin,
{
    type Data = B::Data;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, StdError>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        // End of stream, or trailers.
        let is_end =
            frame.as_ref().is_none_or(|frame| frame.as_ref().is_ok_and(Frame::is_trailers));
        if is_end && let Err(refusal) = (this.authorize)() {
            return Poll::Ready(Some(Err(Status::from(DecisionApiError::from(refusal)).into())));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;
    use http_body_util::{BodyExt as _, StreamBody};
    use tollgate_registry::access::AuthnError;

    use super::*;

    #[tokio::test]
    async fn body_fails_after_role_is_lost() {
        for (frames, result, is_ok) in [
            (1, Ok(()), true),
            (1, Err(AccessError::Unauthenticated(AuthnError::CertificateExpired)), false),
            (0, Err(AccessError::Unauthenticated(AuthnError::CertificateExpired)), false),
        ] {
            let frame = |_| Ok::<_, StdError>(Frame::data(Bytes::from_static(b"a")));
            let body = StreamBody::new(stream::iter((0..frames).map(frame)));
            let read = ReauthBody { body, authorize: || result }.collect().await;
            assert_eq!(read.is_ok(), is_ok, "{frames} {result:?}");
            let status = read.err().map(|error| Status::from_error(error).code());
            assert_eq!(status, (!is_ok).then_some(tonic::Code::Unauthenticated));
        }
    }
}
