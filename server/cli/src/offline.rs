//! What the commands share that run a configuration file without a node.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use tollgate_config::{Report, included_paths};
use tollgate_offline::OfflineConfig;

use crate::error::CliError;
use crate::exit::Cause;
use crate::output::{Diagnostics, Output, sanitize};

/// Loads a configuration without its secrets, or prints its errors.
pub(crate) fn load(path: &Path, output: Output) -> Result<Rc<OfflineConfig>, CliError> {
    let file = sanitize(&path.to_string_lossy());
    if matches!(path.try_exists(), Ok(false)) {
        let message = format!("the configuration file {file} does not exist; pass `--config FILE`");
        return Err(CliError::new(Cause::Configuration, message, "tollgate init"));
    }
    OfflineConfig::load(path)
        .map_err(|report| refuse(&report, output, format!("tollgate check {file}")))
}

/// Prints the errors of a file.
pub(crate) fn refuse(report: &Report, output: Output, next: String) -> CliError {
    Diagnostics::new(output).errors(report);
    CliError::new(Cause::Configuration, format!("found {}", report.error_count()), next)
}

/// Writes a report to a file that the user has named.
pub(crate) fn write_file(path: &Path, text: &str, next: &'static str) -> Result<(), CliError> {
    std::fs::write(path, text).map_err(|error| {
        let message = format!("cannot write {}: {error}", sanitize(&path.to_string_lossy()));
        CliError::new(Cause::Other, message, next)
    })
}

/// Refuses to write a report over one of the command's inputs.
pub(crate) fn check_target<'a>(
    target: Option<&Path>,
    config: &Path,
    others: impl Iterator<Item = &'a PathBuf>,
    next: &'static str,
) -> Result<(), CliError> {
    let Some(target) = target.and_then(|path| path.canonicalize().ok()) else { return Ok(()) };
    let mut inputs = others.cloned().chain([config.to_owned()]).chain(included_paths(config));
    if inputs.any(|input| input.canonicalize().is_ok_and(|input| input == target)) {
        let file = sanitize(&target.to_string_lossy());
        let message = format!("the report would overwrite the input {file}; name another file");
        return Err(CliError::new(Cause::Usage, message, next));
    }
    Ok(())
}
