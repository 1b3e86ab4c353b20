//! `tollgate import`: what another software's configuration is here.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::exit::{Cause, Exit};
use super::failure::{Ended, Failure};
use super::output::{self, clean};
use crate::importers;

const AFTER_HELP: &str = "\
Examples:
  tollgate import jwt-authn envoy.yaml > tollgate.yaml
        what Envoy's own filter for tokens says";

const JWT_AUTHN_HELP: &str = "\
The filter may stand in a bootstrap, in a listener or by itself. What holds
otherwise here, or could not be taken over, is told on standard error.

Examples:
  tollgate import jwt-authn envoy.yaml > tollgate.yaml";

/// Arguments of `tollgate import`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct ImportArgs {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Envoy's filter jwt_authn: who vouches for clients, and what routes require
    #[command(after_help = JWT_AUTHN_HELP)]
    JwtAuthn {
        /// A file of Envoy's, in YAML or JSON
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

impl ImportArgs {
    /// Does what the command line says.
    pub(super) fn run(&self) -> Ended {
        let What::JwtAuthn { file } = &self.what;
        jwt_authn(file)
    }
}

fn jwt_authn(file: &Path) -> Ended {
    match importers::jwt_authn(file) {
        Ok(imported) => {
            output::result(&imported.yaml)?;
            for note in &imported.notes {
                output::words(&format!("note: {}", clean(note)));
            }
            Ok(Exit::Done)
        }
        Err(report) => {
            output::words(&report.to_string());
            let what = "nothing was imported";
            Err(Failure::new(Cause::Configuration, what, "tollgate import --help"))
        }
    }
}
