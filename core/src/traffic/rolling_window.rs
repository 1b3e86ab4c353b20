//! Request and failure counts over a rolling window of ten parts.

use std::time::Duration;

use crate::time::Monotonic;

/// Parts of a window. Each stands for a tenth of its length.
const PARTS: usize = 10;

/// Completed requests and failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) requests: u32,
    pub(super) failures: u32,
}

/// Counts by the time at which requests ended.
#[derive(Clone, Debug, Default)]
pub(super) struct RollingWindow {
    parts: [Count; PARTS],
    /// The number of the newest part since the clock began.
    newest: u64,
}

impl RollingWindow {
    /// Adds a count and returns the total over the last `length`.
    pub(super) fn add(&mut self, count: Count, length: Duration, now: Monotonic) -> Count {
        let part = (length.as_nanos() as u64 / PARTS as u64).max(1);
        let current = now.as_nanos() / part;
        // Results may be reported a moment after later ones.
        if current > self.newest {
            let elapsed = (current - self.newest).min(PARTS as u64);
            (0..elapsed).for_each(|back| self.parts[index(current - back)] = Count::default());
            self.newest = current;
        }
        let newest = &mut self.parts[index(self.newest)];
        newest.requests = newest.requests.saturating_add(count.requests);
        newest.failures = newest.failures.saturating_add(count.failures);
        self.parts.iter().fold(Count::default(), |sum, part| Count {
            requests: sum.requests.saturating_add(part.requests),
            failures: sum.failures.saturating_add(part.failures),
        })
    }

    pub(super) fn clear(&mut self) {
        self.parts = Default::default();
    }
}

const fn index(number: u64) -> usize {
    (number % PARTS as u64) as usize
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A list of everything, counted anew each time.
        #[test]
        fn counts_what_ended_within_its_length(
            steps in prop::collection::vec((0_u64..300, any::<bool>()), 1..200),
        ) {
            let (mut window, mut all, mut now) = (RollingWindow::default(), Vec::new(), 7);
            for (step, is_failure) in steps {
                now += step;
                all.push((now, is_failure));
                let count = Count { requests: 1, failures: u32::from(is_failure) };
                let at = Monotonic::from_nanos(now * 1_000_000);
                let actual = window.add(count, Duration::from_secs(1), at);
                let counts = |(then, _): &&(u64, bool)| then / 100 + 10 > now / 100;
                let counted: Vec<_> = all.iter().filter(counts).collect();
                let failures = counted.iter().filter(|(_, is_failure)| *is_failure).count();
                prop_assert_eq!(
                    actual,
                    Count { requests: counted.len() as u32, failures: failures as u32 }
                );
            }
        }
    }
}
