//! The measurement loop: each round runs all three servers, rotating the order.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_benches::bodies::Bodies;
use tollgate_benches::drive::{ConnectionPool, Shape};
use tollgate_benches::measurement::{Measurement, RUN_TIME_MAX, Sample, rotation};
use tollgate_benches::method::{CHECK, code_of};
use tollgate_benches::process::ServerProcess;
use tollgate_benches::settings::BenchSettings;
use tollgate_proto::authorization::CheckResponse;
use tollgate_tests::issuer::Issuer;

use super::cases::Case;
use super::report::Row;
use super::servers::{Launcher, Side, minimal_allow};

/// The readings of one round, in the order of [`Side::ALL`].
pub(crate) type Round = [Sample; Side::ALL.len()];

/// Measures one case in all shapes, with servers of its own.
pub(crate) async fn measure(
    case: &Case,
    issuer: &Issuer,
    launcher: &Launcher,
    extent: &BenchSettings,
) -> anyhow::Result<Vec<Row>> {
    let bodies = Arc::new(Bodies::encode([case.request(issuer, "")?]));
    let tollgate = launcher.tollgate()?;
    let response = check_response(case, &bodies, &tollgate).await?;
    let servers = [launcher.floor(&minimal_allow())?, launcher.floor(&response)?, tollgate];
    let mut rounds: Vec<_> = extent.shapes.iter().map(|_| Vec::new()).collect();
    for round in 0..extent.rounds {
        eprintln!("{}: round {} of {}", case.name, round + 1, extent.rounds);
        for (shape, rounds) in extent.shapes.iter().zip(&mut rounds) {
            let reading = Measurement {
                method: CHECK,
                bodies: Arc::clone(&bodies),
                shape: *shape,
                length: extent.length,
                round,
            };
            rounds.push(run_round(case, &reading, &servers).await?);
        }
    }
    let rows = extent.shapes.iter().zip(&rounds);
    Ok(rows.map(|(shape, rounds)| Row::from_rounds(case.name, *shape, rounds)).collect())
}

/// Fetches and checks Tollgate's response before timing.
async fn check_response(
    case: &Case,
    bodies: &Bodies,
    tollgate: &ServerProcess,
) -> anyhow::Result<CheckResponse> {
    let shape = Shape { connections: 1, streams: 1 };
    let fleet = ConnectionPool::connect(tollgate.address(), CHECK, shape).await?;
    let response: CheckResponse = fleet.call_once(bodies.first(), RUN_TIME_MAX).await?;
    ensure!(code_of(&response) == case.expected, "{}: {response:?}", case.name);
    Ok(response)
}

async fn run_round(
    case: &Case,
    reading: &Measurement,
    servers: &[ServerProcess; Side::ALL.len()],
) -> anyhow::Result<Round> {
    let mut samples = [Sample::default(); Side::ALL.len()];
    for turn in rotation(reading.round, Side::ALL.len()) {
        let (side, server) = (Side::ALL[turn], &servers[turn]);
        let expected = if side == Side::Floor { Code::Ok } else { case.expected };
        let sample = reading.run(server, expected).await;
        samples[turn] = sample.with_context(|| format!("{}: {side:?}", case.name))?;
    }
    Ok(samples)
}
