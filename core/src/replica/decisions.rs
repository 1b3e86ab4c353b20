//! The replies to the decisions that edges and agents still wait for, so that a retry counts once.
//!
//! These are Raft's client sessions (Ongaro, "Consensus: Bridging Theory and Practice", §6.3). Each
//! call names its sender's oldest open decision. Replies below that are dropped, and late calls
//! below it are refused. So memory follows the decisions in flight, and not their rate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::call_result::{CallResult, weight};
use crate::command::{CommandError, DecisionTag};
use crate::time::{LogTime, Now};

/// Sessions: a thousand senders with sixteen cores.
const SESSIONS_MAX: usize = 16_384;

/// Bytes of all replies: about 80,000 decisions.
const BYTES_MAX: usize = 16 << 20;

/// Replies that a session keeps when memory is short, before idle sessions give way.
const REPLIES_MIN: usize = 64;

/// How long a session outlasts its last call, in case a frozen node still has one.
const IDLE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The resolution of a session's last use, so that few calls reorder the sessions.
const USE_RESOLUTION: Duration = Duration::from_secs(1);

/// The sessions of one ledger or group.
#[derive(Clone, Debug, Default)]
pub struct Decisions {
    sessions: BTreeMap<u64, Arc<DecisionSession>>,
    by_use: BTreeSet<(LogTime, u64)>,
    bytes: usize,
}

/// The decisions of one core of a sender.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DecisionSession {
    /// Calls below this sequence are refused.
    pub oldest: u64,
    /// Retries below this sequence are refused, because their replies found no room.
    pub oldest_retry: u64,
    /// The time of a recent call.
    pub last_used: LogTime,
    /// By sequence, step and part: each reply, and whether a retry produced it.
    pub replies: BTreeMap<(u64, u8, u8), (CallResult, bool)>,
}

impl Decisions {
    /// Returns the reply to an earlier attempt, or runs `execute`. A failure is kept too, so that
    /// all attempts come to the same end.
    pub fn get_or_execute(
        &mut self,
        tag: DecisionTag,
        now: Now,
        execute: impl FnOnce() -> CallResult,
    ) -> CallResult {
        let mut is_new = false;
        let session = Arc::make_mut(self.sessions.entry(tag.session).or_insert_with(|| {
            is_new = true;
            Arc::default()
        }));
        if is_new || now.log.since(session.last_used) >= USE_RESOLUTION {
            self.by_use.remove(&(session.last_used, tag.session));
            self.by_use.insert((now.log, tag.session));
            session.last_used = now.log;
        }
        session.oldest = session.oldest.max(tag.oldest);
        while session.replies.first_key_value().is_some_and(|(key, _)| key.0 < session.oldest) {
            self.bytes -= session.drop_first();
        }
        let key = (tag.sequence, tag.step, tag.part);
        let result = if let Some((first, _)) = session.replies.get(&key) {
            CallResult { is_replay: true, ..first.clone() }
        } else if tag.sequence < session.oldest
            || tag.is_retry && tag.sequence < session.oldest_retry
        {
            CallResult::failed(CommandError::ReplyExpired, now)
        } else {
            let result = execute();
            self.bytes += weight(&result);
            session.replies.insert(key, (result.clone(), tag.is_retry));
            result
        };
        while self.bytes > BYTES_MAX && session.replies.len() > REPLIES_MIN {
            self.bytes -= session.drop_first();
        }
        if is_new || self.bytes > BYTES_MAX {
            self.evict(now.log);
        }
        result
    }

    /// Whether an attempt of this step of a decision has a reply.
    pub fn has_reply(&self, tag: DecisionTag) -> bool {
        let parts = (tag.sequence, tag.step, 0)..=(tag.sequence, tag.step, u8::MAX);
        let session = self.sessions.get(&tag.session);
        session.is_some_and(|session| session.replies.range(parts).next().is_some())
    }

