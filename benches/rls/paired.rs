//! The same cases, asked of two binaries of Tollgate.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use tollgate_benches::drive::Shape;
use tollgate_benches::extent::Extent;
use tollgate_benches::pair::{self, Load, Report};
use tollgate_benches::process::ServerProcess;
use tollgate_benches::reading::Sample;

use super::Arguments;
use super::cases::{Case, NAMES};
use super::rounds::{self, touch, verify};
use super::servers::{Side, Starter};

/// For counting: one request after the other.
const ALONE: Shape = Shape { connections: 1, streams: 1 };

/// A case in one shape.
struct Asked<'a> {
    case: Case,
    shape: Shape,
    extent: &'a Extent,
    starter: &'a Starter,
}

/// Measures both binaries with the chosen cases, in the chosen shapes.
pub(crate) async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    let (extent, options) = (arguments.extent.extent(), &arguments.pair);
    let tollgate = arguments.server_bin.as_deref();
    let starter = Starter::new(None, tollgate, arguments.extent.workers)?;
    let cases: Vec<_> = NAMES.into_iter().filter(|name| arguments.wants(name)).collect();
    ensure!(!cases.is_empty(), "only cases that are asked over the wire can be paired: {NAMES:?}");
    let shapes = if options.instructions { vec![ALONE] } else { extent.shapes.clone() };
    let cases = cases.into_iter().filter_map(Case::named);
    let loads: Vec<_> = cases
        .flat_map(|case| shapes.iter().map(move |shape| (case.clone(), *shape)))
        .map(|(case, shape)| Asked { case, shape, extent: &extent, starter: &starter })
        .collect();
    pair::measure(&loads, starter.tollgate(), extent.rounds, options).await
}

impl Load for Asked<'_> {
    const LISTENER: &'static str = "decide";

    fn name(&self) -> String {
        format!("{} {}x{}", self.case.name, self.shape.connections, self.shape.streams)
    }

    fn command(&self, binary: &Path) -> Command {
        self.starter.command(binary)
    }

    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()> {
        verify(&self.case, Side::Tollgate, server).await?;
        touch(&self.case, Side::Tollgate, server).await
    }

    async fn read(&self, server: &ServerProcess, round: u32) -> anyhow::Result<Sample> {
        let reading = self.case.reading(self.shape, round, self.extent.length);
        reading.of(server, self.case.expected).await
    }

    async fn ask(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()> {
        rounds::ask(&self.case, Side::Tollgate, server, self.shape, requests).await
    }
}
