//! The task that renews and releases slots. It has at most two jobs for each slot.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};
use tollgate_core::reservation::{HOLD_MAX, HOLD_MIN, HOLD_TERM};

use crate::{Decide, Error, Reason, Ticket, clock};

/// Leaves four fifths of a term for retries.
const RENEWALS_PER_TERM: u32 = 5;

/// The longest wait after a failed call: about one election.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Calls in flight: a quarter of a client's default `in_flight_max`.
const CALLS_MAX: usize = 256;

/// Reports the first attempt of a release.
pub(super) type ReleaseSender = oneshot::Sender<Result<(), Error>>;

/// A call and the time at which it is due.
pub(super) struct Job {
    due: Instant,
    action: Action,
}

enum Action {
    /// Repeats while the guard exists.
    Renew(Weak<Hold>),
    Release {
        ticket: Ticket,
        expiry: Instant,
        waiter: Option<ReleaseSender>,
    },
}

impl Job {
    /// The renewal that follows a successful call.
    pub(super) fn renew(hold: &Arc<Hold>, sent_at: Instant) -> Self {
        Self { due: sent_at + hold.interval(sent_at), action: Action::Renew(Arc::downgrade(hold)) }
    }

    pub(super) fn release(hold: &Hold, waiter: Option<ReleaseSender>) -> Self {
        let (ticket, expiry) = (hold.ticket.clone(), *hold.expiry.borrow());
        Self { due: clock::now(), action: Action::Release { ticket, expiry, waiter } }
    }

    /// Makes the call, and returns the next one.
    async fn run(self, decider: impl Decide) -> Option<Self> {
        match self.action {
            Action::Renew(hold) => renew(&decider, &hold.upgrade()?).await,
            Action::Release { ticket, expiry, waiter } => {
                let result = match decider.cancel(&ticket).await {
                    Err(error) if !is_gone(&error) => Err(error),
                    _ => Ok(()),
                };
                let is_transient = result.as_ref().is_err_and(Error::is_unavailable);
                if let Some(waiter) = waiter {
                    drop(waiter.send(result));
                }
                let due = clock::now() + RETRY_DELAY;
                let action = Action::Release { ticket, expiry, waiter: None };
                (is_transient && due < expiry).then_some(Self { due, action })
            }
        }
    }
}

/// The state that a guard shares with the task.
#[derive(Debug)]
pub(super) struct Hold {
    pub(super) ticket: Ticket,
    /// Measured from when a call was sent, so that it precedes the node's expiry.
    pub(super) expiry: watch::Sender<Instant>,
}

impl Hold {
    pub(super) fn new(ticket: Ticket, sent_at: Instant) -> Self {
        Self { expiry: watch::Sender::new(sent_at + ticket.ends_after().min(HOLD_MAX)), ticket }
    }

    pub(super) fn is_expired(&self) -> bool {
        *self.expiry.borrow() <= clock::now()
    }

    /// The time to the next renewal, which shrinks with the rest of the term.
    fn interval(&self, from: Instant) -> Duration {
        let left = self.expiry.borrow().saturating_duration_since(from);
        left.clamp(HOLD_MIN, HOLD_TERM) / RENEWALS_PER_TERM
    }
}

/// Starts the task. It ends when it has neither senders nor jobs.
pub(super) fn start(decider: impl Decide) -> UnboundedSender<Job> {
    let (sender, jobs) = mpsc::unbounded_channel();
    tokio::spawn(schedule(decider, jobs));
    sender
}

async fn schedule(decider: impl Decide, mut jobs: UnboundedReceiver<Job>) {
    let (mut queue, mut calls) = (BTreeMap::<(Instant, u64), Job>::new(), JoinSet::new());
    for number in 0_u64.. {
        let now = clock::now();
        while calls.len() < CALLS_MAX
            && let Some(first) = queue.first_entry()
            && first.get().due <= now
        {
            calls.spawn(first.remove().run(decider.clone()));
        }
        let due = queue.values().next().map(|job| job.due).filter(|_| calls.len() < CALLS_MAX);
        let job = tokio::select! {
            Some(job) = jobs.recv() => Some(job),
            Some(next) = calls.join_next() => next.ok().flatten(),
            () = sleep_until(due.unwrap_or(now)), if due.is_some() => None,
            else => return,
        };
        queue.extend(job.map(|job| ((job.due, number), job)));
    }
}

async fn renew(decider: &impl Decide, hold: &Arc<Hold>) -> Option<Job> {
    if hold.is_expired() {
        return None;
    }
    let sent_at = clock::now();
    // Whatever the client's timeout, a call that hangs must leave time for another.
    let deadline = sent_at + hold.interval(sent_at) * 2;
    let result = timeout_at(deadline, decider.extend(&hold.ticket, hold.ticket.ends_after())).await;
    match result {
        // A guard that has reported its loss stays lost.
        _ if hold.is_expired() => None,
        Ok(Ok(granted)) => {
            hold.expiry.send_replace(sent_at + granted.min(HOLD_MAX));
            Some(Job::renew(hold, sent_at))
        }
        Ok(Err(error)) if is_gone(&error) => {
            hold.expiry.send_replace(sent_at);
            None
        }
        Ok(Err(_)) | Err(_) => {
            let retry = Job::renew(hold, sent_at);
            Some(Job { due: retry.due.min(sent_at + RETRY_DELAY), ..retry })
        }
    }
}

fn is_gone(error: &Error) -> bool {
    matches!(error, Error::Refused { reason: Reason::UnknownReservation, .. })
}
