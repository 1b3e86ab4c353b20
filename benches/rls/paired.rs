//! Runs the same cases against two Tollgate binaries.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use tollgate_benches::drive::Shape;
use tollgate_benches::measurement::Sample;
use tollgate_benches::pair::{self, Load, Report};
use tollgate_benches::process::ServerProcess;
use tollgate_benches::settings::BenchSettings;

use super::Arguments;
use super::cases::{Case, NAMES};
use super::rounds::{self, prefill, verify};
use super::servers::{Launcher, Side};

/// One request at a time, for counting instructions.
const SERIAL: Shape = Shape { connections: 1, streams: 1 };

/// A case in one shape.
struct CaseLoad<'a> {
    case: Case,
    shape: Shape,
    extent: &'a BenchSettings,
    launcher: &'a Launcher,
}

/// Measures both binaries with the chosen cases, in the chosen shapes.
pub(crate) async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    let (extent, options) = (arguments.extent.settings(), &arguments.pair);
    let tollgate = arguments.server_bin.as_deref();
    let launcher = Launcher::new(None, tollgate, arguments.extent.workers)?;
    let cases: Vec<_> = NAMES.into_iter().filter(|name| arguments.is_selected(name)).collect();
    ensure!(!cases.is_empty(), "only cases that are asked over the wire can be paired: {NAMES:?}");
    let shapes = if options.instructions { vec![SERIAL] } else { extent.shapes.clone() };
    let cases = cases.into_iter().filter_map(Case::named);
    let loads: Vec<_> = cases
        .flat_map(|case| shapes.iter().map(move |shape| (case.clone(), *shape)))
        .map(|(case, shape)| CaseLoad { case, shape, extent: &extent, launcher: &launcher })
        .collect();
    pair::measure(&loads, launcher.tollgate(), extent.rounds, options).await
}

impl Load for CaseLoad<'_> {
    const LISTENER: &'static str = "decide";

    fn name(&self) -> String {
        format!("{} {}x{}", self.case.name, self.shape.connections, self.shape.streams)
    }

    fn command(&self, binary: &Path) -> Command {
        self.launcher.command(binary)
    }

    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()> {
        verify(&self.case, Side::Tollgate, server).await?;
        prefill(&self.case, Side::Tollgate, server).await
    }

    async fn read(&self, server: &ServerProcess, round: u32) -> anyhow::Result<Sample> {
        let reading = self.case.reading(self.shape, round, self.extent.length);
        reading.run(server, self.case.expected).await
    }

    async fn send_sequential(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()> {
        rounds::send(&self.case, Side::Tollgate, server, self.shape, requests).await
    }
}
