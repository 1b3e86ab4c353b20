//! `bench peers`: Tollgate beside the products that people use instead, in one run.
//!
//! It measures decision services, and then proxies as `bench edge` does. A peer that the machine
//! lacks is skipped by name. It does not keep results and does not say whether they are good.

mod messages;
mod servers;

use std::num::NonZeroUsize;

use clap::{Parser, ValueEnum};

use crate::cluster::nodes::GROUPS;
use crate::cluster::round::Lineup;
use crate::cluster::round::service::Load;
use crate::edge;
use crate::load::report::Report;

/// Measures Tollgate beside other decision services and proxies.
///
/// Each peer is the file that its variable names, or else the program on PATH. Decision services:
/// ratelimit (TOLLGATE_RATELIMIT) with redis-server (TOLLGATE_REDIS), throttlecrab-server
/// (TOLLGATE_THROTTLECRAB), gubernator (TOLLGATE_GUBERNATOR). Proxies: envoy, haproxy, nginx,
/// traefik and caddy (TOLLGATE_ENVOY and so on). Install nginx and haproxy from your distribution;
/// `cargo xtask bench` installs the others if it can.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: edge::Options,
    /// Measure only these peers.
    #[arg(long)]
    only: Option<Part>,
}

/// A kind of peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Decisions,
    Proxies,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    if arguments.only != Some(Part::Proxies) {
        measure_decisions(&arguments.options, report).await?;
    }
    if arguments.only != Some(Part::Decisions) {
        edge::measure_proxies(&arguments.options, report).await?;
    }
    Ok(())
}

async fn measure_decisions(options: &edge::Options, report: &mut Report) -> anyhow::Result<()> {
    let edge::Options { rounds, seconds, .. } = *options;
    report.note(format!("decisions: {rounds} rounds of {seconds:?}"));
    let (mut lineup, binary) = (Lineup::default(), &options.binary.path);
    lineup.add_nodes("Tollgate", binary, NonZeroUsize::MIN, GROUPS).await?;
    lineup.add_other_durabilities(binary, NonZeroUsize::MIN, GROUPS).await?;
    let mut peers = servers::start(report).await?;
    lineup.services.append(&mut peers.services);
    lineup.measure(Load::value_variants(), rounds, seconds, report).await
}
