//! Bounds work that runs at once, and lets the rest wait in a line for each caller.
//!
//! A caller's work passes its own line before the common one. However much it has waiting, only a
//! few of its jobs thus stand before another caller's.

use std::collections::HashMap;
use std::future::pending;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::CallerId;

/// The turns of all callers. It does not bound the number of waiters.
#[derive(Debug)]
pub struct Turns {
    all: Arc<Semaphore>,
    each_max: usize,
    /// A caller's line exists while it has a turn or waits for one.
    lines: Mutex<HashMap<CallerId, Weak<Semaphore>>>,
}

/// The right to run, until this is dropped.
#[derive(Debug)]
pub struct Turn {
    _common: OwnedSemaphorePermit,
    _own: OwnedSemaphorePermit,
}

impl Turns {
    /// Lets `all_max` jobs run at once, of which one caller has at most `each_max`.
    pub fn new(all_max: usize, each_max: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(all_max)), each_max, lines: Mutex::default() }
    }

    /// Waits for the caller's next turn.
    pub async fn wait(&self, caller: CallerId) -> Turn {
        let own = acquire(self.line(caller)).await;
        Turn { _common: acquire(Arc::clone(&self.all)).await, _own: own }
    }

    fn line(&self, caller: CallerId) -> Arc<Semaphore> {
        let mut lines = self.lines.lock();
        if let Some(line) = lines.get(&caller).and_then(Weak::upgrade) {
            return line;
        }
        if lines.len() == lines.capacity() {
            lines.retain(|_, line| line.strong_count() > 0);
            // Keeps the next such scan far away.
            let open = lines.len();
            lines.reserve(open);
        }
        let line = Arc::new(Semaphore::new(self.each_max));
        lines.insert(caller, Arc::downgrade(&line));
        line
    }
}

async fn acquire(semaphore: Arc<Semaphore>) -> OwnedSemaphorePermit {
    match semaphore.acquire_owned().await {
        Ok(permit) => permit,
        // Nobody closes it.
        Err(_) => pending().await,
    }
}
