//! `bench peers`: Tollgate beside the products that people use instead, in one run.
//!
//! It measures decision services, and then proxies as `bench edge` does. A peer that the machine
//! lacks is skipped by name. It does not keep results and does not say whether they are good.

mod decisions;
mod messages;
mod servers;

use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use serde::Serialize;
use tollgate_benches::run;

use crate::edge;

/// Measures Tollgate beside other decision services and proxies.
///
/// Each peer is the file that its variable names, or else the program on PATH. Decision services:
/// ratelimit (TOLLGATE_RATELIMIT) with redis-server (TOLLGATE_REDIS), throttlecrab-server
/// (TOLLGATE_THROTTLECRAB), gubernator (TOLLGATE_GUBERNATOR). Proxies: envoy, haproxy, nginx, traefik
/// and caddy (TOLLGATE_ENVOY and so on). Install nginx and haproxy from your distribution; `cargo xtask
/// bench` installs the others if it can.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: edge::Options,
    /// Measure only these peers.
    #[arg(long)]
    only: Option<Part>,
    /// Print one JSON object; the tables go to standard error.
    #[arg(long)]
    json: bool,
    /// Seconds after which the whole run fails.
    #[arg(long, default_value = "900", value_name = "SECONDS")]
    timeout: NonZeroU64,
}

/// A kind of peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Decisions,
    Proxies,
}

/// All of one run.
#[derive(Debug, Default, Serialize)]
struct Report {
    decisions: Option<decisions::Report>,
    proxies: Option<edge::Report>,
}

// One thread: the driver is one core's load, whatever the machine.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    run::run(measure(arguments), Duration::from_secs(arguments.timeout.get()), arguments.json).await
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    let (options, mut report) = (&arguments.options, Report::default());
    if arguments.only != Some(Part::Proxies) {
        let length = Duration::try_from_secs_f64(options.seconds)?;
        let binary = options.server_bin.as_deref();
        report.decisions = Some(decisions::measure(binary, options.rounds, length).await?);
    }
    if arguments.only != Some(Part::Decisions) {
        report.proxies = Some(edge::measure(options).await?);
    }
    Ok(report)
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.decisions.iter().try_for_each(|report| writeln!(out, "{report}"))?;
        self.proxies.iter().try_for_each(|report| write!(out, "{report}"))
    }
}
