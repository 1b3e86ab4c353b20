//! Shares the time of a core between its connections.
//!
//! A core runs one task at a time, so a call with a thousand checks would hold up every other
//! connection. Long work is done in pieces instead, and waits for its [`next`] turn before each: between
//! two looks at the sockets one piece runs, of one connection after the other, however many calls each
//! of them has in flight. Whoever asks for little waits for no turn, and pays a store for all of this.
//!
//! Nobody may hold a lock while waiting.

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

pub use crate::owner::Owner;
use crate::rounds::{self, Rounds};

/// Decisions in a piece of work: about 100 µs.
pub const PIECE_DECISIONS: usize = 32;

/// Bytes of a message in a piece of work: to read them takes about as long. Most messages have a small
/// part of it.
pub const PIECE_BYTES: usize = 16 * 1_024;

thread_local! {
    /// Who waits on this core; absent on a thread that is none.
    static LINE: RefCell<Option<Line>> = const { RefCell::new(None) };
}

/// Those who wait for their turn.
#[derive(Debug, Default)]
struct Line {
    /// Each with what wakes it.
    waiting: Rounds<Option<Waker>>,
    /// Wakes whoever gives turns, while nobody wants any.
    giver: Option<Waker>,
}

/// Makes this thread a core, and gives turns for as long as it is polled.
///
/// Whoever has a turn need not take it: a connection that stands still holds up no other one.
pub(crate) async fn serve() {
    LINE.set(Some(Line::default()));
    loop {
        poll_fn(poll_wanted).await;
        // Comes back after the sockets have been looked at, behind those who have news; and once more when all of
        // them are answered. An answer takes several steps, and the piece would run between two of them.
        tokio::task::yield_now().await;
        tokio::task::yield_now().await;
        let first = LINE.with_borrow_mut(|line| line.as_mut()?.waiting.pop()?);
        if let Some(first) = first {
            first.wake();
        }
    }
}

/// Ready when somebody waits for a turn.
fn poll_wanted(cx: &mut Context<'_>) -> Poll<()> {
    LINE.with_borrow_mut(|line| match line {
        Some(line) if line.waiting.is_empty() => {
            line.giver = Some(cx.waker().clone());
            Poll::Pending
        }
        _ => Poll::Ready(()),
    })
}

/// Waits until it is this connection's turn to do a piece of long work. On a thread that is no core it
/// lets others go on once.
pub async fn next() {
    match Place::take() {
        Some(place) => poll_fn(|cx| place.poll_turn(cx)).await,
        None => tokio::task::yield_now().await,
    }
}

/// Waits for a turn if a call asks for so many decisions that a connection with many such calls would keep
/// the core. Ready at once for others.
pub async fn before(decisions: usize) {
    if decisions >= PIECE_DECISIONS {
        // In a place of its own, so that the others stay small.
        Box::pin(next()).await;
    }
}

/// A place in the line of this core, until its turn has come or this is dropped.
#[derive(Debug)]
struct Place(rounds::Place);

impl Place {
    fn take() -> Option<Self> {
        let (place, giver) = LINE.with_borrow_mut(|line| {
            let line = line.as_mut()?;
            Some((line.waiting.push(Owner::current(), 0, None), line.giver.take()))
        })?;
        if let Some(giver) = giver {
            giver.wake();
        }
        Some(Self(place))
    }

    fn poll_turn(&self, cx: &Context<'_>) -> Poll<()> {
        let mut waker = Some(cx.waker().clone());
        let waits = LINE.with_borrow_mut(|line| {
            let Some(own) = line.as_mut().and_then(|line| line.waiting.at(self.0)) else {
                return false;
            };
            std::mem::swap(own, &mut waker);
            true
        });
        // A waker is dropped only where the line can be used again: a task that ends with its last waker may
        // have a place in it.
        drop(waker);
        if waits { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let leave =
            |line: &RefCell<Option<Line>>| line.borrow_mut().as_mut()?.waiting.remove(self.0);
        // As above.
        drop(LINE.try_with(leave));
    }
}

#[cfg(test)]
#[path = "turns_tests.rs"]
mod tests;
