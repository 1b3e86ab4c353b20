//! `cargo xtask fix`: applies automatic fixes. The one command that writes to the source tree.

use anyhow::Result;

use crate::process::{self, cargo};
use crate::workspace::Workspace;
use crate::{chart, generated, grafana};

/// Formats last: what clippy and the generators write is not always formatted.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    grafana::write(&workspace.root)?;
    generated::code()?;
    let clippy = ["clippy", "--workspace", "--all-targets", "--fix"];
    process::run(cargo().args(clippy).args(["--allow-dirty", "--allow-staged"]))?;
    generated::documents()?;
    chart::write(workspace)?;
    process::run(cargo().args(["fmt", "--all"]))
}
