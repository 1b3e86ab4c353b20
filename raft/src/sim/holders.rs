//! The workload of admissions: requests that hold slots and estimates, and end in every way.
//!
//! A holder runs on its node and dies with it. Other nodes repeat some of its updates, as they do
//! for a standalone edge.

use std::time::Duration;

use tollgate_core::command::{
    Call, Command, FinalCost, HoldAction, HoldOp, HoldUpdate, Reply, UpdateResult,
};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::ReservationId;
use tollgate_core::reservation::HOLD_TERM;

use super::faults::sleep_random;
use super::keys::{SimLimit, Usage};
use super::rng::SimRng;
use super::workload::Caller;

/// Updates of other holders in one call.
const REPEATS_MAX: usize = 8;

impl Caller {
    /// Runs one request, from its admission to its end.
    pub(super) async fn run_request(self, mut rng: SimRng) {
        let rng = &mut rng;
        let id = self.gateway.reservation_id(&[]).in_groups(0);
        let limits = self.pick_distinct(Usage::Admissions, rng.between(1, 3), rng);
        let call = self.admission(id, &limits, rng);
        // Some clients leave before the decision.
        let patience = if rng.percent(10) { rng.between(0, 30) } else { 60_000 };
        let result = tokio::time::timeout(Duration::from_millis(patience), self.execute(call, rng));
        match result.await.ok().and_then(Result::ok).map(|it| it.response) {
            // The holder dies before it confirms.
            _ if rng.percent(3) => {}
            Some(Reply::Held { is_held: false, .. }) => {}
            Some(Reply::Held { id, .. }) if rng.percent(92) => self.keep(id, &limits, rng).await,
            // The reply is lost, so the holder does not know the groups.
            _ => self.update(id, HoldAction::Cancel, rng).await,
        }
    }

    fn admission(&self, id: ReservationId, limits: &[SimLimit], rng: &mut SimRng) -> Call {
        let hold = |limit: &SimLimit| HoldOp {
            is_fixed: true,
            name: Some(limit.name()),
            ..limit.holding(rng.between(1, limit.hits_max), "".into())
        };
        let holds = limits.iter().map(hold).collect();
        let rates = self.pick_distinct(Usage::Plans, rng.below(3), rng);
        let charges = rates.iter().map(|rate| rate.charging(Charge::Hits(1), "".into())).collect();
        Call::new(Command::Admit { id, holds, charges })
    }

    pub(super) fn pick_distinct(
        &self,
        usage: Usage,
        count: u64,
        rng: &mut SimRng,
    ) -> Vec<SimLimit> {
        let mut all: Vec<_> = self.limits.iter().filter(|limit| limit.usage == usage).collect();
        (0..count).map(|_| *all.swap_remove(rng.index(all.len()))).collect()
    }

    /// Renews an admission a few times, sometimes too late, and then ends it or dies.
    async fn keep(&self, id: ReservationId, limits: &[SimLimit], rng: &mut SimRng) {
        for _ in 0..rng.below(3) {
            let short = Duration::from_millis(rng.between(1_000, 1_500));
            let term = if rng.percent(10) { HOLD_TERM } else { short };
            self.update(id, HoldAction::Renew(term), rng).await;
            if rng.percent(12) {
                return;
            }
            let pause_max = if rng.percent(15) { 2_500 } else { 300 };
            sleep_random(rng, 0, pause_max).await;
        }
        // A budget without a cost is charged its estimate.
        let cost = |limit: &SimLimit| {
            let factor = if rng.percent(5) { 20 } else { 1 };
            rng.percent(85).then(|| {
                FinalCost::measured(&limit.name(), rng.between(0, factor * limit.hits_max))
            })
        };
        let settle = HoldAction::Settle(limits.iter().filter_map(cost).collect());
        self.update(id, if rng.percent(80) { settle } else { HoldAction::Cancel }, rng).await;
    }

    /// Sends an update, and leaves it for any node to repeat if it failed, or by chance.
    async fn update(&self, id: ReservationId, action: HoldAction, rng: &mut SimRng) {
        let mut updates = vec![HoldUpdate { id, action }];
        updates.extend(std::iter::from_fn(|| self.workload.lock().updates.pop()).take(REPEATS_MAX));
        let command = Command::UpdateHolds { updates: updates.clone() };
        let result = self.execute(Call::new(command), rng).await;
        let Ok(Reply::Updated(results)) = result.map(|it| it.response) else { return };
        for (update, result) in updates.into_iter().zip(results) {
            if result == UpdateResult::Failed || rng.percent(20) {
                self.workload.lock().updates.push(update);
            }
        }
    }
}
