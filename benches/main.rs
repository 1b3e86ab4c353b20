//! `bench`: all benchmark drivers in one program, so that they are linked once.

mod authz;
mod client;
mod cluster;
mod edge;
mod failover;
mod floor;
mod lease;
mod ledger;
mod load;
mod neighbours;
mod offline;
mod peers;
mod rls;
mod scale;
mod start;
mod usage;

use std::net::SocketAddr;

use clap::{Parser, Subcommand};

use crate::load::report::Report;
use crate::load::runner;

/// The allocator of `tollgate`, because the floor stands in for it and some drivers run its code.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures Tollgate beside a floor or a peer. `cargo xtask bench NAME` builds and runs a driver.
#[derive(Debug, Parser)]
#[command(name = "bench")]
struct Arguments {
    #[command(flatten)]
    options: runner::Options,
    #[command(subcommand)]
    role: Role,
}

/// A driver, or one of the child processes that drivers start.
#[derive(Debug, Subcommand)]
enum Role {
    #[command(flatten)]
    Driver(Driver),
    Floor(floor::Arguments),
    #[command(hide = true)]
    Origin {
        address: SocketAddr,
    },
    #[command(hide = true)]
    BareHyper(edge::bare_hyper::Arguments),
    #[command(hide = true)]
    Greedy {
        listeners: Vec<SocketAddr>,
    },
    #[command(hide = true)]
    Flood(neighbours::floods::FloodArguments),
    #[command(hide = true)]
    LedgerCase {
        case: ledger::Case,
        keys: u32,
        flood: u32,
    },
}

#[derive(Debug, Subcommand)]
enum Driver {
    Rls(rls::Arguments),
    Authz(authz::Arguments),
    Ledger(ledger::Arguments),
    Client(client::Arguments),
    Cluster(cluster::Arguments),
    Lease(lease::Arguments),
    Failover(failover::Arguments),
    Scale(scale::Arguments),
    Edge(edge::Arguments),
    Peers(peers::Arguments),
    Neighbours(neighbours::Arguments),
    Offline(offline::Arguments),
    Start(start::Arguments),
    Usage(usage::Arguments),
}

fn main() -> anyhow::Result<()> {
    let Arguments { options, role } = Arguments::parse();
    // One thread: a driver is one core's load on any machine.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match role {
        Role::Driver(driver) => {
            runtime.block_on(runner::run(&options, async |report| measure(&driver, report).await))
        }
        Role::Floor(arguments) => floor::run(&arguments),
        Role::Origin { address } => runtime.block_on(edge::origin::serve(address)),
        Role::BareHyper(arguments) => runtime.block_on(edge::bare_hyper::serve(&arguments)),
        Role::Greedy { listeners } => {
            runtime.block_on(neighbours::listeners::run_greedy(&listeners))
        }
        Role::Flood(arguments) => runtime.block_on(neighbours::floods::run(arguments)),
        Role::LedgerCase { case, keys, flood } => ledger::run_case(case, keys, flood),
    }
}

async fn measure(driver: &Driver, report: &mut Report) -> anyhow::Result<()> {
    match driver {
        Driver::Rls(arguments) => rls::measure(arguments, report).await,
        Driver::Authz(arguments) => authz::measure(arguments, report).await,
        Driver::Ledger(arguments) => ledger::measure(arguments, report),
        Driver::Client(arguments) => client::measure(arguments, report).await,
        Driver::Cluster(arguments) => cluster::measure(arguments, report).await,
        Driver::Lease(arguments) => lease::measure(arguments, report).await,
        Driver::Failover(arguments) => failover::measure(arguments, report).await,
        Driver::Scale(arguments) => scale::measure(arguments, report).await,
        Driver::Edge(arguments) => edge::measure(arguments, report).await,
        Driver::Peers(arguments) => peers::measure(arguments, report).await,
        Driver::Neighbours(arguments) => neighbours::measure(arguments, report).await,
        Driver::Offline(arguments) => offline::measure(arguments, report).await,
        Driver::Start(arguments) => start::measure(arguments, report).await,
        Driver::Usage(arguments) => usage::measure(arguments, report).await,
    }
}
