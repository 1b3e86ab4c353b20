//! The measuring: both servers in the same round, one after the other, taking turns in going
//! first.
//!
//! A machine has slow spells; what both sides meet alike cancels out in the ratio of one round.

use anyhow::{Context, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_benches::drive::{Fleet, Length, Order, Shape, Work};
use tollgate_benches::extent::Extent;
use tollgate_benches::method::RLS;
use tollgate_benches::process::ServerProcess;
use tollgate_benches::reading::{RUN_TIME_MAX, Sample, check, rotation};
use tollgate_proto::rls::RateLimitResponse;

use super::cases::Case;
use super::report::Row;
use super::servers::{Servers, Side, Starter};

/// The connections over which every request goes once.
const TOUCH: Shape = Shape { connections: 8, streams: 16 };

/// The readings of one round, taken side by side.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair {
    pub(crate) floor: Sample,
    pub(crate) tollgate: Sample,
}

/// Measures one case in all shapes, with servers of its own so that the memory is the case's.
pub(crate) async fn measure(
    case: &Case,
    starter: &Starter,
    extent: &Extent,
) -> anyhow::Result<Vec<Row>> {
    let servers = starter.start()?;
    for side in [Side::Floor, Side::Tollgate] {
        verify(case, side, servers.of(side)).await?;
        touch(case, side, servers.of(side)).await?;
    }
    let mut pairs: Vec<_> = extent.shapes.iter().map(|_| Vec::new()).collect();
    for round in 0..extent.rounds {
        eprintln!("{}: round {} of {}", case.name, round + 1, extent.rounds);
        for (shape, pairs) in extent.shapes.iter().zip(&mut pairs) {
            pairs.push(pair(case, *shape, round, &servers, extent.length).await?);
        }
    }
    let rows = extent.shapes.iter().zip(&pairs);
    Ok(rows.map(|(shape, pairs)| Row::of(case.name, *shape, pairs)).collect())
}

/// One whole answer, looked at before anything is timed.
pub(crate) async fn verify(case: &Case, side: Side, server: &ServerProcess) -> anyhow::Result<()> {
    let shape = Shape { connections: 1, streams: 1 };
    let fleet = Fleet::connect(server.address(), RLS, shape).await?;
    let answer: RateLimitResponse = fleet
        .ask(case.bodies.first(), RUN_TIME_MAX)
        .await
        .with_context(|| format!("{}: the first call to {side:?}", case.name))?;
    let expected = expected(case, side);
    ensure!(
        answer.overall_code() == expected && answer.statuses.len() == case.descriptors,
        "{}: {side:?} answered {:?} with {} statuses where {expected:?} with {} was due",
        case.name,
        answer.overall_code(),
        answer.statuses.len(),
        case.descriptors,
    );
    Ok(())
}

/// Every request once, so that no reading makes buckets: what is measured is a key that comes back.
pub(crate) async fn touch(case: &Case, side: Side, server: &ServerProcess) -> anyhow::Result<()> {
    ask(case, side, server, TOUCH, case.bodies.count()).await
}

/// So many calls, from the first request on.
pub(crate) async fn ask(
    case: &Case,
    side: Side,
    server: &ServerProcess,
    shape: Shape,
    calls: u64,
) -> anyhow::Result<()> {
    let fleet = Fleet::connect(server.address(), RLS, shape).await?;
    let work = Work {
        bodies: case.bodies.clone(),
        order: Order::InTurn,
        length: Length::Calls(calls),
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
    length: Length,
) -> anyhow::Result<Pair> {
    let reading = case.reading(shape, round, length);
    let read = async |side| {
        reading.of(servers.of(side), expected(case, side)).await.with_context(|| {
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
