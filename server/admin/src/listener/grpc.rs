//! gRPC on the admin listeners: who may call which method, before its message is read and once it is there.
//!
//! A method that has no row in the table of verbs does not exist, whatever the generated code knows.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::{Request, Response};
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;
use tollgate_listen::budget::Metered;
use tollgate_proto::v1::admin_server::AdminServer;
use tollgate_registry::access::{Caller, Refusal};
use tollgate_service::grpc::Arriving;
use tollgate_service::native::Failure;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use tower::Service as _;

use super::standing::Standing;
use crate::{Api, GrpcService};

/// Bytes of a message: a search's domain and text, of which no label holds more.
const MESSAGE_BYTES_MAX: usize = 64 * 1_024;

/// Answers a call of somebody with a role, as long as `standing` gives it.
pub(super) async fn call(
    api: &Arc<Api>,
    mut request: Request<Metered<Incoming>>,
    caller: Caller,
    standing: &Arc<Standing>,
) -> Response<Body> {
    let Some(verb) = crate::find_rpc(request.uri().path()) else {
        return Status::unimplemented("the admin listener has no such gRPC method").into_http();
    };
    if let Err(forbidden) = caller.expect_role(verb.role) {
        return refuse(forbidden.into());
    }
    request.extensions_mut().insert(caller);
    let (standing, headers, role) = (Arc::clone(standing), request.headers().clone(), verb.role);
    let judge = move || standing.caller_as(role, &headers).map(drop);
    let service = GrpcService::new(Arc::clone(api));
    let mut server = AdminServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let Ok(answer) =
        server.call(request.map(|body| Judged { body: Arriving::new(body), judge })).await;
    answer
}

/// Answers a call of somebody without, the same for every method.
pub(super) fn refuse(refusal: Refusal) -> Response<Body> {
    Status::from(Failure::from(refusal)).into_http()
}

/// A message at whose end its sender is judged again: no method runs before that.
struct Judged<B, J> {
    body: B,
    judge: J,
}

impl<B, J> HttpBody for Judged<B, J>
where
    B: HttpBody<Error = StdError> + Unpin,
    J: Fn() -> Result<(), Refusal> + Unpin,
{
    type Data = B::Data;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, StdError>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        // The end, or trailers, which stand there.
        let is_over =
            frame.as_ref().is_none_or(|frame| frame.as_ref().is_ok_and(Frame::is_trailers));
        if is_over && let Err(refusal) = (this.judge)() {
            return Poll::Ready(Some(Err(Status::from(Failure::from(refusal)).into())));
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
    use tollgate_registry::access::Rejected;

    use super::*;

    #[tokio::test]
    async fn a_message_whose_sender_has_lost_its_role_does_not_end_well() {
        for (frames, judged, is_whole) in [
            (1, Ok(()), true),
            (1, Err(Refusal::Rejected(Rejected::Ended)), false),
            (0, Err(Refusal::Rejected(Rejected::Ended)), false),
        ] {
            let frame = |_| Ok::<_, StdError>(Frame::data(Bytes::from_static(b"a")));
            let body = StreamBody::new(stream::iter((0..frames).map(frame)));
            let read = Judged { body, judge: || judged }.collect().await;
            assert_eq!(read.is_ok(), is_whole, "{frames} {judged:?}");
            let status = read.err().map(|error| Status::from_error(error).code());
            assert_eq!(status, (!is_whole).then_some(tonic::Code::Unauthenticated));
        }
    }
}
