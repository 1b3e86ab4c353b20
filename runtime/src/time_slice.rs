//! Time slicing between a core's connections.
//!
//! A core runs one task at a time, so a call with a thousand checks would stall every other
//! connection. Long work is split, and each piece waits for the [`next`] slice. One slice runs
//! between two socket polls, round-robin by connection or caller, however many calls each has in flight. Short
//! calls never wait, and pay only one store.
//!
//! Nobody may hold a lock while waiting.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use crate::fair_queue::{self, FairQueue};
pub use crate::owner::Owner;
use crate::share::CallerId;

/// Decisions in a slice: about 100 µs.
pub const SLICE_DECISIONS: usize = 32;

/// Message bytes in a slice, which take about as long to decode. Most messages are far smaller.
pub const SLICE_BYTES: usize = 16 * 1_024;

thread_local! {
    /// This core's run queue; `None` on other threads.
    static RUN_QUEUE: RefCell<Option<RunQueue>> = const { RefCell::new(None) };
}

/// Tasks waiting for a time slice.
#[derive(Debug, Default)]
struct RunQueue {
    /// The wakers of the waiting tasks.
    waiting: FairQueue<Option<Waker>>,
    /// The scheduler's waker while the queue is empty.
    scheduler: Option<Waker>,
}

/// Makes this thread a core, and grants slices for as long as it is polled.
///
/// A granted slice need not be used, so a stalled connection blocks no other.
pub(crate) async fn serve() {
    RUN_QUEUE.set(Some(RunQueue::default()));
    loop {
        poll_fn(poll_waiters).await;
        // Yield once for the sockets to be polled and woken tasks to run, and again for them to
        // respond. A response takes several steps, and the slice would otherwise run in between.
        tokio::task::yield_now().await;
        tokio::task::yield_now().await;
        let first = RUN_QUEUE.with_borrow_mut(|queue| queue.as_mut()?.waiting.pop()?);
        if let Some(first) = first {
            first.wake();
        }
    }
}

/// Ready when a task waits for a slice.
fn poll_waiters(cx: &mut Context<'_>) -> Poll<()> {
    RUN_QUEUE.with_borrow_mut(|queue| match queue {
        Some(queue) if queue.waiting.is_empty() => {
            queue.scheduler = Some(cx.waker().clone());
            Poll::Pending
        }
        _ => Poll::Ready(()),
    })
}

/// Waits for this connection's next time slice. Outside a core, yields once.
pub async fn next() {
    wait(Owner::current()).await;
}

/// [`next`] for a caller that may have many connections, which then take one turn together.
pub async fn next_of(caller: CallerId) {
    wait(Owner::from_caller(caller)).await;
}

async fn wait(owner: Owner) {
    match Ticket::take(owner) {
        Some(ticket) => poll_fn(|cx| ticket.poll_granted(cx)).await,
        None => tokio::task::yield_now().await,
    }
}

/// [`next`] for a `poll` function. It can be polled again after each slice.
#[derive(Default)]
pub struct NextSlice {
    /// `None` for the current connection.
    owner: Option<Owner>,
    waiting: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

impl NextSlice {
    /// Like [`next_of`].
    pub fn of(caller: CallerId) -> Self {
        Self { owner: Some(Owner::from_caller(caller)), waiting: None }
    }

    /// Ready when the slice begins.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let owner = self.owner.unwrap_or_else(Owner::current);
        let waiting = self.waiting.get_or_insert_with(|| Box::pin(wait(owner)));
        ready!(waiting.as_mut().poll(cx));
        self.waiting = None;
        Poll::Ready(())
    }
}

tollgate_core::partial_debug!(NextSlice { owner, .. });

/// Waits for a slice if the call is large enough that many like it would monopolize the core.
pub async fn wait_if_large(decisions: usize) {
    if decisions >= SLICE_DECISIONS {
        // Boxed, to keep the futures of small calls small.
        Box::pin(next()).await;
    }
}

/// A position in this core's run queue, until granted or dropped.
#[derive(Debug)]
struct Ticket(fair_queue::Position);

impl Ticket {
    fn take(owner: Owner) -> Option<Self> {
        let (position, scheduler) = RUN_QUEUE.with_borrow_mut(|queue| {
            let queue = queue.as_mut()?;
            Some((queue.waiting.push(owner, 0, None), queue.scheduler.take()))
        })?;
        if let Some(scheduler) = scheduler {
            scheduler.wake();
        }
        Some(Self(position))
    }

    fn poll_granted(&self, cx: &Context<'_>) -> Poll<()> {
        let mut waker = Some(cx.waker().clone());
        let waits = RUN_QUEUE.with_borrow_mut(|queue| {
            let Some(own) = queue.as_mut().and_then(|queue| queue.waiting.get_mut(self.0)) else {
                return false;
            };
            std::mem::swap(own, &mut waker);
            true
        });
        // Drop the waker outside the borrow: dropping the last one may drop a task that holds a
        // ticket.
        drop(waker);
        if waits { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let dequeue =
            |queue: &RefCell<Option<RunQueue>>| queue.borrow_mut().as_mut()?.waiting.remove(self.0);
        // As above.
        drop(RUN_QUEUE.try_with(dequeue));
    }
}

#[cfg(test)]
#[path = "time_slice_tests.rs"]
mod tests;
