//! The guard of a slot. It makes no calls itself, so that dropping it never blocks.

use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::renewer::{Hold, Job, ReleaseSender};
use crate::{Decision, Error, Reason, Ticket};

/// The result of [`Slots::acquire`](super::Slots::acquire): a decision and, if allowed, the slot.
///
/// The slot is renewed after a fifth of its term, and at least every 5 s. Dropping the guard
/// releases it in the background. Both calls are retried until the term ends.
#[derive(Debug)]
#[must_use = "the slot is released when this guard is dropped"]
pub struct Slot {
    decision: Decision,
    held: Option<(Arc<Hold>, UnboundedSender<Job>)>,
}

impl Slot {
    pub(super) fn empty(decision: Decision) -> Self {
        Self { decision, held: None }
    }

    pub(super) fn held(
        decision: Decision,
        ticket: Ticket,
        sent_at: Instant,
        renewer: UnboundedSender<Job>,
    ) -> Self {
        let hold = Arc::new(Hold::new(ticket, sent_at));
        // Without the task, the slot is lost at the end of its term.
        drop(renewer.send(Job::renew(&hold, sent_at)));
        Self { decision, held: Some((hold, renewer)) }
    }

    /// Whether the request is allowed.
    pub fn allowed(&self) -> bool {
        self.decision.allowed()
    }

    /// The decision.
    pub fn decision(&self) -> &Decision {
        &self.decision
    }

    /// The ticket. `None` for a denial or a fallback decision, which hold no slot.
    ///
    /// A release spends nothing. If the check also matched rate limits, charge them by passing the
    /// ticket to [`Decide::commit`](crate::Decide::commit), which frees the slot too.
    pub fn ticket(&self) -> Option<&Ticket> {
        self.held.as_ref().map(|(hold, _)| &hold.ticket)
    }

    /// Whether another caller may have the slot now: a term has passed without a renewal, or a
    /// renewal found the reservation gone. A guard that never held a slot is never lost.
    pub fn is_lost(&self) -> bool {
        self.held.as_ref().is_some_and(|(hold, _)| hold.is_expired())
    }

    /// Waits until the slot [is lost](Self::is_lost).
    pub async fn lost(&self) {
        let Some((hold, _)) = &self.held else { return std::future::pending().await };
        let mut expiry = hold.expiry.subscribe();
        while !hold.is_expired() {
            let until = *expiry.borrow_and_update();
            let _ = timeout_at(until, expiry.changed()).await;
        }
    }

    /// Releases the slot, and waits until it is free. Releasing a lost slot is not an error.
    ///
    /// # Errors
    /// An error of [`Decide::cancel`](crate::Decide::cancel). If it is transient, the release is
    /// retried in the background.
    pub async fn release(mut self) -> Result<(), Error> {
        if self.held.is_none() {
            return Ok(());
        }
        let (sender, result) = oneshot::channel();
        self.start_release(Some(sender));
        result.await.unwrap_or_else(|_| {
            Err(Error::refused(Reason::Internal, "the task that releases slots has stopped"))
        })
    }

    fn start_release(&mut self, waiter: Option<ReleaseSender>) {
        if let Some((hold, renewer)) = self.held.take() {
            drop(renewer.send(Job::release(&hold, waiter)));
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.start_release(None);
    }
}
