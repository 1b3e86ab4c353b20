//! The measuring: all three servers in each round, one after the other, taking turns in going first.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_benches::bodies::Bodies;
use tollgate_benches::drive::{Fleet, Shape};
use tollgate_benches::extent::Extent;
use tollgate_benches::method::{CHECK, code_of};
use tollgate_benches::process::ServerProcess;
use tollgate_benches::reading::{RUN_TIME_MAX, Reading, Sample, rotation};
use tollgate_proto::authorization::CheckResponse;
use tollgate_tests::issuer::Issuer;

use super::cases::Case;
use super::report::Row;
use super::servers::{Side, Starter, leave};

/// The readings of one round, in the order of [`Side::ALL`].
pub(crate) type Round = [Sample; Side::ALL.len()];

/// Measures one case in all shapes, with servers of its own.
pub(crate) async fn measure(
    case: &Case,
    issuer: &Issuer,
    starter: &Starter,
    extent: &Extent,
) -> anyhow::Result<Vec<Row>> {
    let bodies = Arc::new(Bodies::encode([case.request(issuer, "")?]));
    let tollgate = starter.tollgate()?;
    let answer = answer(case, &bodies, &tollgate).await?;
    let servers = [starter.floor(&leave())?, starter.floor(&answer)?, tollgate];
    let mut rounds: Vec<_> = extent.shapes.iter().map(|_| Vec::new()).collect();
    for round in 0..extent.rounds {
        eprintln!("{}: round {} of {}", case.name, round + 1, extent.rounds);
        for (shape, rounds) in extent.shapes.iter().zip(&mut rounds) {
            let reading = Reading {
                method: CHECK,
                bodies: Arc::clone(&bodies),
                shape: *shape,
                length: extent.length,
                round,
            };
            rounds.push(read(case, &reading, &servers).await?);
        }
    }
    let rows = extent.shapes.iter().zip(&rounds);
    Ok(rows.map(|(shape, rounds)| Row::of(case.name, *shape, rounds)).collect())
}

/// What Tollgate says, looked at before anything is timed.
async fn answer(
    case: &Case,
    bodies: &Bodies,
    tollgate: &ServerProcess,
) -> anyhow::Result<CheckResponse> {
    let shape = Shape { connections: 1, streams: 1 };
    let fleet = Fleet::connect(tollgate.address(), CHECK, shape).await?;
    let answer: CheckResponse = fleet.ask(bodies.first(), RUN_TIME_MAX).await?;
    ensure!(code_of(&answer) == case.expected, "{}: {answer:?}", case.name);
    Ok(answer)
}

async fn read(
    case: &Case,
    reading: &Reading,
    servers: &[ServerProcess; Side::ALL.len()],
) -> anyhow::Result<Round> {
    let mut samples = [Sample::default(); Side::ALL.len()];
    for turn in rotation(reading.round, Side::ALL.len()) {
        let (side, server) = (Side::ALL[turn], &servers[turn]);
        let expected = if side == Side::Floor { Code::Ok } else { case.expected };
        let sample = reading.of(server, expected).await;
        samples[turn] = sample.with_context(|| format!("{}: {side:?}", case.name))?;
    }
    Ok(samples)
}
