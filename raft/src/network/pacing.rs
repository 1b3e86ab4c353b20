//! Sends a follower at once only what a caller waits for, and the rest in bulk.
//!
//! Callers wait for the entries to a majority. The other followers' entries, and all commits, leave
//! at the end of a short period that all groups share. To Raft this is only a slower network.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{Stream, StreamExt as _};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, Sleep, sleep_until};

use super::followers::{Follower, PERIOD, Period};
use crate::timing;
use crate::types::{LogId, TypeConfig};

type Request = AppendEntriesRequest<TypeConfig>;

/// A group's requests to one follower, merged where they can wait.
pub(super) struct Paced<S> {
    /// `None` once the stream has ended.
    input: Option<S>,
    /// `None` if nothing may wait.
    pub(super) follower: Option<Follower>,
    /// The request that waits for `timer`.
    deferred: Option<Request>,
    /// Whether further entries wait too.
    is_spare: bool,
    timer: Pin<Box<Sleep>>,
    /// The commit that requests name until the end of this period.
    announced: Option<(Option<LogId>, Instant)>,
}

impl<S> Paced<S> {
    pub(super) fn new(input: S, follower: Option<Follower>) -> Self {
        let (input, timer) = (Some(input), Box::pin(sleep_until(timing::now())));
        Self { input, follower, deferred: None, is_spare: false, timer, announced: None }
    }

    /// Names a new commit only once in a period, so that the follower applies entries in bulk.
    fn announce(&mut self, mut request: Request, period_end: Instant) -> Request {
        // Otherwise no later request may come to name it.
        let is_followed = request.leader_commit < request.entries.last().map(|it| it.log_id);
        match self.announced {
            Some((commit, end)) if end == period_end && is_followed => {
                request.leader_commit = commit;
            }
            _ => self.announced = Some((request.leader_commit, period_end)),
        }
        request
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for Paced<S> {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Request>> {
        let this = self.get_mut();
        while let Some(input) = &mut this.input {
            let was_waiting = this.deferred.is_some();
            let is_due = was_waiting && this.timer.as_mut().poll(cx).is_ready();
            // Unless it is polled, the input wakes nobody, and collects its entries in one request.
            if was_waiting && this.is_spare && !is_due {
                return Poll::Pending;
            }
            let request = match input.poll_next_unpin(cx) {
                Poll::Ready(Some(next)) => merge(this.deferred.take(), next),
                Poll::Ready(None) => break,
                Poll::Pending if is_due => return Poll::Ready(this.deferred.take()),
                Poll::Pending => return Poll::Pending,
            };
            let Some(follower) = &this.follower else { return Poll::Ready(Some(request)) };
            let Period { end, is_spare } = follower.period();
            if is_due || !(is_spare || request.entries.is_empty()) {
                return Poll::Ready(Some(this.announce(request, end)));
            }
            // Give the next entry the time to take a commit along.
            let is_soon = !is_spare && end - timing::now() < PERIOD / 2;
            let due = if is_soon { end + PERIOD } else { end };
            if !was_waiting && this.timer.deadline() != due {
                this.timer.as_mut().reset(due);
            }
            (this.deferred, this.is_spare) = (Some(request), is_spare);
        }
        this.input = None;
        Poll::Ready(this.deferred.take())
    }
}

/// Joins two consecutive requests of a stream.
fn merge(first: Option<Request>, next: Request) -> Request {
    let Some(mut first) = first.filter(|first| !first.entries.is_empty()) else { return next };
    first.entries.extend(next.entries);
    Request { leader_commit: next.leader_commit, ..first }
}

#[cfg(test)]
#[path = "pacing_tests.rs"]
mod tests;
