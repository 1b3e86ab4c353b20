//! Drives futures in tests without a runtime.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// The most polls of a future that nothing wakes.
const POLLS_MAX: u32 = 1_000;

/// Blocks on a future in a test.
pub trait BlockOn: Future + Sized {
    /// Polls until ready; panics after too many polls.
    fn block_on(self) -> Self::Output {
        let (mut this, mut cx) = (pin!(self), Context::from_waker(Waker::noop()));
        for _ in 0..POLLS_MAX {
            if let Poll::Ready(output) = this.as_mut().poll(&mut cx) {
                return output;
            }
        }
        panic!("not done after {POLLS_MAX} polls")
    }
}

impl<F: Future> BlockOn for F {}
