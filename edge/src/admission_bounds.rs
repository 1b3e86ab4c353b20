//! Bounds the memory of requests whose bodies limits read, or that limits queue.

use tokio::sync::Semaphore;

use crate::buffer::BufferBudget;

/// Requests that one core holds back at once. Further ones are denied as if no limit queued.
const WAITING_MAX: usize = 4_096;

/// One core's bounds on such requests.
#[derive(Debug)]
pub(crate) struct AdmissionBounds {
    /// Bodies are read before authentication, so strangers must not use up the budget of edits.
    pub(crate) buffers: BufferBudget,
    pub(crate) waiting: Semaphore,
}

impl Default for AdmissionBounds {
    fn default() -> Self {
        Self { buffers: BufferBudget::default(), waiting: Semaphore::new(WAITING_MAX) }
    }
}
