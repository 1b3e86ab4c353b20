//! `bench edge`: the cost of forwarding a request, compared with other proxies in front of the same
//! upstream.
//!
//! Every proxy runs as a process with one worker, on loopback, in one run, interleaved; each adds
//! the same headers, and logs nothing where its name does not say so. The driver and the upstream
//! share the machine with it, so that requests a second are an indication, and the proxy's own CPU
//! per request is what carries over. At the end, it measures memory per idle connection. It does
//! not keep results and does not say whether they are good.

pub(crate) mod bare_hyper;
mod case;
mod envoy;
mod features;
mod headers;
mod holds;
mod idle;
mod load;
mod mirror;
mod nodes;
pub(crate) mod origin;
mod other_proxies;
mod paired;
mod recipes;
mod servers;

use std::num::NonZeroU32;
use std::time::Duration;

use clap::Parser;

use self::case::{Case, PLAIN};
use self::other_proxies::{HAPROXY, NGINX};
use self::servers::{COMPOSED, Fleet, HYPER, LEGS};
use crate::load::measurement::{Sample, full_and_half_load};
use crate::load::node::Binary;
use crate::load::report::Report;
use crate::load::{pair, runner};

/// Headroom for pooled upstream connections and closing ones.
const EXTRA_CONNECTIONS: usize = 128;

/// Measures the edge beside nginx, HAProxy, Envoy, Traefik and Caddy, as far as they are there.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pair: pair::Options,
    #[command(flatten)]
    options: Options,
    /// Compares a limit by `ip` with one by a header, instead of the usual requests.
    #[arg(long, requires = "against")]
    keys: bool,
    /// Sends requests with CORS, edits, compression and uploads, and to the HTTP listener, instead.
    #[arg(long, requires = "against", conflicts_with = "keys")]
    features: bool,
    /// Compares a concurrency limit with a rate, and a scanned event stream with a forwarded one.
    #[arg(long, conflicts_with = "against")]
    holds: bool,
    /// Compares routes whose mirror is dead, slow or healthy with a route that has none.
    #[arg(long, conflicts_with_all = ["against", "holds"])]
    mirror: bool,
    /// Compares the recipes for slots and budgets behind Envoy: ext_proc, and the Lua script.
    #[arg(long, conflicts_with_all = ["against", "holds", "mirror"])]
    envoy: bool,
}

#[derive(Debug, clap::Args)]
#[group(id = "edge")]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) binary: Binary,
    /// Turns of each server. Many short ones even out a noisy machine better than a few long ones.
    #[arg(long, default_value = "15")]
    pub(crate) rounds: NonZeroU32,
    /// Seconds of each turn.
    #[arg(long, default_value = "0.2", value_parser = runner::seconds)]
    pub(crate) seconds: Duration,
    /// Clients of a proxy that ask all the time, one request after the other.
    #[arg(long, default_value = "32", value_name = "COUNT")]
    connections: usize,
    /// Connections that stay after one request, as far as the limit of open files allows. 0: none.
    #[arg(long, default_value = "10000", value_name = "COUNT")]
    idle: usize,
    /// Starts no other proxies.
    #[arg(long)]
    alone: bool,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    if arguments.holds {
        return holds::measure(&arguments.options, report).await;
    }
    if arguments.envoy {
        return recipes::measure(&arguments.options, report).await;
    }
    if arguments.mirror {
        return mirror::measure(&arguments.options, report).await;
    }
    if arguments.pair.against.is_some() {
        return paired::measure(arguments, report).await;
    }
    measure_proxies(&arguments.options, report).await
}

/// Measures every proxy that this machine has.
pub(crate) async fn measure_proxies(options: &Options, report: &mut Report) -> anyhow::Result<()> {
    let Options { rounds, seconds, connections, idle, alone, .. } = *options;
    report.note(format!(
        "proxies: {rounds} rounds of {seconds:?}; {connections} connections, one worker; \
         latency at half load"
    ));
    // Raise the limit first, so that child processes inherit it.
    let idle_count = idle::feasible_count(idle);
    if idle_count < idle {
        report.note(format!("{idle} idle connections need a higher limit of open files"));
    }
    // Under load, each connection may have another one to the upstream.
    let open = idle_count.max(connections * 2) + EXTRA_CONNECTIONS;
    let mut fleet = Fleet::start(&options.binary.path).await?;
    if !alone {
        fleet.start_peers(&options.binary.path, open, report).await?;
    }
    for round in runner::rounds("proxies", rounds) {
        let run = async |case: &Case, pace| load::measure(case, connections, pace).await;
        for (title, cases) in &fleet.tables {
            record(title, cases, &full_and_half_load(round, cases, seconds, run).await?, report);
        }
    }
    let [(_, cases), ..] = &fleet.tables;
    for (at, case) in cases.iter().enumerate() {
        // Once for each process: its further cases would find its memory grown already.
        if idle_count > 0 && cases[at + 1..].iter().all(|later| later.pids != case.pids) {
            eprintln!("{}: {idle_count} idle connections", case.name);
            idle::measure(case, idle_count, report).await?;
        }
    }
    Ok(())
}

fn record(title: &str, cases: &[Case], samples: &[Sample], report: &mut Report) {
    let named = |name| samples.get(cases.iter().position(|case| case.name == name)?);
    for (case, sample) in cases.iter().zip(samples) {
        let row = report.row(title, &[("proxy", case.name), ("build", &case.build)]);
        sample.record(row);
        for name in [NGINX, HAPROXY, HYPER] {
            named(name).into_iter().for_each(|other| sample.record_ratio(row, name, other));
        }
    }
    if let Some((composed, plain)) = named(COMPOSED).zip(named(PLAIN)) {
        let ratio = composed.cpu_us / plain.cpu_us / f64::from(LEGS);
        report.row(COMPOSED, &[]).range("÷ as many requests (CPU)", ratio);
    }
}
