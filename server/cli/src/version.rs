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
}

impl VersionArgs {
    pub(super) fn run(&self) -> CliResult {
        let version = Version {
            name: "tollgate".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            architecture: std::env::consts::ARCH.to_owned(),
            system: std::env::consts::OS.to_owned(),
        };
        let names = |version: &Version| vec![version.version.clone()];
        self.output.print(&JsonOutput::from_value(&version)?, names, text)?;
        Ok(Exit::Success)
    }
}

fn text(version: &Version, _: &Style) -> String {
    let Version { name, version, architecture, system } = version;
    sanitize(&format!("{name} {version} ({architecture}, {system})"))
}
