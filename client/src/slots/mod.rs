//! Slots of concurrency limits: reservations that last as long as their guards.

mod renewer;
mod slot;

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::mpsc::UnboundedSender;
use tollgate_core::reservation::HOLD_TERM;

use self::renewer::Job;
pub use self::slot::Slot;
use crate::{Check, Decide, Error, clock};

/// Takes slots of concurrency limits, and keeps them until their guards are dropped.
///
/// Create one for each client, and clone it. One task renews and releases the slots of all clones.
/// The first slot starts that task in its own Tokio runtime, which must have timers enabled.
///
/// ```
/// use tollgate_client::{Check, Slots};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), tollgate_client::Error> {
/// # let client = tollgate_client::testing::Fake::new().concurrent("exports", 1);
///
/// let (slots, check) = (Slots::new(client), Check::limit("exports"));
/// let slot = slots.acquire(&check).await?;
/// assert!(slot.allowed());
/// assert!(!slots.acquire(&check).await?.allowed());
/// slot.release().await?;
/// assert!(slots.acquire(&check).await?.allowed());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Slots<D> {
    decider: D,
    renewer: Arc<Mutex<Option<UnboundedSender<Job>>>>,
}

impl<D: Decide> Slots<D> {
    /// Takes its slots from `decider`.
    pub fn new(decider: D) -> Self {
        Self { decider, renewer: Arc::default() }
    }

    /// Takes one slot for each hit of the check, or returns a denial. It does not wait for a slot.
    ///
    /// [`Check::hold_for`] sets the *term*, for which a slot lasts without a renewal. Default:
    /// 25 s. If you drop this future or it fails, a slot may stay taken for one term.
    ///
    /// # Errors
    /// The same as for [`Decide::reserve`].
    pub async fn acquire(&self, check: &Check) -> Result<Slot, Error> {
        let check = check.clone().hold_for(check.hold_for.unwrap_or(HOLD_TERM));
        let sent_at = clock::now();
        let reservation = self.decider.reserve(&check).await?;
        let decision = reservation.decision().clone();
        Ok(match reservation.ticket() {
            Some(ticket) => Slot::held(decision, ticket.clone(), sent_at, self.renewer()),
            None => Slot::empty(decision),
        })
    }

    /// Starts the task if there is none, or if its runtime has shut down.
    fn renewer(&self) -> UnboundedSender<Job> {
        let mut sender = self.renewer.lock().unwrap_or_else(PoisonError::into_inner);
        sender.take_if(|sender| sender.is_closed());
        sender.get_or_insert_with(|| renewer::start(self.decider.clone())).clone()
    }
}

#[cfg(test)]
mod tests;
