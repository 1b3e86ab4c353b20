//! `tollgate import`: converts another product's configuration.

mod openapi;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use tollgate_core::text::counted;

use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::output::{self, Diagnostics, sanitize};
use crate::importers::jwt_authn;

const AFTER_HELP: &str = "\
The default subcommand is `jwt-authn`. To import API keys, use
`tollgate keys import`.

Examples:
  tollgate import openapi openapi.yaml --into routes/shop.yaml
  tollgate import jwt-authn envoy.yaml > tollgate.yaml";

const JWT_AUTHN_HELP: &str = "\
The file may hold a bootstrap, a configuration dump, a listener or only the
filter. Differences in behaviour are reported on standard error.

Requests whose rule cannot be converted are denied. The command then still
prints the result, names what to edit, and exits with 1.

Examples:
  tollgate import jwt-authn envoy.yaml > tollgate.yaml
  tollgate import jwt-authn lds.yaml --routes rds.yaml --filter 2";

/// Arguments of `tollgate import`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct ImportArgs {
    #[command(subcommand)]
    what: ImportCommand,
}

#[derive(Debug, Subcommand)]
enum ImportCommand {
    /// Convert Envoy's `jwt_authn` filter to `providers`, `requirements` and `routes`
    #[command(after_help = JWT_AUTHN_HELP)]
    JwtAuthn {
        /// Envoy configuration in YAML or JSON
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// File with Envoy's routes, if `FILE` does not hold them
        #[arg(long, value_name = "FILE")]
        routes: Option<PathBuf>,
        /// Which filter to import, counted from 1, if the file has several that differ
        #[arg(long, value_name = "NUMBER")]
        filter: Option<NonZeroUsize>,
    },
    /// Convert an OpenAPI document to routes with their authentication and scopes
    Openapi(openapi::OpenApiArgs),
}

impl ImportArgs {
    pub(super) fn run(&self) -> CliResult {
        match &self.what {
            ImportCommand::JwtAuthn { file, routes, filter } => {
                import_jwt_authn(file, routes.as_deref(), *filter)
            }
            ImportCommand::Openapi(args) => args.run(),
        }
    }
}

fn import_jwt_authn(file: &Path, routes: Option<&Path>, filter: Option<NonZeroUsize>) -> CliResult {
    const HELP: &str = "tollgate import jwt-authn --help";
    let imported = jwt_authn::import(file, routes, filter).map_err(|report| {
        Diagnostics::default().errors(&report);
        let what = format!("nothing was imported because the file has {}", report.error_count());
        CliError::new(Cause::Configuration, what, HELP)
    })?;
    output::print_out(&imported.yaml)?;
    for note in &imported.notes {
        output::print_err(&format!("note: {}", sanitize(note)));
    }
    for gap in &imported.gaps {
        output::print_err(&format!("warning: {}", sanitize(gap)));
    }
    if imported.gaps.is_empty() {
        return Ok(Exit::Success);
    }
    let warnings = counted(imported.gaps.len(), "warning");
    let what = format!("the import is incomplete; edit the output to resolve the {warnings} above");
    Err(CliError::new(Cause::Other, what, HELP))
}
