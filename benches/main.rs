//! `bench`: all benchmark drivers in one program, so that they are linked once.

mod authz;
mod client;
mod cluster;
mod edge;
mod failover;
mod lease;
mod ledger;
mod neighbours;
mod peers;
mod rls;
mod start;

use clap::Parser;

/// The allocator of `tollgate`, because some drivers run its code in this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures Tollgate beside a floor or a peer. `cargo xtask bench NAME` builds and runs a driver.
#[derive(Debug, Parser)]
#[command(name = "bench")]
enum Driver {
    Rls(rls::Arguments),
    Authz(authz::Arguments),
    Ledger(ledger::Arguments),
    Client(client::Arguments),
    Cluster(cluster::Arguments),
    Lease(lease::Arguments),
    Failover(failover::Arguments),
    Edge(edge::Arguments),
    Peers(peers::Arguments),
    Neighbours(neighbours::Arguments),
    Start(start::Arguments),
}

fn main() -> anyhow::Result<()> {
    match &Driver::parse() {
        Driver::Rls(arguments) => rls::run(arguments),
        Driver::Authz(arguments) => authz::run(arguments),
        Driver::Ledger(arguments) => ledger::run(arguments),
        Driver::Client(arguments) => client::run(arguments),
        Driver::Cluster(arguments) => cluster::run(arguments),
        Driver::Lease(arguments) => lease::run(arguments),
        Driver::Failover(arguments) => failover::run(arguments),
        Driver::Edge(arguments) => edge::run(arguments),
        Driver::Peers(arguments) => peers::run(arguments),
        Driver::Neighbours(arguments) => neighbours::run(arguments),
        Driver::Start(arguments) => start::run(arguments),
    }
}
