//! Calls on the core of their connection, and what they may cost while they wait.
//!
//! Most calls are answered when they are looked at first and cost nothing here. One that has to
//! wait, for its message or for its peer to take the answer, holds a part of the process's budget
//! and has a time to end in, so that calls that nobody finishes neither pile up nor stay.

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
use tollgate_listen::budget::{Budget, Held, Metered, NoRoom};
use tollgate_listen::source;
use tollgate_runtime::connections::{Connection, InUse};
use tollgate_runtime::stream::Peer;
use tollgate_runtime::turns::Owner;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use super::denying::{Refuse, refusing};
use crate::decide::Origin;
use crate::native::STREAM_IDLE_MAX;

/// What a call may take while it waits, beside its message: 16 KiB of head and its own state.
const CALL_BYTES: usize = 16 * 1_024;

/// Calls of each connection that may wait without room: a caller with one or two in flight is served
/// whatever others hold. The bound on connections bounds these, too.
const FREE_CALLS: u32 = 2;

/// Header fields of a call. Envoy sends about ten; each costs about 100 bytes of memory, though a
/// single byte of a compressed head can stand for one.
const FIELDS_MAX: usize = 100;

/// Its answer streams for as long as the caller wants it to.
const WATCH: &str = "/grpc.health.v1.Health/Watch";

/// Its answers stream for as long as the caller asks.
const CHECK_STREAM: &str = "/tollgate.v1.Decisions/CheckStream";

/// An edge has one as long as it runs.
const ATTACH: &str = "/tollgate.edge.v1.Edges/Attach";

/// The one call that asks where it comes from; others do not pay for the answer.
const RESERVE: &str = "/tollgate.v1.Decisions/Reserve";

/// A stream on which nothing moves for so long is cut off: its caller does not take its answers.
/// Longer than a stream may be silent, which ends it in order.
const STREAM_STUCK_MAX: Duration = STREAM_IDLE_MAX.saturating_mul(2);

/// What the calls of one connection share.
#[derive(Clone, Debug)]
pub struct Calls {
    budget: Budget,
    /// Whose time of the core they take.
    owner: Owner,
    /// How long a call may wait.
    wait_max: Duration,
    /// Calls that wait now.
    waiting: Rc<Cell<u32>>,
    /// When the call that was taken last has to end. hyper takes a call and gives it to its
    /// executor in one step, so the executor finds here what the service has seen.
    ends: Rc<Cell<Ends>>,
    /// Where they come from, if nothing else says it.
    peer: Option<Peer>,
    /// Their connection, which each marks as used.
    own: Rc<Connection>,
}

/// When a call has to end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Ends {
    /// Once it has waited for its message or for its answer to be taken.
    #[default]
    InTime,
    /// Once nothing was sent or taken for so long.
    WhenIdle(Duration),
    /// Whenever its caller wants.
    Never,
}

impl Ends {
    fn of(path: &str) -> Self {
        match path {
            CHECK_STREAM | ATTACH => Self::WhenIdle(STREAM_STUCK_MAX),
            WATCH => Self::Never,
            _ => Self::InTime,
        }
    }
}

impl Calls {
    /// Those of a connection; each may wait as long as `wait_max`, with a part of `budget`.
    pub fn new(budget: Budget, wait_max: Duration) -> Self {
        let ends = Rc::new(Cell::new(Ends::InTime));
        let (waiting, own, owner) = (Rc::default(), Rc::default(), Owner::current());
        Self { budget, owner, wait_max, waiting, ends, peer: None, own }
    }

    /// The same of the connection `own` from `peer`.
    pub(super) fn of(self, peer: Peer, own: Connection) -> Self {
        Self { peer: Some(peer), own: Rc::new(own), ..self }
    }

    /// Whether one is in flight: what need not wait is answered when it is first looked at.
    pub(super) fn are_waiting(&self) -> bool {
        self.waiting.get() > 0
    }

    /// Whether one more call may wait.
    fn room(&self) -> Result<(), NoRoom> {
        if self.waiting.get() < FREE_CALLS { Ok(()) } else { self.budget.room_for(CALL_BYTES) }
    }

    /// Counts one more call as waiting until the result is dropped.
    fn wait(&self) -> Result<Waiting, NoRoom> {
        let waiting = self.waiting.get();
        let held = (waiting >= FREE_CALLS).then(|| self.budget.hold(CALL_BYTES)).transpose()?;
        self.waiting.set(waiting + 1);
        Ok(Waiting { waiting: Rc::clone(&self.waiting), _held: held })
    }

    /// The service as hyper wants it, within these bounds; `origin` is where the connection comes
    /// from that shows nothing else.
    pub(super) fn to<S>(&self, service: S, origin: Option<Origin>) -> Bounded<S> {
        Bounded { service, calls: self.clone(), origin }
    }
}

