//! Exponential log sampling for events that any client can trigger: the first, second, fourth,
//! eighth, …

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts events and selects those to log.
#[derive(Debug, Default)]
pub struct LogThrottle(AtomicU64);

impl LogThrottle {
    /// Counts one event; its number, if that is a power of two.
    pub fn count(&self) -> Option<u64> {
        let number = self.0.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        number.is_power_of_two().then_some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_million_events_are_twenty_lines() {
        let throttle = LogThrottle::default();
        let logged: Vec<_> = (0..1_000_000).filter_map(|_| throttle.count()).collect();
        assert_eq!(logged.len(), 20);
        assert_eq!(logged[..4], [1, 2, 4, 8]);
    }
}
