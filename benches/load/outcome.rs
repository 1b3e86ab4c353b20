//! A run's results: responses by code, failures and latencies.

use std::fmt::Display;
use std::time::Duration;

use anyhow::{bail, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use hdrhistogram::{CreationError, Histogram};

/// The histogram's finest step: a microsecond, the unit of the reports.
const LATENCY_NANOS_MIN: u64 = 1_000;

/// A minute, longer than any run is allowed to wait for one call.
const LATENCY_NANOS_MAX: u64 = 60_000_000_000;

/// Three digits: a percentile is read to 0.1 %, far below its spread between rounds.
const LATENCY_DIGITS: u8 = 3;

#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    /// Answers with overall code OK.
    pub(crate) ok: u64,
    /// Answers with overall code OVER_LIMIT.
    pub(crate) over: u64,
    /// Answers with any other code.
    pub(crate) other: u64,
    /// Calls without a good answer.
    pub(crate) failed: u64,
    /// The first failure's error.
    pub(crate) first_failure: Option<String>,
    /// From the first call to the last answer.
    pub(crate) elapsed: Duration,
    /// Nanoseconds per answered call.
    pub(crate) latency: Histogram<u64>,
}

impl Outcome {
    /// Answered calls.
    pub(crate) fn completed(&self) -> u64 {
        self.ok + self.over + self.other
    }

    /// Fails unless every call got the expected answer.
    pub(crate) fn check(&self, expected: Code) -> anyhow::Result<()> {
        if let Some(failure) = &self.first_failure {
            bail!("{} calls failed, the first of them: {failure}", self.failed);
        }
        let unexpected = match expected {
            Code::Ok => self.over + self.other,
            Code::OverLimit => self.ok + self.other,
            _ => self.ok + self.over,
        };
        ensure!(unexpected == 0, "{unexpected} answers were not {expected:?}");
        Ok(())
    }

    pub(crate) fn latency_ms(&self, quantile: f64) -> f64 {
        self.latency.value_at_quantile(quantile) as f64 / 1e6
    }

    /// Answered calls per second.
    pub(crate) fn per_second(&self) -> f64 {
        self.completed() as f64 / self.elapsed.as_secs_f64()
    }
}

/// One caller's results. Latencies are kept as they come and put into the histogram after the
/// run: a histogram a caller would be larger, one for all would need a lock.
#[derive(Default)]
pub(crate) struct Tally {
    ok: u64,
    over: u64,
    other: u64,
    failed: u64,
    first_failure: Option<String>,
    latencies: Vec<u64>,
}

impl Tally {
    pub(crate) fn count(&mut self, code: Code, elapsed: Duration) {
        match code {
            Code::Ok => self.ok += 1,
            Code::OverLimit => self.over += 1,
            _ => self.other += 1,
        }
        self.latencies.push(u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX));
    }

    pub(crate) fn fail(&mut self, error: &impl Display) {
        self.failed += 1;
        if self.first_failure.is_none() {
            self.first_failure = Some(error.to_string());
        }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.ok += other.ok;
        self.over += other.over;
        self.other += other.other;
        self.failed += other.failed;
        self.first_failure = self.first_failure.take().or(other.first_failure);
        self.latencies.extend(other.latencies);
    }

    pub(crate) fn into_outcome(self, elapsed: Duration) -> Result<Outcome, CreationError> {
        let mut latency =
            Histogram::new_with_bounds(LATENCY_NANOS_MIN, LATENCY_NANOS_MAX, LATENCY_DIGITS)?;
        for nanos in self.latencies {
            latency.saturating_record(nanos);
        }
        Ok(Outcome {
            ok: self.ok,
            over: self.over,
            other: self.other,
            failed: self.failed,
            first_failure: self.first_failure,
            elapsed,
            latency,
        })
    }
}
