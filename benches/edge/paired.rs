//! The same requests, sent to the edges of two binaries of Tollgate in front of the same upstream.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tollgate_benches::measurement::Sample;
use tollgate_benches::node;
use tollgate_benches::pair::{self, Report};
use tollgate_benches::process::ServerProcess;
use tollgate_tests::issuer::Issuer;
use tollgate_tests::proxy::file;

use super::Arguments;
use super::load::{self, Load};
use super::nodes::NodeLauncher;
use super::servers::{Case, Scenario, origin, scenarios};

/// Requests before anything is counted.
const WARM_UP: u64 = 2_000;

/// One scenario, run by many clients or by one.
struct EdgeWorkload<'a> {
    scenario: Scenario,
    load: Load,
    config: &'a Path,
}

/// Measures both binaries in every scenario.
pub(crate) async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    let own: PathBuf = env::current_exe()?;
    let upstream = origin(&own).await?;
    let issuer = Issuer::rsa("bench")?;
    let nodes = NodeLauncher::new(arguments.options.server_bin.as_deref(), &issuer)?;
    let dir = TempDir::with_prefix("tollgate-bench-")?;
    let text = nodes.edge_config(([127, 0, 0, 1], 0).into(), upstream.address(), "");
    let config = PathBuf::from(file(&dir, "tollgate.yaml", &text)?);
    let length = Duration::try_from_secs_f64(arguments.options.seconds)?;
    let load = Load { connections: arguments.options.connections, length };
    let loads =
        scenarios(&issuer)?.map(|scenario| EdgeWorkload { scenario, load, config: &config });
    pair::measure(&loads, nodes.binary(), arguments.options.rounds, &arguments.pair).await
}

impl EdgeWorkload<'_> {
    fn case(&self, server: &ServerProcess) -> Case {
        Case::at(server.address(), server.pid(), &self.scenario)
    }
}

impl pair::Load for EdgeWorkload<'_> {
    const LISTENER: &'static str = "edge";

    fn name(&self) -> String {
        self.scenario.name.to_owned()
    }

    fn command(&self, binary: &Path) -> Command {
        node::command(binary, self.config)
    }

    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()> {
        load::send_sequential(&self.case(server), WARM_UP).await
    }

    async fn read(&self, server: &ServerProcess, _round: u32) -> anyhow::Result<Sample> {
        self.load.saturate(&self.case(server)).await
    }

    async fn send_sequential(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()> {
        load::send_sequential(&self.case(server), requests).await
    }
}
