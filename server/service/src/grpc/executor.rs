//! Runs calls on their connection's core, and bounds what pending calls may hold.
//!
//! Most calls complete on the first poll and cost nothing here. One that waits, for its message or
//! for the peer to read the response, holds part of the process's budget and has a timeout, so
//! abandoned calls do not pile up.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::rt::Executor;
use pin_project_lite::pin_project;
use tokio::time::Sleep;
use tollgate_listen::budget::{BudgetError, BudgetPermit, MemoryBudget, MeteredBody};
use tollgate_listen::call_peer;
use tollgate_runtime::connections::{Connection, RequestGuard};
use tollgate_runtime::stream::Peer;
use tollgate_runtime::time_slice::Owner;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use super::fail_closed::{RefuseFn, refuser_for};
use crate::native::STREAM_IDLE_MAX;
use crate::origin::Origin;

/// Memory of a pending call besides its message: 16 KiB of head and its own state.
const CALL_BYTES: usize = 16 * 1_024;

/// Calls of each connection that may wait outside the budget: a caller with one or two in flight is
/// served whatever others hold. The bound on connections bounds these, too.
const FREE_CALLS: u32 = 2;

/// Header fields of a call. Envoy sends about ten; each costs about 100 bytes of memory, though a
/// single byte of a compressed head can stand for one.
const FIELDS_MAX: usize = 100;

/// Streams responses for as long as the caller stays.
const WATCH: &str = "/grpc.health.v1.Health/Watch";

/// Streams responses for as long as the caller sends requests.
const CHECK_STREAM: &str = "/tollgate.v1.Decisions/CheckStream";

/// An edge has one as long as it runs.
const ATTACH: &str = "/tollgate.edge.v1.Edges/Attach";

/// The only call that needs the caller's origin; others skip that cost.
const RESERVE: &str = "/tollgate.v1.Decisions/Reserve";

/// A stream stalled this long is reset: its caller is not reading. Longer than the idle timeout,
/// which closes a stream cleanly.
const STREAM_STUCK_MAX: Duration = STREAM_IDLE_MAX.saturating_mul(2);

/// What the calls of one connection share.
#[derive(Clone, Debug)]
pub struct CallExecutor {
    budget: MemoryBudget,
    /// The connection whose time slices they use.
    owner: Owner,
    /// How long a call may wait.
    wait_max: Duration,
    /// Calls that wait now.
    waiting: Rc<Cell<u32>>,
    /// The timeout of the last accepted call. hyper calls the service and then the executor in one
    /// step, so the service passes it through here.
    timeout: Rc<Cell<CallTimeout>>,
    /// The default source of the calls.
    peer: Option<Peer>,
    /// Their connection, which each marks as used.
    connection: Rc<Connection>,
}

/// A call's timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CallTimeout {
    /// A fixed time for the message to arrive and the response to be read.
    #[default]
    Fixed,
    /// This long without anything sent or read.
    Idle(Duration),
    /// No timeout.
    Never,
}

impl CallTimeout {
    fn for_path(path: &str) -> Self {
        match path {
            CHECK_STREAM | ATTACH => Self::Idle(STREAM_STUCK_MAX),
            WATCH => Self::Never,
            _ => Self::Fixed,
        }
    }
}

impl CallExecutor {
    /// An executor for one connection. Each call may wait for `wait_max`, holding part of `budget`.
    pub fn new(budget: MemoryBudget, wait_max: Duration) -> Self {
        let timeout = Rc::new(Cell::new(CallTimeout::Fixed));
        let (waiting, connection, owner) = (Rc::default(), Rc::default(), Owner::current());
        Self { budget, owner, wait_max, waiting, timeout, peer: None, connection }
    }

    /// Sets the connection and its peer.
    pub(super) fn with_connection(self, peer: Peer, connection: Connection) -> Self {
        Self { peer: Some(peer), connection: Rc::new(connection), ..self }
    }

    /// Whether a call is in flight; those that need not wait finish on the first poll.
    pub(super) fn has_pending(&self) -> bool {
        self.waiting.get() > 0
    }

    /// Whether one more call may wait.
    fn check_capacity(&self) -> Result<(), BudgetError> {
        if self.waiting.get() < FREE_CALLS {
            Ok(())
        } else {
            self.budget.check_capacity(CALL_BYTES)
        }
    }

    /// Counts one more call as waiting until the result is dropped.
    fn wait(&self) -> Result<WaitGuard, BudgetError> {
        let waiting = self.waiting.get();
        let held = (waiting >= FREE_CALLS).then(|| self.budget.acquire(CALL_BYTES)).transpose()?;
        self.waiting.set(waiting + 1);
        Ok(WaitGuard { waiting: Rc::clone(&self.waiting), _held: held })
    }

    /// Wraps a service for hyper within these bounds. `origin` is the address of a connection
    /// without other credentials.
    pub(super) fn wrap<S>(&self, service: S, origin: Option<Origin>) -> BoundedService<S> {
        BoundedService { service, calls: self.clone(), origin }
    }
}

/// A call that waits.
#[derive(Debug)]
struct WaitGuard {
    waiting: Rc<Cell<u32>>,
    _held: Option<BudgetPermit>,
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        self.waiting.set(self.waiting.get().saturating_sub(1));
    }
}

