//! HOT PATH: starts the calls of one connection.
//!
//! Envoy's unary calls run in the connection's own task, so a read of the socket is answered with
//! one write and no task is made. Every other call gets a task, in which `tonic` answers it.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use h2::RecvStream;
use h2::server::SendResponse;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Request, Response};
use tollgate_admin_api::role::PermissionSet;
use tollgate_edge::OpenBodies;
use tollgate_listen::budget::MeteredBody;
use tollgate_proto::grpc::reject_non_grpc;
use tollgate_registry::access::Gate;
use tollgate_runtime::boxed::pin_in_place;
use tonic::Status;
use tonic::body::Body;

use super::executor::{CallExecutor, CallTask, CallTimeout};
use super::fail_closed::{Protocol, Refusal, SHOULD_RATE_LIMIT};
use super::gated_body::GatedBody;
use super::recv_body::RecvBody;
use super::responder::{Interrupted, Responder};
use super::router::HEALTH;
use super::unary::{HEAD_BYTES_MAX, UnaryMethod, UnaryServices};
use super::{RateLimit, Router};
use crate::origin::Origin;

/// Header fields of a call. Envoy sends about ten; each costs about 100 bytes of memory, though a
/// single byte of a compressed head can stand for one.
const FIELDS_MAX: usize = 100;

/// The only calls that need the caller's origin; others skip that cost.
const NEED_ORIGIN: [&str; 2] = ["/tollgate.v1.Decisions/Reserve", "/tollgate.v1.Decisions/Extend"];

/// The calls of one connection.
pub(super) struct Calls {
    handlers: Rc<Handlers>,
    /// Unary calls that have not finished.
    unary: FuturesUnordered<CallTask<LocalBoxFuture<'static, ()>>>,
}

/// The services that handle a connection's calls.
struct Handlers {
    router: Router,
    unary: UnaryServices,
    executor: CallExecutor,
    bodies: Rc<OpenBodies>,
    /// The address of a connection without other credentials.
    origin: Option<Origin>,
    /// Absent if anonymous callers are always served.
    gate: Option<Arc<Gate>>,
}

/// A call whose head has arrived.
struct Call {
    head: Parts,
    body: RecvBody,
    responder: Responder,
}

impl Calls {
    pub(super) fn new(
        router: Router,
        executor: CallExecutor,
        origin: Option<Origin>,
        gate: Option<Arc<Gate>>,
    ) -> Self {
        let unary = router.unary_services();
        let handlers = Handlers { router, unary, executor, bodies: Rc::default(), origin, gate };
        Self { handlers: Rc::new(handlers), unary: FuturesUnordered::new() }
    }

    pub(super) fn bodies(&self) -> Rc<OpenBodies> {
        Rc::clone(&self.handlers.bodies)
    }

    /// Starts a call; a unary one runs in the next [`Self::poll`].
    pub(super) fn start(&self, request: Request<RecvStream>, response: SendResponse<Bytes>) {
        let (head, body) = request.into_parts();
        let mut call =
            Call { head, body: RecvBody::new(body), responder: Responder::new(response) };
        let handlers = Rc::clone(&self.handlers);
        if call.head.headers.len() > FIELDS_MAX {
            let status = Status::resource_exhausted(format!(
                "the request has more than {FIELDS_MAX} headers"
            ));
            return handlers.refuse(call, status);
        }
        let mut verified = None;
        if let Some(gate) = &handlers.gate
            && gate.is_closed()
            && let Some(response) =
                refusal(gate, &handlers.unary.rate_limit, &mut call, &mut verified)
        {
            return handlers.send(call.responder, response);
        }
        handlers.executor.touch_connection();
        let method = UnaryMethod::for_head(&call.head);
        // A future for each, so that the smaller does not take the size of the larger.
        let unary: LocalBoxFuture<'static, ()> =
            match method.filter(|_| call.body.peek_complete().is_some()) {
                Some(UnaryMethod::ShouldRateLimit) => {
                    pin_in_place(|| run_unary(handlers, call, UnaryServices::should_rate_limit))
                }
                Some(UnaryMethod::Check) => {
                    pin_in_place(|| run_unary(handlers, call, UnaryServices::check))
                }
                Some(UnaryMethod::Authorize) if handlers.unary.authorize_api.permits(verified) => {
                    pin_in_place(|| run_unary(handlers, call, UnaryServices::authorize::<true>))
                }
                Some(UnaryMethod::Authorize) => {
                    pin_in_place(|| run_unary(handlers, call, UnaryServices::authorize::<false>))
                }
                None => return handlers.route(call),
            };
        self.unary.push(self.handlers.executor.task(unary, CallTimeout::Fixed));
    }

    /// Runs the unary calls that can proceed.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = self.unary.poll_next_unpin(cx) {}
    }
}

/// The response to a call that the gate refuses. Probes cannot send credentials, so they pass.
/// `verified` gets the permissions of an admitted token.
fn refusal(
    gate: &Gate,
    service: &RateLimit,
    call: &mut Call,
    verified: &mut Option<PermissionSet>,
) -> Option<Response<Body>> {
    let head = &call.head;
    let path = head.uri.path();
    if path.starts_with(HEALTH) {
        return None;
    }
    // A gRPC error has the status 200, which would allow a misdirected forward-auth request.
    if let Some(response) = reject_non_grpc(&head.method, &head.headers) {
        return Some(response);
    }
    let error = gate.admit(Gate::token(&head.headers)).map(|found| *verified = found).err()?;
    Some(Protocol::of(path).refuse_caller(service, error, call.body.arrived()))
}

