//! An in-flight batch, from its creation until its calls complete.
//!
//! The batch goes to the leader. If the outcome is unknown it is resent with the same sequence
//! number and bytes, so it executes once however often it arrives. Expired calls can be removed
//! before the first send; afterwards they fail with an unknown outcome.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_core::command::CommandError;
use tollgate_core::replica::Session;
use tollgate_core::time::Monotonic;
use tollgate_runtime::wake_batch::batched;

use super::CallError;
use super::batcher::BatchContext;
use super::queue::{CallReply, PendingCall};
use super::traits::{Committed, ProposeError};
use super::wire::{self, ReplyError};
use crate::types::NodeId;

/// Delay after a node refused the batch, cut short by a leader change.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Consecutive leader hints followed without a delay.
const REDIRECTS_MAX: u32 = 2;

type Attempt = BoxFuture<'static, Result<Committed, ProposeError>>;

pub(super) struct InFlightBatch {
    context: Arc<BatchContext>,
    seq: u64,
    calls: Vec<PendingCall>,
    /// The encoded batch, built on first use.
    raw: Option<Bytes>,
    created_at: Monotonic,
    attempts: u32,
    /// The batch may be in the log already.
    is_in_doubt: bool,
}

/// How an attempt ended.
enum AttemptResult {
    Done(Committed),
    /// Try this node next.
    Redirect(NodeId),
    Retry,
    Expired,
}

impl InFlightBatch {
    pub(super) fn new(
        context: Arc<BatchContext>,
        seq: u64,
        calls: Vec<PendingCall>,
        created_at: Monotonic,
    ) -> Self {
        Self { context, seq, calls, raw: None, created_at, attempts: 0, is_in_doubt: false }
    }

    /// Sends and resends the batch until its calls complete.
    pub(super) async fn run(mut self) {
        let (mut target, mut redirects) = (None, 0);
        let context = Arc::clone(&self.context);
        loop {
            let mut notified = pin!(context.leader_changed.notified());
            let leader = context.group.leader();
            let changed = async {
                loop {
                    notified.as_mut().await;
                    notified.set(context.leader_changed.notified());
                    if context.group.leader() != leader {
                        return;
                    }
                }
            };
            let to = target.take().or(leader.map(|(leader, _)| leader));
            let now = self.context.clock.monotonic();
            if self.context.leaderless.should_fail_fast(to.is_some(), now) && !self.is_in_doubt {
                return self.fail_all(CallError::NoLeader);
            }
            // Poll: this node's own leadership counts only with a quorum, and nothing signals that.
            let Some(to) = to else {
                redirects = 0;
                if !self.pause().await {
                    return;
                }
                continue;
            };
            match self.attempt(to, changed).await {
                AttemptResult::Done(committed) => return batched(|| self.complete(&committed)),
                AttemptResult::Redirect(hint) if redirects < REDIRECTS_MAX && hint != to => {
                    redirects += 1;
                    target = Some(hint);
                }
                AttemptResult::Redirect(_) | AttemptResult::Retry => {
                    redirects = 0;
                    if !self.pause().await {
                        return;
                    }
                }
                AttemptResult::Expired => return,
            }
        }
    }

    /// Sends the batch to a node and waits until it responds, the leader changes, or all calls
    /// expire.
    async fn attempt(&mut self, to: NodeId, changed: impl Future<Output = ()>) -> AttemptResult {
        let (mut attempt, mut changed) = (self.send(to), pin!(changed));
        loop {
            if !self.expire(true) {
                return AttemptResult::Expired;
            }
            let wait = self.until_next_deadline();
            tokio::select! {
                biased;
                result = &mut attempt => return match result {
                    Ok(committed) => AttemptResult::Done(committed),
                    Err(ProposeError::NotLeader(Some(hint))) => AttemptResult::Redirect(hint),
                    Err(ProposeError::NotLeader(None)) => AttemptResult::Retry,
                    Err(ProposeError::Unknown) => {
                        self.is_in_doubt = true;
                        AttemptResult::Retry
                    }
                },
                () = &mut changed => {
                    self.is_in_doubt = true;
                    // Try the new leader at once.
                    return match self.context.group.leader() {
                        Some((leader, _)) => AttemptResult::Redirect(leader),
                        None => AttemptResult::Retry,
                    };
                }
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    fn send(&mut self, to: NodeId) -> Attempt {
        let context = Arc::clone(&self.context);
        if self.attempts > 0 {
            context.stats.resent.inc();
        }
        self.attempts += 1;
        let raw = match &self.raw {
            Some(raw) => raw.clone(),
            None => {
                let calls = self.calls.iter().map(|pending| &pending.call);
                let session = Session { node: context.session, seq: self.seq };
                self.raw.insert(wire::encode_batch(session, calls)).clone()
            }
        };
        if to == context.me {
            return Box::pin(async move { context.proposals.propose(raw).await });
        }
        context.stats.forwarded.inc();
        let sent = context.clock.monotonic();
        // Ordering is fixed by this call, not by the first poll.
        let forwarded = context.forward.forward(to, context.group.id(), raw);
        Box::pin(async move {
            let result = forwarded.await;
            context.stats.forward_nanos.add_duration(context.clock.monotonic().since(sent));
            result
        })
    }

    /// Waits a little, or until the leader changes. False if all calls have expired.
    async fn pause(&mut self) -> bool {
        let changed = self.context.group.leader_changed();
        let pause = RETRY_DELAY.min(self.until_next_deadline());
        tokio::select! {
            () = changed => {}
            () = tokio::time::sleep(pause) => {}
        }
        self.expire(false)
    }

    fn until_next_deadline(&self) -> Duration {
        let now = self.context.clock.monotonic();
        let open = self.calls.iter().filter(|pending| pending.deadline > now);
        open.map(|pending| pending.deadline.since(now)).min().unwrap_or_default()
    }

    /// Fails expired calls, and removes them if they cannot have been executed. False if all have
    /// expired.
    fn expire(&mut self, is_sent: bool) -> bool {
        let now = self.context.clock.monotonic();
        let is_in_doubt = is_sent || self.is_in_doubt;
        let error = if is_in_doubt { CallError::TimedOut } else { CallError::NoLeader };
        let mut is_open = false;
        for pending in &mut self.calls {
            if pending.deadline <= now {
                pending.complete(Err(error));
            } else {
                is_open = true;
            }
        }
        if !is_in_doubt {
            let before = self.calls.len();
            self.calls.retain(|pending| pending.deadline > now);
            if self.calls.len() < before {
                self.raw = None;
            }
        }
        is_open
    }

    /// Delivers each call's response.
    fn complete(mut self, committed: &Committed) {
        let stats = &self.context.stats;
        stats.completed.inc();
        stats.commit_nanos.add_duration(self.context.clock.monotonic().since(self.created_at));
        let may_be_duplicate = self.attempts > 1;
        let index = committed.index;
        match wire::decode_reply(&committed.reply, self.calls.len()) {
            Ok(responses) => {
                for (pending, response) in self.calls.iter_mut().zip(responses) {
                    pending.complete(Ok(CallReply { executed: response, index, may_be_duplicate }));
                }
            }
            Err(ReplyError::Malformed) => self.fail_all(CommandError::Malformed.into()),
            Err(ReplyError::Unreadable) => self.fail_all(CallError::TimedOut),
        }
    }

    fn fail_all(&mut self, error: CallError) {
        self.calls.iter_mut().for_each(|pending| pending.complete(Err(error)));
    }
}
