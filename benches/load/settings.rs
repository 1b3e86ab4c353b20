//! Benchmark settings: rounds, run length, workers and connection shapes.

use std::fmt;
use std::num::{NonZeroU32, NonZeroU64, NonZeroUsize};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::ensure;
use serde::{Serialize, Serializer};

use crate::drive::{RunLength, Shape};

/// The shapes, by their connections. With few connections 128 calls are in flight, as busy proxies
/// have them; with 64 connections one on each, where system calls dominate.
pub const SHAPES: [Shape; 4] = [
    Shape { connections: 2, streams: 64 },
    Shape { connections: 4, streams: 32 },
    Shape { connections: 8, streams: 16 },
    Shape { connections: 64, streams: 1 },
];

/// Below this, connecting dominates; above it, a machine slowdown fits into one measurement.
const READING_TIME: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(60);

/// The settings of a benchmark run.
#[derive(Clone, Debug, Serialize)]
pub struct BenchSettings {
    /// Readings of each server, case and shape.
    pub rounds: u32,
    /// Each reading.
    #[serde(serialize_with = "serialize")]
    pub length: RunLength,
    /// Threads of each server that serve.
    pub workers: usize,
    /// Connections and calls in flight.
    #[serde(skip)]
    pub shapes: Vec<Shape>,
}

/// The same as a driver's arguments.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// Readings of each server, case and connection shape.
    #[arg(long, default_value = "9")]
    rounds: NonZeroU32,
    /// Seconds of each reading.
    #[arg(long, default_value = "0.5", value_parser = seconds)]
    seconds: Duration,
    /// Calls of each reading, however long they take.
    #[arg(long, conflicts_with = "seconds")]
    calls: Option<NonZeroU64>,
    /// Only with this many connections; may be repeated.
    #[arg(long, value_name = "NUMBER", value_parser = connections)]
    connections: Vec<usize>,
    /// Threads of each server that serve.
    #[arg(long, default_value = "1")]
    pub workers: NonZeroUsize,
}

impl Options {
    /// Converts the arguments into settings.
    pub fn settings(&self) -> BenchSettings {
        let length =
            self.calls.map_or(RunLength::Time(self.seconds), |n| RunLength::Calls(n.get()));
        let is_selected = |n| self.connections.is_empty() || self.connections.contains(&n);
        BenchSettings {
            rounds: self.rounds.get(),
            length,
            workers: self.workers.get(),
            shapes: SHAPES.into_iter().filter(|shape| is_selected(shape.connections)).collect(),
        }
    }
}

impl fmt::Display for BenchSettings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rounds, length, workers, .. } = self;
        write!(
            out,
            "{rounds} rounds of {} each; {workers} worker(s) where nothing else is said; median \
             (min-max); the driver shares the machine",
            format_length(*length)
        )
    }
}

fn serialize<S: Serializer>(length: &RunLength, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&format_length(*length))
}

fn format_length(length: RunLength) -> String {
    match length {
        RunLength::Calls(calls) => format!("{calls} calls"),
        RunLength::Time(time) => format!("{} s", time.as_secs_f64()),
    }
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(READING_TIME.contains(&time), "not between 0.05 and 60 seconds");
    Ok(time)
}

fn connections(text: &str) -> anyhow::Result<usize> {
    let number = text.parse()?;
    ensure!(SHAPES.iter().any(|shape| shape.connections == number), "there are 2, 4, 8 and 64");
    Ok(number)
}