/// Runs a connection's calls on the core that the connection lives on.
impl<F> Executor<F> for CallExecutor
where
    F: Future + 'static,
{
    #[expect(
        clippy::disallowed_methods,
        reason = "hyper owns the call: it ends with its connection"
    )]
    fn execute(&self, call: F) {
        let timeout = self.timeout.replace(CallTimeout::Fixed);
        tokio::task::spawn_local(call_task(call, self.clone(), timeout));
    }
}

pin_project! {
    /// A running call, bounded by budget and timeout if it has to wait. Dropping it early resets
    /// its stream. A task is allocated and moved for every call, so this holds the call once and
    /// little else.
    struct CallTask<F> {
        #[pin]
        call: F,
        calls: CallExecutor,
        timeout: CallTimeout,
        wait: Option<Box<WaitState>>,
    }
}

/// The state of a pending call.
struct WaitState {
    _waiting: WaitGuard,
    _in_use: Option<RequestGuard>,
    timer: Option<Pin<Box<Sleep>>>,
}

fn call_task<F: Future>(call: F, calls: CallExecutor, timeout: CallTimeout) -> CallTask<F> {
    CallTask { call, calls, timeout, wait: None }
}

impl<F: Future> Future for CallTask<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        this.calls.owner.set_current();
        let call = this.call;
        if call_peer::sync_scope(this.calls.peer, || call.poll(cx)).is_ready() {
            return Poll::Ready(());
        }
        let wait = match this.wait {
            Some(wait) => wait,
            None => {
                let Ok(waiting) = this.calls.wait() else { return Poll::Ready(()) };
                let length = match this.timeout {
                    CallTimeout::Fixed => Some(this.calls.wait_max),
                    CallTimeout::Idle(length) => Some(*length),
                    CallTimeout::Never => None,
                };
                let timer = length.map(|length| Box::pin(tokio::time::sleep(length)));
                // A health watch does not count as using the connection; a stream does when it
                // progresses.
                let is_used = matches!(this.timeout, CallTimeout::Fixed);
                let in_use = is_used.then(|| this.calls.connection.start_request());
                this.wait.insert(Box::new(WaitState { _waiting: waiting, _in_use: in_use, timer }))
            }
        };
        let Some(timer) = &mut wait.timer else { return Poll::Pending };
        if timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        if let CallTimeout::Idle(length) = this.timeout {
            // It was woken, so something has moved.
            this.calls.connection.touch();
            *timer = Box::pin(tokio::time::sleep(*length));
            return timer.as_mut().poll(cx);
        }
        Poll::Pending
    }
}

/// A service whose calls are bounded.
#[derive(Debug)]
pub(super) struct BoundedService<S> {
    service: S,
    calls: CallExecutor,
    origin: Option<Origin>,
}

impl<S> hyper::service::Service<Request<Incoming>> for BoundedService<S>
where
    S: Service<Request<MeteredBody<Incoming>>, Response = Response<Body>, Error = Infallible>
        + Clone,
    S::Future: Unpin,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoundedFuture<S::Future>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        let (calls, refuse) = (self.calls.clone(), refuser_for(request.uri().path()));
        if request.headers().len() > FIELDS_MAX {
            let message = format!("more than {FIELDS_MAX} header fields");
            let refused = Some(Status::resource_exhausted(message));
            return BoundedFuture { call: Err(refused), refuse, calls, was_polled: false };
        }
        let timeout = CallTimeout::for_path(request.uri().path());
        calls.timeout.set(timeout);
        if let Some(origin) = self.origin.filter(|_| request.uri().path() == RESERVE) {
            request.extensions_mut().insert(origin);
        }
        calls.connection.touch();
        let request = match timeout {
            CallTimeout::Idle(_) => {
                request.map(|body| MeteredBody::grpc_stream(body, calls.budget))
            }
            CallTimeout::Fixed | CallTimeout::Never => {
                request.map(|body| MeteredBody::grpc(body, calls.budget))
            }
        };
        // The services behind it are always ready.
        let call = self.service.clone().call(request);
        BoundedFuture { call: Ok(call), refuse, calls, was_polled: false }
    }
}

/// The future of a response's head.
pub(super) struct BoundedFuture<F> {
    /// The inner service's future, or the status of an early refusal.
    call: Result<F, Option<Status>>,
    refuse: RefuseFn,
    calls: CallExecutor,
    /// Whether it was polled before.
    was_polled: bool,
}

impl<F> Future for BoundedFuture<F>
where
    F: Future<Output = Result<Response<Body>, Infallible>> + Unpin,
{
    type Output = Result<Response<Body>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let polled = match &mut this.call {
            Ok(call) => Pin::new(call).poll(cx),
            Err(refused) => match refused.take() {
                Some(status) => Poll::Ready(Ok((this.refuse)(status))),
                None => Poll::Pending,
            },
        };
        if polled.is_ready() || std::mem::replace(&mut this.was_polled, true) {
            return polled;
        }
        // Here the caller can still get a status; the executor, which holds the budget, can only
        // reset the stream.
        match this.calls.check_capacity() {
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(Ok((this.refuse)(error.into()))),
        }
    }
}

#[cfg(test)]
#[path = "executor_tests.rs"]
mod tests;
