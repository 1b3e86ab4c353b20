//! `Authorize` beside ext_authz: the same requests to one node, whose listener needs a token.
//!
//! Each call of `Authorize` has its own `attempt`, as the clients send it.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use tollgate_proto::authorization::CheckRequest;
use tollgate_proto::v1::{Attempt, AuthorizeRequest, Header};
use tollgate_tests::issuer::Issuer;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;

use super::cases::{CASES, LIMITED_CASES, sections};
use crate::load::callers::RunLength;
use crate::load::drive::{RunSpec, Shape};
use crate::load::measurement::Sample;
use crate::load::method::{AUTHORIZE, CHECK};
use crate::load::node::NodeSpec;
use crate::load::picker::Order;
use crate::load::process::ServerProcess;
use crate::load::report::Report;
use crate::load::runner::{in_turn, rounds};
use crate::load::workload::{Settings, Workload};

pub(super) const NAME: &str = "from-code";

/// Each shape with the calls of one reading. One connection keeps the sequences nearly in order.
const SHAPES: [(Shape, u64); 2] =
    [(Shape::SERIAL, 4_000), (Shape { connections: 1, streams: 64 }, 16_000)];

pub(super) async fn measure(
    issuer: &Issuer,
    settings: &Settings,
    report: &mut Report,
) -> anyhow::Result<()> {
    report.note("goal for Authorize: at most 1.1 times the CPU of ext_authz");
    let (binary, listener) =
        (&settings.binary.path, "grpc: {address: '127.0.0.1:0', anonymous: false}");
    let node = NodeSpec::new(settings.workers, listener, &sections(issuer)?).start(binary)?;
    let token = create(
        binary,
        &node,
        "admin token create --name a --role caller --permission authorize",
        "token",
    )?;
    let key = create(binary, &node, "keys create --client acme --tier pro", "key")?;
    for case in CASES.iter().chain(&LIMITED_CASES) {
        let check = case.request(issuer, &key)?;
        let request = to_authorize(&check).context("no request")?;
        for round in rounds(case.name, settings.rounds) {
            for (shape, calls) in SHAPES {
                let calls = if let RunLength::Calls(set) = settings.length() { set } else { calls };
                let session = format!("{}-{round}-{:016}", case.name, shape.streams);
                let numbered = (0..calls).map(|sequence| {
                    let oldest = sequence.saturating_sub(2 * (shape.streams as u64 - 1));
                    let attempt =
                        Attempt { session: session.clone(), sequence, oldest, is_retry: false };
                    AuthorizeRequest { attempt: Some(attempt), ..request.clone() }
                });
                let sides = [
                    Workload::new(CHECK, (0..calls).map(|_| check.clone()), case.expected),
                    Workload::new(AUTHORIZE, numbered, case.expected),
                ];
                let measure = async |side: &Workload| {
                    let pool = side.connect(&node, shape).await?.with_token(&token)?;
                    let run = RunSpec {
                        order: Order::RoundRobin,
                        ..side.random(RunLength::Calls(calls), 0)
                    };
                    Sample::measure(&[node.pid()], side.expected, pool.run(&run)).await
                };
                let samples = in_turn(round, &sides, measure).await?;
                for (name, sample) in ["ext_authz", "Authorize"].into_iter().zip(&samples) {
                    let labels =
                        [("case", case.name), ("shape", &shape.to_string()), ("call", name)];
                    let row = report.row("from code", &labels);
                    sample.record(row);
                    sample.record_ratio(row, "ext_authz", &samples[0]);
                }
            }
        }
    }
    Ok(())
}

/// Runs a command, and returns the secret in this field of its output.
fn create(binary: &Path, node: &ServerProcess, line: &str, field: &str) -> anyhow::Result<String> {
    let mut command = Command::new(binary);
    command.args(line.split(' ')).args(["-o", "json"]);
    let output = command.env(ADMIN_SOCKET_VARIABLE, node.admin_socket()).output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    let printed: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    printed[field].as_str().map(str::to_owned).context("no secret")
}

fn to_authorize(check: &CheckRequest) -> Option<AuthorizeRequest> {
    let http = check.attributes.clone()?.request?.http?;
    let headers = http.headers.into_iter().filter(|(name, _)| !name.starts_with(':'));
    Some(AuthorizeRequest {
        method: http.method,
        scheme: http.scheme,
        host: http.host,
        path: http.path,
        headers: headers.map(|(name, value)| Header { name, value: value.into() }).collect(),
        ip: "203.0.113.7".to_owned(),
        can_hold: true,
        can_wait: true,
        ..AuthorizeRequest::default()
    })
}