/// A call that waits.
#[derive(Debug)]
struct Waiting {
    waiting: Rc<Cell<u32>>,
    _held: Option<Held>,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.waiting.set(self.waiting.get().saturating_sub(1));
    }
}

/// Runs a connection's calls on the core that the connection lives on.
impl<F> Executor<F> for Calls
where
    F: Future + 'static,
{
    #[expect(
        clippy::disallowed_methods,
        reason = "hyper owns the call: it ends with its connection"
    )]
    fn execute(&self, call: F) {
        let ends = self.ends.replace(Ends::InTime);
        tokio::task::spawn_local(waited_for(call, self.clone(), ends));
    }
}

pin_project! {
    /// A call that is run; if it has to wait, within the budget and the time. One that is dropped
    /// before its end resets its stream. Tasks are moved and allocated with every call, so this
    /// holds the call once and little beside it.
    struct WaitedFor<F> {
        #[pin]
        call: F,
        calls: Calls,
        ends: Ends,
        wait: Option<Box<Wait>>,
    }
}

/// What a call needs that has to wait.
struct Wait {
    _waiting: Waiting,
    _in_use: Option<InUse>,
    end: Option<Pin<Box<Sleep>>>,
}

fn waited_for<F: Future>(call: F, calls: Calls, ends: Ends) -> WaitedFor<F> {
    WaitedFor { call, calls, ends, wait: None }
}

impl<F: Future> Future for WaitedFor<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        this.calls.owner.begin();
        let call = this.call;
        if source::within(this.calls.peer, || call.poll(cx)).is_ready() {
            return Poll::Ready(());
        }
        let wait = match this.wait {
            Some(wait) => wait,
            None => {
                let Ok(waiting) = this.calls.wait() else { return Poll::Ready(()) };
                let length = match this.ends {
                    Ends::InTime => Some(this.calls.wait_max),
                    Ends::WhenIdle(length) => Some(*length),
                    Ends::Never => None,
                };
                let end = length.map(|length| Box::pin(tokio::time::sleep(length)));
                // Whoever only watches does not use its connection, and a stream does so when it moves.
                let is_used = matches!(this.ends, Ends::InTime);
                let in_use = is_used.then(|| this.calls.own.begin());
                this.wait.insert(Box::new(Wait { _waiting: waiting, _in_use: in_use, end }))
            }
        };
        let Some(end) = &mut wait.end else { return Poll::Pending };
        if end.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        if let Ends::WhenIdle(length) = this.ends {
            // It was woken, so something has moved.
            this.calls.own.touch();
            *end = Box::pin(tokio::time::sleep(*length));
            return end.as_mut().poll(cx);
        }
        Poll::Pending
    }
}

/// A service whose calls are bounded.
#[derive(Debug)]
pub(super) struct Bounded<S> {
    service: S,
    calls: Calls,
    origin: Option<Origin>,
}

impl<S> hyper::service::Service<Request<Incoming>> for Bounded<S>
where
    S: Service<Request<Metered<Incoming>>, Response = Response<Body>, Error = Infallible> + Clone,
    S::Future: Unpin,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answer<S::Future>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        let (calls, refuse) = (self.calls.clone(), refusing(request.uri().path()));
        if request.headers().len() > FIELDS_MAX {
            let message = format!("more than {FIELDS_MAX} header fields");
            let refused = Some(Status::resource_exhausted(message));
            return Answer { call: Err(refused), refuse, calls, waits: false };
        }
        let ends = Ends::of(request.uri().path());
        calls.ends.set(ends);
        if let Some(origin) = self.origin.filter(|_| request.uri().path() == RESERVE) {
            request.extensions_mut().insert(origin);
        }
        calls.own.touch();
        let request = match ends {
            Ends::WhenIdle(_) => request.map(|body| Metered::grpc_stream(body, calls.budget)),
            Ends::InTime | Ends::Never => request.map(|body| Metered::grpc(body, calls.budget)),
        };
        // The services behind it are always ready.
        let call = self.service.clone().call(request);
        Answer { call: Ok(call), refuse, calls, waits: false }
    }
}

/// The head of an answer in the making.
pub(super) struct Answer<F> {
    /// The service's own, or what the call was refused with before it came to that.
    call: Result<F, Option<Status>>,
    refuse: Refuse,
    calls: Calls,
    /// It was looked at before.
    waits: bool,
}

impl<F> Future for Answer<F>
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
        if polled.is_ready() || std::mem::replace(&mut this.waits, true) {
            return polled;
        }
        // Here it can still be told why; the executor, which holds the room, only resets it.
        match this.calls.room() {
            Ok(()) => Poll::Pending,
            Err(no_room) => Poll::Ready(Ok((this.refuse)(no_room.into()))),
        }
    }
}

#[cfg(test)]
#[path = "calls_tests.rs"]
mod tests;