fn head_bytes(head: &Parts) -> usize {
    let target = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let fields = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
    target + fields.sum::<usize>()
}

/// Answers a call whose body is complete, or routes it if `answer` declines.
#[expect(clippy::manual_async_fn, reason = "an async fn would hold its arguments twice")]
fn run_unary(
    handlers: Rc<Handlers>,
    mut call: Call,
    answer: impl AsyncFnOnce(&UnaryServices, &http::HeaderMap, &[u8]) -> Option<Result<Bytes, Status>>,
) -> impl Future<Output = ()> {
    async move {
        let response = {
            let body = call.body.complete().unwrap_or_default();
            let handler = pin!(answer(&handlers.unary, &call.head.headers, body));
            call.responder.run_handler(handler, &handlers.executor).await
        };
        match response {
            Ok(Some(Ok(frame))) => {
                let headers = std::mem::take(&mut call.head.headers);
                // The caller may be gone.
                drop(call.responder.send_frame(headers, frame).await);
            }
            Ok(Some(Err(status))) => handlers.send(call.responder, status.into_http()),
            Ok(None) => handlers.route(call),
            Err(Interrupted::OverBudget(error)) => handlers.refuse(call, error.into()),
            Err(Interrupted::Reset) => {}
        }
    }
}

impl Handlers {
    /// Has `tonic` answer a call, in a task.
    fn route(self: Rc<Self>, mut call: Call) {
        if head_bytes(&call.head) > HEAD_BYTES_MAX {
            let status = Status::resource_exhausted(format!(
                "the call's headers exceed {HEAD_BYTES_MAX} bytes"
            ));
            let is_grpc = reject_non_grpc(&call.head.method, &call.head.headers).is_none();
            if !is_grpc || Protocol::of(call.head.uri.path()) != Protocol::RateLimit {
                return self.refuse(call, status);
            }
            // A client can cause this with its `tracestate`, so the denial must have the call's mode
            // even if the message is still under way. The long head is not kept meanwhile.
            let request = Request::post(SHOULD_RATE_LIMIT).header(CONTENT_TYPE, "application/grpc");
            let Ok(request) = request.extension(Refusal(status.clone())).body(()) else {
                return self.refuse(call, status);
            };
            call.head = request.into_parts().0;
        }
        let Call { mut head, body, mut responder } = call;
        if let Some(response) = reject_non_grpc(&head.method, &head.headers) {
            return self.send(responder, response);
        }
        let path = head.uri.path();
        let protocol = Protocol::of(path);
        if protocol == Protocol::ExtProc {
            return self.process(Call { head, body, responder });
        }
        let timeout = CallTimeout::for_path(path);
        if let Some(origin) = self.origin.filter(|_| NEED_ORIGIN.contains(&path)) {
            head.extensions.insert(origin);
        }
        let budget = self.executor.budget();
        let body = body.into_streamed(&self.bodies, &head.headers);
        let body = match timeout {
            CallTimeout::Idle(_) => MeteredBody::grpc_stream(body, budget),
            CallTimeout::Fixed | CallTimeout::Never => MeteredBody::grpc(body, budget),
        };
        let handler = match &self.gate {
            Some(gate) if matches!(timeout, CallTimeout::Idle(_)) => {
                let token = Gate::token(&head.headers).cloned();
                let body = GatedBody { body, gate: Arc::clone(gate), token };
                self.router.call(Request::from_parts(head, body))
            }
            _ => self.router.call(Request::from_parts(head, body)),
        };
        let handlers = Rc::clone(&self);
        let call = async move {
            let response = responder.run_handler(pin!(handler), &handlers.executor).await;
            let response = match response {
                Ok(Ok(response)) => response,
                Err(Interrupted::OverBudget(error)) => {
                    protocol.refuse(&handlers.unary.rate_limit, error.into(), None)
                }
                Err(Interrupted::Reset) => return,
            };
            // The caller may be gone.
            drop(responder.send(response).await);
        };
        self.executor.spawn(call, timeout);
    }

    /// Serves a stream of ext_proc, in a task.
    fn process(&self, mut call: Call) {
        let permit = match self.executor.reserve_stream() {
            Ok(permit) => permit,
            Err(error) => return self.refuse(call, error.into()),
        };
        // The caller may be gone.
        let Ok(sender) = call.responder.open() else { return };
        let body = call.body.into_streamed(&self.bodies, &call.head.headers);
        let stream =
            Arc::clone(&self.router.processor).serve(&call.head.headers, body, sender, permit);
        self.executor.spawn_stream(stream);
    }

    /// Fails a call with a status; one of Envoy gets a denial.
    fn refuse(&self, call: Call, status: Status) {
        let Call { head, mut body, responder } = call;
        let body = body.arrived();
        let rejection = reject_non_grpc(&head.method, &head.headers);
        let refuse = || Protocol::of(head.uri.path()).refuse(&self.unary.rate_limit, status, body);
        self.send(responder, rejection.unwrap_or_else(refuse));
    }

    fn send(&self, mut responder: Responder, response: Response<Body>) {
        // The caller may be gone.
        self.executor
            .spawn(async move { drop(responder.send(response).await) }, CallTimeout::Fixed);
    }
}

#[cfg(test)]
#[path = "calls_tests.rs"]
mod tests;
