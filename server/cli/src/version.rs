//! `tollgate version`: build information.

use clap::Args;
use serde::{Deserialize, Serialize};

use super::error::CliResult;
use super::exit::Exit;
use super::output::{JsonOutput, Output, Style, sanitize};

const AFTER_HELP: &str = "\
Examples:
  tollgate version
  tollgate version -o json | jq -r .version";

/// Arguments of `tollgate version`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct VersionArgs {
    #[command(flatten)]
    output: Output,
}

/// Build information.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    /// `tollgate`.
    pub(super) name: String,
    /// A semantic version.
    pub(super) version: String,
    pub(super) architecture: String,
    /// The operating system.
    pub(super) system: String,
    /// The source's commit, if the build knew it.
    pub(super) commit: Option<String>,
    /// The highest feature level that this build supports.
    pub(super) feature_level: u32,
}

impl VersionArgs {
    pub(super) fn run(&self, commit: Option<&str>) -> CliResult {
        let version = Version {
            name: "tollgate".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            architecture: std::env::consts::ARCH.to_owned(),
            system: std::env::consts::OS.to_owned(),
            commit: commit.map(str::to_owned),
            feature_level: tollgate_raft::meta::LEVEL_MAX,
        };
        let names = |version: &Version| vec![version.version.clone()];
        self.output.print(&JsonOutput::from_value(&version)?, names, text)?;
        Ok(Exit::Success)
    }
}

fn text(version: &Version, _: &Style) -> String {
    let Version { name, version, architecture, system, commit, feature_level } = version;
    let commit = commit.as_deref().unwrap_or("unknown");
    sanitize(&format!(
        "{name} {version} ({architecture}, {system}) commit {commit:.12}, feature level \
         {feature_level}"
    ))
}
