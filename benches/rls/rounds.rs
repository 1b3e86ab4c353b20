//! Measures both servers in each round, alternating which goes first.
//!
//! Slow periods of the machine affect both, and cancel out in a round's ratio.

use anyhow::{Context, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_benches::drive::{ConnectionPool, Order, RunLength, RunSpec, Shape};
use tollgate_benches::measurement::{RUN_TIME_MAX, Sample, check, rotation};
use tollgate_benches::method::RLS;
use tollgate_benches::process::ServerProcess;
use tollgate_benches::settings::BenchSettings;
use tollgate_proto::rls::RateLimitResponse;

use super::cases::Case;
use super::report::Row;
use super::servers::{Launcher, Servers, Side};

/// The connections over which every request goes once.
const PREFILL_SHAPE: Shape = Shape { connections: 8, streams: 16 };

/// The readings of one round, taken side by side.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair {
    pub(crate) floor: Sample,
    pub(crate) tollgate: Sample,
}

/// Measures one case in all shapes, with servers of its own so that the memory is the case's.
pub(crate) async fn measure(
    case: &Case,
    launcher: &Launcher,
    extent: &BenchSettings,
) -> anyhow::Result<Vec<Row>> {
    let servers = launcher.start()?;
    for side in [Side::Floor, Side::Tollgate] {
        verify(case, side, servers.get(side)).await?;
        prefill(case, side, servers.get(side)).await?;
    }
    let mut pairs: Vec<_> = extent.shapes.iter().map(|_| Vec::new()).collect();
    for round in 0..extent.rounds {
        eprintln!("{}: round {} of {}", case.name, round + 1, extent.rounds);
        for (shape, pairs) in extent.shapes.iter().zip(&mut pairs) {
            pairs.push(pair(case, *shape, round, &servers, extent.length).await?);
        }
    }
    let rows = extent.shapes.iter().zip(&pairs);
    Ok(rows.map(|(shape, pairs)| Row::new(case.name, *shape, pairs)).collect())
}

/// Checks one full response before timing anything.
pub(crate) async fn verify(case: &Case, side: Side, server: &ServerProcess) -> anyhow::Result<()> {
    let shape = Shape { connections: 1, streams: 1 };
    let fleet = ConnectionPool::connect(server.address(), RLS, shape).await?;
    let response: RateLimitResponse = fleet
        .call_once(case.bodies.first(), RUN_TIME_MAX)
        .await
        .with_context(|| format!("{}: the first call to {side:?}", case.name))?;
    let expected = expected(case, side);
    ensure!(
        response.overall_code() == expected && response.statuses.len() == case.descriptors,
        "{}: {side:?} answered {:?} with {} statuses where {expected:?} with {} was due",
        case.name,
        response.overall_code(),
        response.statuses.len(),
        case.descriptors,
    );
    Ok(())
}

/// Sends every request once, so that measurements hit existing buckets.
pub(crate) async fn prefill(case: &Case, side: Side, server: &ServerProcess) -> anyhow::Result<()> {
    send(case, side, server, PREFILL_SHAPE, case.bodies.count()).await
}

/// Sends `calls` requests in order.
pub(crate) async fn send(
    case: &Case,
    side: Side,
    server: &ServerProcess,
    shape: Shape,
    calls: u64,
) -> anyhow::Result<()> {
    let fleet = ConnectionPool::connect(server.address(), RLS, shape).await?;
    let work = RunSpec {
        bodies: case.bodies.clone(),
        order: Order::RoundRobin,
        length: RunLength::Calls(calls),
        seed: 0,
        time_max: RUN_TIME_MAX,
    };
    check(&fleet.run(&work).await?, expected(case, side))
}

async fn pair(
    case: &Case,
    shape: Shape,
    round: u32,
    servers: &Servers,
    length: RunLength,
) -> anyhow::Result<Pair> {
    let reading = case.reading(shape, round, length);
    let read = async |side| {
        reading.run(servers.get(side), expected(case, side)).await.with_context(|| {
            format!("{}: {side:?}, {}x{}", case.name, shape.connections, shape.streams)
        })
    };
    let sides = [Side::Floor, Side::Tollgate];
    let mut samples = [Sample::default(); 2];
    for at in rotation(round, sides.len()) {
        samples[at] = read(sides[at]).await?;
    }
    let [floor, tollgate] = samples;
    Ok(Pair { floor, tollgate })
}

fn expected(case: &Case, side: Side) -> Code {
    match side {
        Side::Floor => Code::Ok,
        Side::Tollgate => case.expected,
    }
}
