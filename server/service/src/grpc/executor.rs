//! Runs calls on their connection's core, and bounds what pending calls may hold.
//!
//! Most calls complete on the first poll and cost nothing here. One that waits, for its message or
//! for the peer to read the response, holds part of the process's budget and has a timeout, so
//! abandoned calls do not pile up.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::Executor;
use pin_project_lite::pin_project;
use tokio::time::Sleep;
use tollgate_listen::budget::{BudgetError, BudgetPermit, MemoryBudget};
use tollgate_listen::call_peer;
use tollgate_runtime::connections::{Connection, RequestGuard};
use tollgate_runtime::stream::Peer;
use tollgate_runtime::time_slice::Owner;

use crate::decision_api::STREAM_IDLE_MAX;

/// Memory of a pending call besides its message: 16 KiB of head and its own state.
const CALL_BYTES: usize = 16 * 1_024;

/// Memory of a stream that follows one HTTP request, and keeps no head.
const STREAM_BYTES: usize = 8 * 1_024;

/// Calls of each connection that may wait outside the budget: a caller with one or two in flight is
/// served whatever others hold. The bound on connections bounds these, too.
const FREE_CALLS: u32 = 2;

/// Streams responses for as long as the caller stays.
const WATCH: &str = "/grpc.health.v1.Health/Watch";

/// Streams responses for as long as the caller sends requests.
pub(super) const CHECK_STREAM: &str = "/tollgate.v1.Decisions/CheckStream";

/// An agent's stream of decisions.
pub(super) const DECIDE_STREAM: &str = "/tollgate.agent.v1.Agents/DecideStream";

/// A standalone edge's stream of ext_authz checks.
pub(super) const EXCHANGE: &str = "/tollgate.edge.v1.Checks/Exchange";

/// An edge has one as long as it runs.
const ATTACH: &str = "/tollgate.edge.v1.Edges/Attach";

/// A stream stalled this long is reset: its caller is not reading. Longer than the idle timeout,
/// which closes a stream cleanly.
const STREAM_STUCK_MAX: Duration = STREAM_IDLE_MAX.saturating_mul(2);

/// The state that the calls of one connection share.
#[derive(Clone, Debug)]
pub struct CallExecutor(Rc<Shared>);

#[derive(Debug)]
struct Shared {
    budget: MemoryBudget,
    /// The connection whose time slices they use.
    owner: Owner,
    /// How long a call may wait.
    wait_max: Duration,
    /// Calls that wait now.
    waiting: Cell<u32>,
    /// Whether the call that is being polled has begun a download.
    is_download: Cell<bool>,
    /// Whether the call that is being polled was told that it may wait.
    may_wait: Cell<bool>,
    /// The default source of the calls.
    peer: Option<Peer>,
    /// Each call marks the connection as used.
    connection: Connection,
}

/// A call's timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallTimeout {
    /// A fixed time for the message to arrive and the response to be read.
    Fixed,
    /// The longest time without anything sent or read.
    Idle(Duration),
    /// No timeout.
    Never,
}

impl CallTimeout {
    pub(super) fn for_path(path: &str) -> Self {
        match path {
            CHECK_STREAM | DECIDE_STREAM | EXCHANGE | ATTACH => Self::Idle(STREAM_STUCK_MAX),
            WATCH => Self::Never,
            _ => Self::Fixed,
        }
    }
}

impl CallExecutor {
    /// An executor for one connection. Each call may wait for `wait_max`, holding part of `budget`.
    pub fn new(budget: MemoryBudget, wait_max: Duration) -> Self {
        Self::for_connection(budget, wait_max, None, Connection::default())
    }

    /// The same for calls that mark their connection as used, and know its peer.
    pub(super) fn for_connection(
        budget: MemoryBudget,
        wait_max: Duration,
        peer: Option<Peer>,
        connection: Connection,
    ) -> Self {
        Self(Rc::new(Shared {
            budget,
            owner: Owner::current(),
            wait_max,
            waiting: Cell::new(0),
            is_download: Cell::new(false),
            may_wait: Cell::new(false),
            peer,
            connection,
        }))
    }

    /// Lets the current call run for as long as its response advances.
    pub fn allow_download(&self) {
        self.0.is_download.set(true);
    }

    pub(super) fn budget(&self) -> MemoryBudget {
        self.0.budget
    }

    /// Marks the connection as used.
    pub(super) fn touch_connection(&self) {
        self.0.connection.touch();
    }

    /// Whether a call is in flight; those that need not wait finish on the first poll.
    pub(super) fn has_pending(&self) -> bool {
        self.0.waiting.get() > 0
    }

    /// Whether the current call may wait. If so, it does even if another core takes the rest of the
    /// budget first: it could then only be reset, and Envoy would forward its request.
    pub(super) fn check_capacity(&self) -> Result<(), BudgetError> {
        if self.0.waiting.get() >= FREE_CALLS {
            self.0.budget.check_capacity(CALL_BYTES)?;
        }
        self.0.may_wait.set(true);
        Ok(())
    }

