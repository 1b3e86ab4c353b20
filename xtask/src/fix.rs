//! `cargo xtask fix`: applies automatic fixes. The one command that writes to the source tree.

use anyhow::Result;

use crate::generated;
use crate::process::{self, cargo};

/// Formats last: what clippy and the generators write is not always formatted.
pub(crate) fn run() -> Result<()> {
    generated::code()?;
    let clippy = ["clippy", "--workspace", "--all-targets", "--fix"];
    process::run(cargo().args(clippy).args(["--allow-dirty", "--allow-staged"]))?;
    generated::documents()?;
    process::run(cargo().args(["fmt", "--all"]))
}
