//! Runs the same cases against two Tollgate binaries.

use anyhow::ensure;

use super::Arguments;
use super::cases::{self, Case, NAMES};
use crate::load::callers::RunLength;
use crate::load::drive::Shape;
use crate::load::measurement::Sample;
use crate::load::pair::{Load, Pair};
use crate::load::process::ServerProcess;
use crate::load::report::Report;

/// A case in one shape.
struct CaseLoad<'a> {
    case: &'a Case,
    shape: Shape,
    length: RunLength,
}

/// Measures both binaries with the chosen cases, in the chosen shapes.
pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let Arguments { settings, pair: options, .. } = arguments;
    let cases: Vec<_> = arguments.grpc_cases().collect();
    ensure!(!cases.is_empty(), "only cases that are asked over the wire can be paired: {NAMES:?}");
    let pair = Pair::new(&settings.binary.path, cases::node(settings.workers), options, report)?;
    let shapes =
        if options.instructions { vec![Shape::SERIAL] } else { settings.shapes().collect() };
    for case in &cases {
        for &shape in &shapes {
            let load = CaseLoad { case, shape, length: settings.length() };
            pair.measure(&load, settings.rounds, report).await?;
        }
    }
    Ok(())
}

impl Load for CaseLoad<'_> {
    fn name(&self) -> String {
        format!("{} {}", self.case.name, self.shape)
    }

    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()> {
        self.case.prefill(&self.case.workload, server).await
    }

    async fn read(&self, server: &ServerProcess, round: u32) -> anyhow::Result<Sample> {
        self.case.workload.measure(server, self.shape, self.length, round).await
    }

    async fn send_sequential(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()> {
        let pool = self.case.workload.connect(server, self.shape).await?;
        self.case.workload.send(&pool, requests).await
    }
}
