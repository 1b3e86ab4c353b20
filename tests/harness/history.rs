//! Checks call histories from several nodes against a shared limit.
//!
//! Every call has a send and a response time on the test process's clock. A call without a response
//! may or may not have been counted. The checks hold for any interleaving: they never flag a
//! correct response, and they detect an exceeded limit, a lost charge and a double count.

use std::time::Duration;

use anyhow::ensure;

/// A call's outcome as the caller sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Admitted.
    Allowed,
    /// Over the limit.
    Denied,
    /// In doubt: it may have been counted.
    Unknown,
    /// Certainly not executed.
    NotExecuted,
}

/// One call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// When the call was sent, since the start of the history.
    pub sent: Duration,
    /// Likewise; of a call without an answer, when the caller gave up.
    pub ended: Duration,
    /// The call's outcome.
    pub outcome: Outcome,
}

/// The calls of all callers on one counter, one hit each.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The calls, in any order.
    pub calls: Vec<Call>,
}

impl History {
    /// The number of calls with this outcome.
    #[must_use]
    pub fn count(&self, outcome: Outcome) -> usize {
        self.calls.iter().filter(|call| call.outcome == outcome).count()
    }

    /// Expects that a limit whose window covers the whole history admitted no more than it may, and
    /// all that it may if more were requested.
    ///
    /// # Errors
    /// With the counts.
    pub fn expect_shared(&self, limit: usize) -> anyhow::Result<()> {
        let (allowed, denied) = (self.count(Outcome::Allowed), self.count(Outcome::Denied));
        let unknown = self.count(Outcome::Unknown);
        let counts = format!("{allowed} allowed, {denied} denied, {unknown} unknown of {limit}");
        ensure!(allowed <= limit, "over the limit: {counts}");
        // A denial means that allowed and in-doubt calls used up the limit.
        ensure!(denied == 0 || allowed + unknown >= limit, "denied too early: {counts}");
        Ok(())
    }

    /// Expects that `hits`, which the counter says it has, are those of the answered calls, and of
    /// some of those without an answer.
    ///
    /// # Errors
    /// With the counts.
    pub fn expect_counted(&self, hits: usize) -> anyhow::Result<()> {
        let (allowed, unknown) = (self.count(Outcome::Allowed), self.count(Outcome::Unknown));
        let counts = format!("{hits} counted, {allowed} allowed, {unknown} unknown");
        ensure!(hits >= allowed, "answered calls were lost: {counts}");
        ensure!(hits <= allowed + unknown, "calls counted twice: {counts}");
        Ok(())
    }

    /// Expects that in no window of this length, wherever it starts, more than `limit` calls were
    /// admitted that surely lie in it whole.
    ///
    /// # Errors
    /// With the window.
    pub fn expect_no_window_over(&self, limit: usize, length: Duration) -> anyhow::Result<()> {
        let mut allowed: Vec<_> =
            self.calls.iter().filter(|call| call.outcome == Outcome::Allowed).collect();
        allowed.sort_by_key(|call| call.sent);
        for (at, first) in allowed.iter().enumerate() {
            let end = first.sent + length;
            let inside = allowed[at..].iter().take_while(|call| call.sent < end);
            let inside = inside.filter(|call| call.ended < end).count();
            ensure!(inside <= limit, "{inside} of {limit} in {length:?} from {:?}", first.sent);
        }
        Ok(())
    }

    /// Expects that a bucket of `burst` that refills at `rate` a second never admitted more, over
    /// any interval.
    ///
    /// # Errors
    /// With the interval.
    pub fn expect_no_burst_over(&self, burst: usize, rate: f64) -> anyhow::Result<()> {
        let mut allowed: Vec<_> =
            self.calls.iter().filter(|call| call.outcome == Outcome::Allowed).collect();
        allowed.sort_by_key(|call| call.ended);
        for first in &allowed {
            // Of those that ended since, the ones that were also sent since.
            let since = allowed.iter().filter(|call| call.sent >= first.sent);
            for (count, last) in since.enumerate() {
                let length = last.ended.saturating_sub(first.sent);
                let most = burst as f64 + rate * length.as_secs_f64() * 1.001;
                let inside = count + 1;
                ensure!(inside as f64 <= most, "{inside} of {most} in {length:?}");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(sent: u64, outcome: Outcome) -> Call {
        let at = Duration::from_millis;
        Call { sent: at(sent), ended: at(sent + 1), outcome }
    }

    fn history(calls: &[(u64, Outcome)]) -> History {
        History { calls: calls.iter().map(|&(sent, outcome)| call(sent, outcome)).collect() }
    }

    #[test]
    fn detects_excess_and_early_denial() {
        use Outcome::{Allowed, Denied, Unknown};
        let two = history(&[(0, Allowed), (1, Allowed), (2, Denied)]);
        two.expect_shared(2).unwrap();
        two.expect_shared(1).unwrap_err();
        two.expect_shared(3).unwrap_err();
        history(&[(0, Allowed), (1, Unknown), (2, Denied)]).expect_shared(2).unwrap();
    }

    #[test]
    fn detects_lost_and_double_counts() {
        use Outcome::{Allowed, NotExecuted, Unknown};
        let two = history(&[(0, Allowed), (1, Allowed), (2, Unknown), (3, NotExecuted)]);
        for (hits, fits) in [(1, false), (2, true), (3, true), (4, false)] {
            assert_eq!(two.expect_counted(hits).is_ok(), fits, "{hits}");
        }
    }

    #[test]
    fn windows_are_checked_at_every_offset() {
        use Outcome::Allowed;
        let three = history(&[(0, Allowed), (60, Allowed), (90, Allowed), (140, Allowed)]);
        let length = Duration::from_millis(100);
        three.expect_no_window_over(3, length).unwrap();
        three.expect_no_window_over(2, length).unwrap_err();
        three.expect_no_burst_over(2, 1.0).unwrap_err();
        three.expect_no_burst_over(2, 20.0).unwrap();
    }
}
