//! Counts the ends of holds, and logs those whose real cost was not charged.

use tollgate_auth::CostBasis;
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::metrics;
use tollgate_usage::UnknownKeyError;

use super::SettledCost;
use crate::events::{self, log};

/// Has a throttle for each event, because every request can cause them.
#[derive(Default)]
pub(super) struct HoldReporter {
    lost: LogThrottle,
    failed: LogThrottle,
    invalid: LogThrottle,
    unreported: LogThrottle,
}

impl HoldReporter {
    #[inline]
    pub(super) fn settled(&self, costs: &[SettledCost]) {
        for SettledCost { limit, hits, basis, .. } in costs {
            metrics::count_settlement(limit, basis.name(), *hits);
            if basis.is_estimated() {
                metrics::count_estimated(limit, *hits);
            }
            if *basis == CostBasis::CostFailed
                && let Some(number) = self.failed.count()
            {
                let limit = &**limit;
                log!(
                    events::COST_FAILED,
                    limit,
                    number,
                    "a `cost` failed or was negative, so its request was charged the estimate"
                );
            }
        }
    }

    /// Counts costs that were charged without Envoy's report. An unsent request needs none.
    pub(super) fn unreported(&self, costs: &[SettledCost]) {
        self.settled(costs);
        if costs.iter().any(|it| it.basis != CostBasis::NotSent)
            && let Some(number) = self.unreported.count()
        {
            log!(
                events::SETTLEMENT_UNREPORTED,
                number,
                "Envoy did not report why a request ended, so it was charged as if its client had \
                 left; unless Envoy has stopped, check the two filters before ext_proc"
            );
        }
    }

    /// Reports a request whose holds did not last until its end.
    pub(super) fn lost(&self) {
        metrics::count_lost_hold();
        if let Some(number) = self.lost.count() {
            log!(
                events::HOLD_LOST,
                number,
                "a request lost its slots and estimates before its end was recorded"
            );
        }
    }

    /// Envoy ignores the response to its last call, so only the log can show the mistake.
    pub(super) fn invalid(&self, error: &UnknownKeyError) {
        if let Some(number) = self.invalid.count() {
            log!(
                events::SETTLEMENT_INVALID,
                %error,
                number,
                "cannot read Envoy's report of a request's end, so it was charged the estimate"
            );
        }
    }
}
