//! `tollgate import`: converts another product's configuration.

mod openapi;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::output::{self, Diagnostics, sanitize};
use crate::importers;

const AFTER_HELP: &str = "\
The default subcommand is `jwt-authn`. To import API keys, use
`tollgate keys import`.

Examples:
  tollgate import openapi openapi.yaml --into routes/shop.yaml
  tollgate import jwt-authn envoy.yaml > tollgate.yaml";

const JWT_AUTHN_HELP: &str = "\
The file may hold a bootstrap, a listener or only the filter. Differences in
behaviour and settings that cannot be converted are reported on standard error.

Examples:
  tollgate import jwt-authn envoy.yaml > tollgate.yaml";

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
    },
    /// Convert an OpenAPI document to routes with their authentication and scopes
    Openapi(openapi::OpenApiArgs),
}

impl ImportArgs {
    pub(super) fn run(&self) -> CliResult {
        match &self.what {
            ImportCommand::JwtAuthn { file } => jwt_authn(file),
            ImportCommand::Openapi(args) => args.run(),
        }
    }
}

fn jwt_authn(file: &Path) -> CliResult {
    match importers::jwt_authn(file) {
        Ok(imported) => {
            output::print_out(&imported.yaml)?;
            for note in &imported.notes {
                output::print_err(&format!("note: {}", sanitize(note)));
            }
            Ok(Exit::Success)
        }
        Err(report) => {
            Diagnostics::default().errors(&report);
            let what =
                format!("nothing was imported because the file has {}", report.error_count());
            Err(CliError::new(Cause::Configuration, what, "tollgate import --help"))
        }
    }
}
