//! The workload of a standalone edge: billed and plain limits together, with retries on any node.

use std::collections::BTreeSet;

use tollgate_core::command::{Atomicity, Call, Command, DecisionTag};
use tollgate_core::descriptor::Charge;

use super::keys::Usage;
use super::rng::SimRng;
use super::workload::{Caller, each};

/// The edge gives up a decision after this many later ones, because its node may have died.
const OPEN_MAX: u64 = 30;

/// One session, which outlives the nodes.
#[derive(Debug, Default)]
pub(super) struct SimEdge {
    next: u64,
    open: BTreeSet<u64>,
    retries: Vec<Call>,
}

impl Caller {
    /// Makes one attempt at a decision.
    pub(super) async fn run_decision(self, mut rng: SimRng) {
        let retry = self.workload.lock().edge.retries.pop();
        let call = retry.unwrap_or_else(|| self.new_decision(&mut rng));
        let tag = call.decision.unwrap();
        let retry = Call { decision: Some(DecisionTag { is_retry: true, ..tag }), ..call.clone() };
        // The retry may overtake this attempt, or meet it.
        if !tag.is_retry && rng.percent(25) {
            self.workload.lock().edge.retries.push(retry);
            super::faults::sleep_random(&mut rng, 0, 200).await;
            return drop(self.execute(call, &mut rng).await);
        }
        if self.execute(call, &mut rng).await.is_err() && !tag.is_retry {
            self.workload.lock().edge.retries.push(retry);
        } else {
            self.workload.lock().edge.open.remove(&tag.sequence);
        }
    }

    fn new_decision(&self, rng: &mut SimRng) -> Call {
        let mut limits = self.pick_distinct(Usage::Decisions, rng.between(2, 4), rng);
        limits.extend(self.pick_distinct(Usage::Plans, rng.below(2), rng));
        let edge = &mut self.workload.lock().edge;
        let sequence = edge.next;
        edge.next += 1;
        edge.open.retain(|open| open + OPEN_MAX > sequence);
        edge.open.insert(sequence);
        let mut charges = Vec::new();
        for (position, limit) in limits.iter().enumerate() {
            let mut op = limit.charging(Charge::Hits(1), format!("d{sequence}.{position}").into());
            // Callers of two tiers share the bucket.
            if limit.usage == Usage::Decisions && op.quota.algorithm.refills_steadily() {
                op.quota.limit *= rng.between(1, 2);
            }
            charges.push(op);
        }
        let oldest = *edge.open.first().unwrap();
        let atomicity = Atomicity::AllOrNone(each(charges.len()));
        let decision = Some(DecisionTag { sequence, oldest, ..DecisionTag::default() });
        Call { decision, ..Call::new(Command::Charge { charges, atomicity }) }
    }
}
