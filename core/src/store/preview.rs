//! Dry runs of charges.
//!
//! Copies of the buckets are charged by the real code, so a preview differs from a charge only if
//! the store is full.

use super::charge_request::ChargeRequest;
use super::holds::HeldHits;
use crate::bucket::{Bucket, Outcome};
use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::Quota;
use crate::time::Now;

/// The result of a dry run: one outcome per charge, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preview {
    /// A peek at each bucket as it is.
    pub peeked: Vec<Outcome>,
    /// The outcomes the charges would have.
    pub outcomes: Vec<Outcome>,
}

impl Preview {
    /// The verdict that each charge would get, with the state of its bucket as it is.
    pub fn unspent(&self) -> Vec<Outcome> {
        let judge = |(peeked, charged): (&Outcome, &Outcome)| Outcome {
            over: charged.over,
            retry_after: charged.retry_after,
            ..*peeked
        };
        self.peeked.iter().zip(&self.outcomes).map(judge).collect()
    }
}

/// Previews the charges at `now`. The first closure returns a key's bucket and holds. If `passes`
/// rejects the outcomes, admitted charges report the uncharged state, as in
/// [`charge_all_or_none`](super::charge_all_or_none). For independent charges, `passes` always
/// returns true.
pub fn preview<'a, A>(
    charges: &'a [A],
    now: Now,
    inspect: impl Fn(Key, &Quota) -> (Bucket, HeldHits),
    passes: impl FnOnce(&[Outcome]) -> bool,
) -> Preview
where
    &'a A: Into<ChargeRequest<'a>>,
{
    let mut copies = ScratchBuckets { inspect: &inspect, now, buckets: Vec::new() };
    let peeked = charges.iter().map(|request| copies.peek(&request.into())).collect();
    let mut outcomes: Vec<_> =
        charges.iter().map(|request| copies.charge(&request.into())).collect();
    if !passes(&outcomes) {
        let mut left = ScratchBuckets { inspect: &inspect, now, buckets: Vec::new() };
        left.replay_refusals(charges, &outcomes);
        for (outcome, request) in outcomes.iter_mut().zip(charges) {
            if !outcome.over {
                let nothing = ChargeRequest { charge: Charge::Hits(0), ..request.into() };
                let peek = left.peek(&nothing);
                *outcome = Outcome { over: false, retry_after: None, ..peek };
            }
        }
    }
    Preview { peeked, outcomes }
}

/// Copies of buckets and their holds, made on first use.
struct ScratchBuckets<S> {
    inspect: S,
    now: Now,
    buckets: Vec<(Key, Bucket, HeldHits)>,
}

impl<S: Fn(Key, &Quota) -> (Bucket, HeldHits)> ScratchBuckets<S> {
    fn charge(&mut self, request: &ChargeRequest<'_>) -> Outcome {
        let mut existing = self.buckets.iter_mut();
        if let Some((_, bucket, held)) = existing.find(|(key, ..)| *key == request.key) {
            return held.charge(bucket, request.quota, request.charge, self.now);
        }
        let (mut bucket, held) = (self.inspect)(request.key, request.quota);
        let outcome = held.charge(&mut bucket, request.quota, request.charge, self.now);
        self.buckets.push((request.key, bucket, held));
        outcome
    }

    /// Recreates the state after a rollback: each bucket as before its first admitted charge, with
    /// the effects of earlier refusals, such as a penalty, and with the hits that may overdraw.
    fn replay_refusals<'a, A>(&mut self, charges: &'a [A], outcomes: &[Outcome])
    where
        &'a A: Into<ChargeRequest<'a>>,
    {
        let mut rolled_back = Vec::new();
        for (request, outcome) in charges.iter().map(Into::<ChargeRequest<'a>>::into).zip(outcomes)
        {
            if request.quota.is_rolled_back(outcome.over) {
                rolled_back.push(request.key);
            } else if !rolled_back.contains(&request.key) {
                self.charge(&request);
            }
        }
    }

    /// The current state, without the charge.
    fn peek(&self, request: &ChargeRequest<'_>) -> Outcome {
        let existing = self.buckets.iter().find(|(key, ..)| *key == request.key);
        let existing = existing.map(|(_, bucket, held)| (bucket.clone(), *held));
        let (mut bucket, held) =
            existing.unwrap_or_else(|| (self.inspect)(request.key, request.quota));
        held.charge(&mut bucket, request.quota, Charge::Hits(0), self.now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::super::charge_all_or_none;
    use super::super::fixtures::{ALL, BOUNDS, LENGTH, at, operation, quota};
    use super::*;
    use crate::limit::{ColdStartMode, LegacyRules, Penalty};
    use crate::store::Shard;

    proptest! {
        /// A preview matches the following charge and spends nothing.
        #[test]
        fn preview_matches_the_real_charge(
            steps in proptest::collection::vec((0..LENGTH, 0..30_u64, any::<bool>(), 15..25_u64), 1..40),
            shares_by_domain in any::<bool>(),
            cold_start in prop_oneof![Just(ColdStartMode::Fresh), Just(ColdStartMode::Spent)],
            penalty in prop_oneof![Just(None), Just(Some(Penalty::back_off(Duration::from_nanos(20 * LENGTH))))],
        ) {
            let mut shard = Shard::starting_at(at(LENGTH), BOUNDS);
            let names = ["a", "b", "a"];
            let mut nanos = LENGTH;
            for (pause, hits, is_atomic, limit) in steps {
                nanos += pause;
                let now = at(nanos);
                let quota = |algorithm| {
                    let legacy = LegacyRules { shares_by_domain, ..LegacyRules::default() };
                    Quota { cold_start, penalty, legacy, ..quota(limit, algorithm) }
                };
                let charge = |(name, algorithm)| operation((name, quota(algorithm)), Charge::Hits(hits));
                let mut all: Vec<_> = names.into_iter().zip(ALL).map(charge).collect();
                // The same bucket once more, which may admit the one and refuse the other.
                all.push(all[0].clone());
                all.push(operation(("a", quota(ALL[0])), Charge::Hits(hits / 8)));
                let passes = |outcomes: &[Outcome]| {
                    !is_atomic || outcomes.iter().all(|outcome| !outcome.over)
                };
                let before = shard.snapshot().cells;
                let inspect = |key, quota: &Quota| shard.inspect(key, quota, now);
                let preview = preview(&all, now, inspect, passes);
                prop_assert_eq!(&shard.snapshot().cells, &before);
                let actual = charge_all_or_none(&mut shard, &all, now, passes);
                prop_assert_eq!(actual, Ok(preview.outcomes));
            }
        }
    }
}