    /// Bounds a call, for a task that polls it.
    pub(super) fn task<F: Future>(&self, call: F, timeout: CallTimeout) -> CallTask<F> {
        CallTask { call, calls: self.clone(), timeout, wait: None }
    }

    /// Runs a call in a task of its own, on the core that the connection lives on.
    #[expect(clippy::disallowed_methods, reason = "a call ends with its connection")]
    pub(super) fn spawn(&self, call: impl Future + 'static, timeout: CallTimeout) {
        tokio::task::spawn_local(self.task(call, timeout));
    }

    /// Makes room for a stream that lasts as long as its HTTP request.
    pub(super) fn reserve_stream(&self) -> Result<BudgetPermit, BudgetError> {
        let Shared { waiting, budget, .. } = &*self.0;
        if waiting.get() < FREE_CALLS {
            Ok(budget.empty_permit())
        } else {
            budget.acquire(STREAM_BYTES)
        }
    }

    /// Like [`Self::spawn`], for a stream that has its own timeouts, and holds the result of
    /// [`Self::reserve_stream`].
    #[expect(clippy::disallowed_methods, reason = "a stream ends with its connection")]
    pub(super) fn spawn_stream(&self, call: impl Future + 'static) {
        let in_use = Some(self.0.connection.start_request());
        let wait = WaitState { _waiting: self.wait_with(None), _in_use: in_use, timer: None };
        let calls = self.clone();
        let wait = Some(Box::new(wait));
        tokio::task::spawn_local(CallTask { call, calls, timeout: CallTimeout::Never, wait });
    }

    /// Counts one more call as waiting until the result is dropped.
    fn wait(&self, bytes: usize) -> Result<WaitGuard, BudgetError> {
        let Shared { waiting, budget, .. } = &*self.0;
        let held = (waiting.get() >= FREE_CALLS).then(|| budget.acquire(bytes)).transpose()?;
        Ok(self.wait_with(held))
    }

    fn wait_with(&self, held: Option<BudgetPermit>) -> WaitGuard {
        self.0.waiting.update(|waiting| waiting + 1);
        WaitGuard { calls: self.clone(), _held: held }
    }
}

/// A call that waits.
#[derive(Debug)]
struct WaitGuard {
    calls: CallExecutor,
    _held: Option<BudgetPermit>,
}

impl Drop for WaitGuard {
    fn drop(&mut self) {
        self.calls.0.waiting.update(|waiting| waiting.saturating_sub(1));
    }
}

/// For listeners that hyper serves.
impl<F: Future + 'static> Executor<F> for CallExecutor {
    fn execute(&self, call: F) {
        self.spawn(call, CallTimeout::Fixed);
    }
}

pin_project! {
    /// A running call, bounded by budget and timeout if it has to wait. Dropping it early resets
    /// its stream. A task is allocated and moved for every call, so this holds the call once and
    /// little else.
    pub(super) struct CallTask<F> {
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

impl<F: Future> Future for CallTask<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        this.calls.0.owner.set_current();
        let call = this.call;
        let is_done = call_peer::sync_scope(this.calls.0.peer, || call.poll(cx)).is_ready();
        if this.calls.0.is_download.take() {
            *this.timeout = CallTimeout::Idle(this.calls.0.wait_max);
        }
        if is_done {
            return Poll::Ready(());
        }
        let may_wait = this.calls.0.may_wait.take();
        let wait = match this.wait {
            Some(wait) => wait,
            None => {
                let waiting = match this.calls.wait(CALL_BYTES) {
                    Ok(waiting) => waiting,
                    Err(_) if may_wait => this.calls.wait_with(None),
                    Err(_) => return Poll::Ready(()),
                };
                let length = match this.timeout {
                    CallTimeout::Fixed => Some(this.calls.0.wait_max),
                    CallTimeout::Idle(length) => Some(*length),
                    CallTimeout::Never => None,
                };
                let timer = length.map(|length| Box::pin(tokio::time::sleep(length)));
                // A health watch does not count as using the connection; a stream does when it
                // progresses.
                let is_used = matches!(this.timeout, CallTimeout::Fixed);
                let in_use = is_used.then(|| this.calls.0.connection.start_request());
                this.wait.insert(Box::new(WaitState { _waiting: waiting, _in_use: in_use, timer }))
            }
        };
        let Some(timer) = &mut wait.timer else { return Poll::Pending };
        if timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        if let CallTimeout::Idle(length) = this.timeout {
            // It was woken, so something has moved.
            this.calls.0.connection.touch();
            *timer = Box::pin(tokio::time::sleep(*length));
            return timer.as_mut().poll(cx);
        }
        Poll::Pending
    }
}

#[cfg(test)]
#[path = "executor_tests.rs"]
mod tests;
