//! `tollgate dashboard`: a link that opens the dashboard once.

use clap::Args;
use tollgate_admin_api::op;
use tollgate_admin_api::role::Role;
use tollgate_admin_api::view::DashboardLink;

use super::client::AdminClient;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Style, human_time, sanitize};

const AFTER_HELP: &str = "\
The link works once, within 15 minutes. Its session lasts 12 hours or until the
node shuts down.

The command needs the admin socket, so run it on the node's machine. To open the
link elsewhere, forward the admin listener's port. You can also open
`/dashboard/` on the admin listener and sign in with an admin token.

Examples:
  tollgate dashboard                  read-only
  tollgate dashboard --role operator  can change counters, rollouts and keys
  xdg-open \"$(tollgate dashboard -o name)\"";

/// Arguments of `tollgate dashboard`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct DashboardArgs {
    /// Role of the session: `viewer`, `operator` or `admin`
    #[arg(long, value_name = "ROLE", default_value = "viewer", hide_possible_values = true)]
    role: Role,
    #[command(flatten)]
    reach: AdminClient,
}

impl DashboardArgs {
    pub(super) fn run(&self) -> CliResult {
        let body = op::LinkRequest { role: Some(self.role) };
        let link = self.reach.call(&op::CreateDashboardLink { dry_run: false, body })?;
        // A terminal's wrapping keeps a link in one piece; ours would not.
        self.reach.print_unwrapped(
            &link,
            |link: &DashboardLink| Vec::from_iter(link.url.clone()),
            text,
        )?;
        Ok(Exit::Success)
    }
}

fn text(link: &DashboardLink, _: &Style) -> String {
    format!(
        "{}\nOne-time link, valid for {}. It signs you in to the dashboard with the role `{}`.",
        sanitize(link.url.as_deref().unwrap_or_default()),
        human_time(link.expires_seconds as f64),
        sanitize(&link.role),
    )
}
