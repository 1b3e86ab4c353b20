//! `tollgate acme`: the certificate of `tls.acme`.

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::AcmeRetried;

use super::client::AdminClient;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Style, sanitize};

const AFTER_HELP: &str = "\
`tollgate status` shows the certificate, the last error and the next attempt.

Examples:
  tollgate acme retry";

const RETRY_HELP: &str = "\
Run this on any node after you repair the cause, such as a DNS record. It skips
the current delay, also one that the CA asked for. Each attempt counts against
the CA's rate limits. The command fails if no order has failed.

Examples:
  tollgate acme retry
  tollgate acme retry --dry-run  show the last error";

/// Arguments of `tollgate acme`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct AcmeArgs {
    #[command(subcommand)]
    command: AcmeCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum AcmeCommand {
    /// Retry a failed order now
    #[command(after_help = RETRY_HELP)]
    Retry {
        /// Show the result without changing anything
        #[arg(long)]
        dry_run: bool,
    },
}

impl AcmeArgs {
    pub(super) fn run(&self) -> CliResult {
        let AcmeCommand::Retry { dry_run } = self.command;
        let response = self.reach.call(&op::RetryAcme { dry_run })?;
        self.reach.print(&response, |it: &AcmeRetried| it.hosts.clone(), retried_text)?;
        Ok(Exit::Success)
    }
}

fn retried_text(AcmeRetried { hosts, last_error, dry_run }: &AcmeRetried, _: &Style) -> String {
    let hosts = sanitize(&hosts.join(", "));
    let action = match dry_run {
        true => format!("Would retry the order for {hosts}"),
        false => format!("Retrying the order for {hosts}; `tollgate status` shows the result"),
    };
    format!("{action}\nLast error: {}\n", sanitize(last_error))
}
