//! `CheckBatch`: checks are decided independently and in order; those that wait do so concurrently.
//!
//! A long batch runs in pieces, one per time slice, so it does not block other connections. No lock
//! is held between pieces: each check is charged within one.

use std::future::poll_fn;
use std::task::Poll;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{self, CheckBatchRequest, CheckBatchResponse, CheckResult, Subject};
use tollgate_runtime::time_slice::{self, SLICE_DECISIONS};

use super::{CallContext, DecisionApi, DecisionApiError};

impl DecisionApi {
    /// `CheckBatchRequest`.
    pub(crate) async fn check_batch(
        &self,
        message: &CheckBatchRequest,
        call: CallContext<'_>,
    ) -> Result<CheckBatchResponse, DecisionApiError> {
        v1::batch(message).map_err(|malformed| self.count_error(malformed.into()))?;
        let started = self.shared.decider.clock().monotonic();
        let mut results = Vec::with_capacity(message.checks.len());
        // Only created if checks can wait: even an empty queue allocates for one check.
        let mut waiting = self.may_wait().then(FuturesOrdered::new);
        let mut decisions = 0;
        for check in &message.checks {
            let more = decision_count(check.subject.as_ref());
            decisions += more;
            if decisions > SLICE_DECISIONS {
                if let Some(waiting) = &mut waiting {
                    take_ready(waiting, &mut results).await;
                }
                time_slice::next().await;
                decisions = more;
            }
            match &mut waiting {
                Some(waiting) => waiting.push_back(self.check_item(check, call, started)),
                None => results.push(self.check_item(check, call, started).await),
            }
        }
        if let Some(mut waiting) = waiting {
            while let Some(result) = waiting.next().await {
                results.push(result);
            }
        }
        if results.len() > SLICE_DECISIONS {
            // Encoding the response is a piece too.
            time_slice::next().await;
        }
        Ok(CheckBatchResponse { results })
    }
}

/// How many decisions a call about this subject asks for.
pub(super) fn decision_count(subject: Option<&Subject>) -> usize {
    match subject.and_then(|subject| subject.kind.as_ref()) {
        Some(Kind::Descriptors(descriptors)) => descriptors.descriptors.len().max(1),
        Some(Kind::Limits(all)) => all.limits.len().max(1),
        _ => 1,
    }
}

/// Starts all pending checks and collects the finished ones.
async fn take_ready(
    waiting: &mut FuturesOrdered<impl Future<Output = CheckResult>>,
    results: &mut Vec<CheckResult>,
) {
    let polled = poll_fn(|cx| {
        while let Poll::Ready(Some(result)) = waiting.poll_next_unpin(cx) {
            results.push(result);
        }
        Poll::Ready(())
    });
    polled.await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tollgate_admin_api::role::PermissionSet;
    use tollgate_proto::v1::Verdict;
    use tollgate_proto::v1::check_result::Outcome;

    use super::super::tests::{api, check};
    use super::*;
    use crate::decide::testing::{LedgerKind, on_both};

    /// Runs a batch; returns how many checks pass before the first denial, and how often it
    /// yielded.
    fn batch(on: LedgerKind, checks: usize) -> (usize, usize) {
        let (_, api) = api(on, PermissionSet::NONE);
        let message = CheckBatchRequest { checks: vec![check(1); checks] };
        let call = CallContext { authorization: None, deadline: None, origin: None, parent: None };
        let (mut response, mut pauses) = (pin!(api.check_batch(&message, call)), 0);
        let mut cx = Context::from_waker(Waker::noop());
        let response = loop {
            match response.as_mut().poll(&mut cx) {
                Poll::Ready(response) => break response.unwrap(),
                Poll::Pending => pauses += 1,
            }
        };
        assert_eq!(response.results.len(), checks);
        let is_allowed = |result: &CheckResult| match result.outcome.as_ref().unwrap() {
            Outcome::Response(response) => response.verdict() == Verdict::Allowed,
            Outcome::Error(error) => panic!("{error:?}"),
        };
        let allowed: Vec<_> = response.results.iter().map(is_allowed).collect();
        assert!(allowed.is_sorted_by(|before, after| before >= after), "{allowed:?}");
        (allowed.iter().filter(|allowed| **allowed).count(), pauses)
    }

    fn long_batch_yields_and_keeps_order(on: LedgerKind) {
        let (allowed, pauses) = batch(on, 10 * SLICE_DECISIONS);
        assert_eq!(allowed, 100);
        assert!(pauses >= 10, "{pauses} pauses");
    }

    #[test]
    fn short_batch_does_not_yield() {
        assert_eq!(batch(LedgerKind::Local, SLICE_DECISIONS), (SLICE_DECISIONS, 0));
    }

    on_both! { long_batch_yields_and_keeps_order }
}
