//! `CheckBatch`: each check is decided by itself, in order; those that have to wait, wait together.
//!
//! A long batch is done in pieces, each in a turn of its connection, so that it holds up no other one.
//! Between two pieces nothing is locked: a check is charged whole, before its piece ends.

use std::future::poll_fn;
use std::task::Poll;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{self, CheckBatchRequest, CheckBatchResponse, CheckResult, Subject};
use tollgate_runtime::turns::{self, PIECE_DECISIONS};

use super::{Call, Failure, Native};

impl Native {
    /// `CheckBatchRequest`.
    pub(crate) async fn check_batch(
        &self,
        message: &CheckBatchRequest,
        call: Call<'_>,
    ) -> Result<CheckBatchResponse, Failure> {
        v1::batch(message).map_err(|malformed| self.count(malformed.into()))?;
        let began = self.parts.decider.clock().monotonic();
        let mut results = Vec::with_capacity(message.checks.len());
        // Where nothing waits there is none: even an empty one takes room for a whole check.
        let mut waiting = self.waits().then(FuturesOrdered::new);
        let mut decisions = 0;
        for check in &message.checks {
            let more = decisions_of(check.subject.as_ref());
            decisions += more;
            if decisions > PIECE_DECISIONS {
                if let Some(waiting) = &mut waiting {
                    take_ready(waiting, &mut results).await;
                }
                turns::next().await;
                decisions = more;
            }
            match &mut waiting {
                Some(waiting) => waiting.push_back(self.result(check, call, began)),
                None => results.push(self.result(check, call, began).await),
            }
        }
        if let Some(mut waiting) = waiting {
            while let Some(result) = waiting.next().await {
                results.push(result);
            }
        }
        if results.len() > PIECE_DECISIONS {
            // To write the answer is a piece, too.
            turns::next().await;
        }
        Ok(CheckBatchResponse { results })
    }
}

/// How many decisions a call about this subject asks for.
pub(super) fn decisions_of(subject: Option<&Subject>) -> usize {
    match subject.and_then(|subject| subject.kind.as_ref()) {
        Some(Kind::Descriptors(descriptors)) => descriptors.descriptors.len().max(1),
        _ => 1,
    }
}

/// Has all that wait begin, and takes the results that are there.
async fn take_ready(
    waiting: &mut FuturesOrdered<impl Future<Output = CheckResult>>,
    results: &mut Vec<CheckResult>,
) {
    let begun = poll_fn(|cx| {
        while let Poll::Ready(Some(result)) = waiting.poll_next_unpin(cx) {
            results.push(result);
        }
        Poll::Ready(())
    });
    begun.await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tollgate_api::role::PermissionSet;
    use tollgate_proto::v1::Verdict;
    use tollgate_proto::v1::check_result::Outcome;

    use super::super::tests::{check, native};
    use super::*;
    use crate::decide::double::{On, on_both};

    /// How many of so many checks are allowed before the first one is not, and how often others could go on.
    fn batch(on: On, checks: usize) -> (usize, usize) {
        let (_, native) = native(on, PermissionSet::NONE);
        let message = CheckBatchRequest { checks: vec![check(1); checks] };
        let call = Call { authorization: None, deadline: None, origin: None };
        let (mut answer, mut pauses) = (pin!(native.check_batch(&message, call)), 0);
        let mut cx = Context::from_waker(Waker::noop());
        let answer = loop {
            match answer.as_mut().poll(&mut cx) {
                Poll::Ready(answer) => break answer.unwrap(),
                Poll::Pending => pauses += 1,
            }
        };
        assert_eq!(answer.results.len(), checks);
        let is_allowed = |result: &CheckResult| match result.outcome.as_ref().unwrap() {
            Outcome::Response(response) => response.verdict() == Verdict::Allowed,
            Outcome::Error(error) => panic!("{error:?}"),
        };
        let allowed: Vec<_> = answer.results.iter().map(is_allowed).collect();
        assert!(allowed.is_sorted_by(|before, after| before >= after), "{allowed:?}");
        (allowed.iter().filter(|allowed| **allowed).count(), pauses)
    }

    fn a_long_batch_pauses_and_is_decided_in_its_order(on: On) {
        let (allowed, pauses) = batch(on, 10 * PIECE_DECISIONS);
        assert_eq!(allowed, 100);
        assert!(pauses >= 10, "{pauses} pauses");
    }

    #[test]
    fn a_short_batch_is_answered_at_once() {
        assert_eq!(batch(On::Own, PIECE_DECISIONS), (PIECE_DECISIONS, 0));
    }

    on_both! { a_long_batch_pauses_and_is_decided_in_its_order }
}
