//! The life of a request's slots and estimates after their admission.
//!
//! The decision gives the proxy a [`Ticket`]. The edge's [`Holder`] renews it until the request
//! ends; Envoy sends it back in rate-limit calls (`envoy.rs`). Both settle it by the same code.

pub(crate) mod envoy;
mod holder;
mod service;
mod ticket;

use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::metrics;

pub use self::holder::{Hold, Holder};
pub(crate) use self::service::HoldService;
pub use self::ticket::{SettledCost, Ticket};
use crate::events::{self, log};

/// Reports a request whose holds did not last until its end.
fn report_lost(throttle: &LogThrottle) {
    metrics::count_lost_hold();
    if let Some(number) = throttle.count() {
        log!(
            events::HOLD_LOST,
            number,
            "a request lost its slots and estimates before its end was recorded"
        );
    }
}
