//! The same requests, sent to the edges of two binaries of Tollgate before the same upstream.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tollgate_benches::node;
use tollgate_benches::pair::{self, Report};
use tollgate_benches::process::ServerProcess;
use tollgate_benches::reading::Sample;
use tollgate_tests::issuer::Issuer;
use tollgate_tests::proxy::file;

use super::Arguments;
use super::load::{self, Load};
use super::nodes::Nodes;
use super::servers::{Case, Question, origin, questions};

/// Requests before anything is counted.
const WARM_UP: u64 = 2_000;

/// One question, asked by many clients or by one.
struct Asked<'a> {
    question: Question,
    load: Load,
    config: &'a Path,
}

/// Measures both binaries with everything that Tollgate is asked.
pub(crate) async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    let own: PathBuf = env::current_exe()?;
    let upstream = origin(&own).await?;
    let issuer = Issuer::rsa("bench")?;
    let nodes = Nodes::new(arguments.server_bin.as_deref(), &issuer)?;
    let folder = TempDir::with_prefix("tollgate-bench-")?;
    let text = nodes.forwarding(([127, 0, 0, 1], 0).into(), upstream.address(), "");
    let config = PathBuf::from(file(&folder, "tollgate.yaml", &text)?);
    let length = Duration::try_from_secs_f64(arguments.seconds)?;
    let load = Load { connections: arguments.connections, length };
    let loads = questions(&issuer)?.map(|question| Asked { question, load, config: &config });
    pair::measure(&loads, nodes.binary(), arguments.rounds, &arguments.pair).await
}

impl Asked<'_> {
    fn case(&self, server: &ServerProcess) -> Case {
        Case::at(server.address(), server.pid(), &self.question)
    }
}

impl pair::Load for Asked<'_> {
    const LISTENER: &'static str = "edge";

    fn name(&self) -> String {
        self.question.name.to_owned()
    }

    fn command(&self, binary: &Path) -> Command {
        node::command(binary, self.config)
    }

    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()> {
        load::ask_in_turn(&self.case(server), WARM_UP).await
    }

    async fn read(&self, server: &ServerProcess, _round: u32) -> anyhow::Result<Sample> {
        let sample = self.load.run(&self.case(server)).await?;
        Ok(Sample {
            requests_per_second: sample.per_second,
            p50_us: sample.p50_us,
            p99_us: sample.p99_us,
            p999_us: sample.p999_us,
            cpu_us_per_decision: sample.cpu_us,
            rss_bytes: (sample.resident_mib * f64::from(1 << 20)) as u64,
        })
    }

    async fn ask(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()> {
        load::ask_in_turn(&self.case(server), requests).await
    }
}