    /// The sessions, by ID.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &DecisionSession)> {
        self.sessions.iter().map(|(id, session)| (*id, &**session))
    }

    /// Restores the sessions; `None` if one is there twice.
    pub(super) fn restore(sessions: Vec<(u64, DecisionSession)>) -> Option<Self> {
        let mut all = Self::default();
        for (id, session) in sessions {
            all.bytes += session.bytes();
            all.by_use.insert((session.last_used, id));
            if all.sessions.insert(id, Arc::new(session)).is_some() {
                return None;
            }
        }
        Some(all)
    }

    fn evict(&mut self, now: LogTime) {
        // A session that waits for one slow decision must not cost the others their protection.
        if self.bytes > BYTES_MAX
            && let Some(largest) = self.sessions.values_mut().max_by_key(|it| it.replies.len())
        {
            let largest = Arc::make_mut(largest);
            let kept = REPLIES_MIN.max(largest.replies.len() / 2);
            while largest.replies.len() > kept {
                self.bytes -= largest.drop_first();
            }
        }
        // With some room to spare, so that the next call need not search again.
        let bytes_max = if self.bytes > BYTES_MAX { BYTES_MAX / 8 * 7 } else { BYTES_MAX };
        while let Some(&(last_used, id)) = self.by_use.first() {
            let fits = self.sessions.len() <= SESSIONS_MAX && self.bytes <= bytes_max;
            if fits && now.since(last_used) < IDLE_MAX {
                break;
            }
            self.by_use.pop_first();
            self.bytes -= self.sessions.remove(&id).map_or(0, |session| session.bytes());
        }
    }
}

impl DecisionSession {
    /// Drops the oldest reply, refuses the attempts that would have needed it, and returns its size.
    fn drop_first(&mut self) -> usize {
        let Some(((sequence, ..), (result, is_of_retry))) = self.replies.pop_first() else {
            return 0;
        };
        let refused = if is_of_retry { &mut self.oldest } else { &mut self.oldest_retry };
        *refused = sequence.saturating_add(1).max(*refused);
        weight(&result)
    }

    fn bytes(&self) -> usize {
        self.replies.values().map(|(result, _)| weight(result)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Reply;

    /// Whether the call is executed.
    fn executes(all: &mut Decisions, tag: DecisionTag) -> bool {
        let at = Now::default();
        let result =
            all.get_or_execute(tag, at, || CallResult { reply: Reply::Done, at, is_replay: false });
        result.reply == Reply::Done && !result.is_replay
    }

    fn tag(sequence: u64, oldest: u64, is_retry: bool) -> DecisionTag {
        DecisionTag { sequence, oldest, is_retry, ..DecisionTag::default() }
    }

    #[test]
    fn attempts_count_once_in_any_order() {
        let mut all = Decisions::default();
        for sequence in 0..1_000 {
            let is_overtaken = sequence % 2 == 0;
            assert!(executes(&mut all, tag(sequence, sequence, is_overtaken)));
            assert!(!executes(&mut all, tag(sequence, sequence, !is_overtaken)));
            assert!(!executes(&mut all, tag(sequence / 2, 0, false)));
            assert_eq!(all.sessions[&0].replies.len(), 1);
        }
    }

    #[test]
    fn slow_decision_keeps_memory_bounded() {
        let mut all = Decisions::default();
        let other = |sequence| DecisionTag { session: 1, ..tag(sequence, 0, false) };
        for sequence in 1..300_000 {
            assert!(executes(&mut all, tag(sequence, 0, false)));
            assert!(sequence % 10_000 != 0 || executes(&mut all, other(sequence)));
            assert!(all.bytes <= BYTES_MAX);
        }
        assert!(!executes(&mut all, other(10_000)));
        assert!(!executes(&mut all, tag(1, 0, true)));
        assert!(executes(&mut all, tag(0, 0, false)));
    }

    #[test]
    fn number_of_sessions_is_bounded() {
        let mut all = Decisions::default();
        for session in 0..20_000 {
            assert!(executes(&mut all, DecisionTag { session, ..tag(0, 0, false) }));
        }
        assert_eq!([all.sessions.len(), all.by_use.len()], [SESSIONS_MAX; 2]);
    }
}
