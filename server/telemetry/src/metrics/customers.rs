//! Durable counters, and the webhooks that report on them.

use metrics::{counter, gauge};
use tollgate_core::replica::Totals;

use crate::declare_metrics;

declare_metrics! {
    /// Counters of calendar, credit and metered limits. New ones are refused at the maximum.
    DURABLE: Gauge = "tollgate_durable_counters";
    /// The value of `counter_store.max_durable_counters`.
    DURABLE_MAX: Gauge = "tollgate_durable_counters_max";
    /// Memory used by durable counters and their history, in bytes.
    DURABLE_BYTES: Gauge = "tollgate_durable_bytes";
    /// Counters with events that not every webhook has received.
    PENDING: Gauge = "tollgate_webhook_pending_counters";
    /// Requests to a webhook. Only the node that delivers counts them.
    ATTEMPTS: Counter = "tollgate_webhook_attempts_total" {
        webhook: "the name in `webhooks`",
        result: "`delivered`, `failed`",
    };
    /// Events that a webhook will never get. Alert on any increase.
    DROPPED: Counter = "tollgate_webhook_events_dropped_total" {
        reason: "`expired` (undelivered for three days), `overflow` (a counter's waiting events exceeded 256 KiB)",
    };
}

pub(super) fn set_durable(totals: &Totals) {
    gauge!(DURABLE).set(totals.durable as f64);
    gauge!(DURABLE_BYTES).set(totals.durable_bytes as f64);
    gauge!(PENDING).set(totals.notifying as f64);
}

/// Shows the bound on durable counters.
pub fn set_durable_max(max: usize) {
    gauge!(DURABLE_MAX).set(max as f64);
    ["expired", "overflow"].into_iter().for_each(|reason| count_dropped_events(reason, 0));
}

/// Counts requests to a webhook. Zeros create its series, so that alerts see the first failure.
pub fn count_webhook_attempts(webhook: &str, delivered: u64, failed: u64) {
    for (result, count) in [("delivered", delivered), ("failed", failed)] {
        counter!(ATTEMPTS, "webhook" => webhook.to_owned(), "result" => result).increment(count);
    }
}

/// Counts events that were given up.
pub fn count_dropped_events(reason: &'static str, count: u64) {
    counter!(DROPPED, "reason" => reason).increment(count);
}
