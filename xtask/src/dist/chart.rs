//! The Helm chart's archive. `helm package` would put the current time into it.

use std::path::Path;

use anyhow::Result;

use super::options::Compression;
use super::payload::Payload;
use super::staging::Staging;
use super::tarball;
use crate::chart::CHART;

/// Helm requires the archive's directory to have the chart's name.
const NAME: &str = "tollgate";

/// Writes the archive into `scratch` and returns its file name.
pub(super) fn build(payload: &Payload, scratch: &Path, compression: Compression) -> Result<String> {
    let source = Staging::new(payload.source.join(CHART));
    // `scratch` has the binary under the chart's name.
    let parent = Staging::new(scratch.join("chart"));
    let chart = Staging::new(parent.root.join(NAME));
    for file in source.files()? {
        chart.copy(&source.root.join(&file), &file)?;
    }
    chart.copy(&payload.source.join("LICENSE"), "LICENSE")?;
    chart.normalize(payload.timestamp)?;
    let archive = format!("{NAME}-{}.tgz", payload.version);
    tarball::pack(&parent, NAME, &scratch.join(&archive), compression)?;
    Ok(archive)
}
